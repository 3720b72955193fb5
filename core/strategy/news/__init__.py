"""Turns headlines into a sentiment for each instrument. The names of `headlines` can be imported from here."""

from net.former_names import forward

__getattr__ = forward("core.strategy.news.headlines")
