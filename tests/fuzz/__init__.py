"""Fuzz tests of the parsers that this project wrote. `python -m tests.fuzz.run --help` explains a long run."""
