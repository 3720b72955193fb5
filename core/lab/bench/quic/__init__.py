"""Bare QUIC links, on which `tradetui bench toggles` measures the keys `x` and `z`."""
