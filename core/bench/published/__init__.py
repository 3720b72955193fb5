"""`tradetui bench all`, `toggles` and `table`: the figures of docs/bench.md and of the README."""
