"""Tests of `core.strategy.user`."""
