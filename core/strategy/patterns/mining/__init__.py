"""Mines a pattern library, for `tradetui mine`."""
