"""How much of the account a backtest invests: what kept the share small, and the flag that lifts the limits on it."""
