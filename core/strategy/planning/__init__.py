"""From the answer of a user's strategy to proposals, without I/O. The swarm and the backtest both run this code."""
