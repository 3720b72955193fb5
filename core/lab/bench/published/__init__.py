"""`tradetui bench all`, `toggles` and `table`: the figures of docs/reference/bench.md and of the README."""
