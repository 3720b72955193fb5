"""Chaos on real processes: `python -m tests.support.chaos --help`, and docs/internals/testing.md."""
