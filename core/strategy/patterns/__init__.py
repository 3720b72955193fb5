"""Forecasts returns from similar price patterns of the past. The names of `library` can be imported from here."""

from net.former_names import forward

__getattr__ = forward("core.strategy.patterns.library")
