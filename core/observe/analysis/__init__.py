"""Experiments, and statistics over measured cycles."""
