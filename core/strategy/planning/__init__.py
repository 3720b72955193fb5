"""Turns the result of a user's strategy into proposals, without I/O. The swarm and the backtest both run this code."""
