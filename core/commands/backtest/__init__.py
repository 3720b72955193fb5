"""Backtests: the swarm's strategy, sizing, limit and portfolio code in one process, without network, disk or clock."""
