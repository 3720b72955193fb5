"""The followers watch a Byzantine leader, and replace it if it withholds its work (docs/leader-watch.md)."""
