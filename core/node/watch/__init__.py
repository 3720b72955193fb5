"""The nodes watch the leader, and replace it if it withholds its work (docs/internals/leader-watch.md)."""
