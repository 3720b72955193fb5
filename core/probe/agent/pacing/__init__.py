"""Keeps the probe cheap: when its thread wakes, which stacks it reads, and when a child process loads it at all."""
