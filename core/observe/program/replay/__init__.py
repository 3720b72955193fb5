"""Replays the cycles of a profiled program in which work overlaps."""
