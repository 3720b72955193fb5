"""Consensus: the sans-I/O Raft and Simplex protocols, and the replica that runs them on one shared log."""

from net.former_names import forward

# Keeps the names of the former `net.consensus` module importable.
__getattr__ = forward("net.consensus.effects")
