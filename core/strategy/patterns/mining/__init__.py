"""Mines a pattern library, for `tradetui mine`. The names of `clustering` can be imported from here."""
