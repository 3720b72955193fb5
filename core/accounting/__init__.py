"""Reads a session's logs and journals, checks that they agree, and computes its profit: for `verify` and `pnl`."""
