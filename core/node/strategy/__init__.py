"""Runs `core.strategy` inside a node: its start, its clock and the risk figures that outlast a restart."""
