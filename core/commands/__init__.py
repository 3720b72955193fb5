"""Assembles the other packages into programs: the commands that need no screen, the backtest and the launcher.

It may import every package but `lab`.
"""
