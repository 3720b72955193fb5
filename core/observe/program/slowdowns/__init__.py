"""Finds the stages of a profiled program that became slower over its run."""
