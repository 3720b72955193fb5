"""Chooses the key to try next, for the screens and the report."""
