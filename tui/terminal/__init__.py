"""Adapts the monitor to its terminal: a slow link, input that arrives in pieces, and a font without braille."""
