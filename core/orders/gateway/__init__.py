"""The only process with the venue's keys: it journals each order, sends it once, and tracks the outcome."""
