"""Chaos on real processes: `python -m tests.support.chaos --help`, and docs/testing.md."""
