"""Random strategies on long bars, whose members are killed while they trade.

- `script` draws the strategy, the prices and the faults from a seed;
- `backtest` computes what a backtest would hold after one bar;
- `record` reads what the exchange has done;
- `run` plays the script, and compares the two before each close.
"""
