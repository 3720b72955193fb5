"""The interface of the components that follow a node's log."""

from __future__ import annotations

from core.model.state.entries import Applied
from net.messages import Committed


class LogFollower:
    """A component that keeps up with the replicated state. A subclass overrides the methods that it needs."""

    def on_entry(self, entry: Committed, applied: Applied, recovered: bool) -> None:
        """React to an entry that the state has just applied. A `recovered` entry comes from this node's own disk."""

    def on_checkpoint(self) -> None:
        """React to a checkpoint that was just taken."""

    def on_restore(self) -> None:
        """React to a snapshot that has just replaced the state."""

    def on_leader_change(self) -> None:
        """React to a new term or view, or to the loss of the leader."""
