"""Keeps the probe's thread cheap: when it wakes, and which stacks it reads."""
