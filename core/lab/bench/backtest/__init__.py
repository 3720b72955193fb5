"""`tradetui bench backtest`: speed against backtesting.py, and time and memory over years of minute bars."""
