"""Backtests the configuration of a live market: its settings, order rules and history."""
