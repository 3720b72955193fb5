"""The followers watch a Byzantine leader, and replace it if it withholds its work (docs/internals/leader-watch.md)."""
