"""Follows the venue's tick sizes, lot sizes and minimums while the swarm trades."""
