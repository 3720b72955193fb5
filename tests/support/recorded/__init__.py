"""Data recorded from real swarms, and the scripts that record it again."""
