"""Mines a pattern library, for `tradetui mine`. The names of `clustering` can be imported from here."""

from net.former_names import forward

__getattr__ = forward("core.strategy.mining.clustering")
