"""A node's part in checkpoints of the log: the state's bytes, and the proofs that are no part of them.

The bytes are equal on all nodes, so they cannot hold the signatures that this node happened to see. Those of open
decisions are written to a file beside the log at every checkpoint. Where they are missing after a restore (the snapshot
came from a peer), any peer that saw the decision can give them; nobody needs to be trusted for that.

A node's memory of trades (`core.strategy.memory`) is its own and no part of a checkpoint: it is in a file already,
lessons of closed trades are written before each checkpoint, and trades that closed while the node was away leave no
lesson in it, as before: it saw none of their situations.
"""

from __future__ import annotations

import contextlib
from pathlib import Path

from core.model.messages import Control
from core.node.history import HISTORY_FOLDER, OrderHistoryWriter
from core.state.machine import SwarmState
from core.state.snapshot import adopt_proofs, proofs_of, restore_snapshot, take_snapshot
from net.messages import Application, Channel
from net.storage.files import replace_file


class NodeCheckpoint:
    """Takes and restores checkpoints of one node's state."""

    def __init__(self, state: SwarmState, file: Path, *, durable: bool) -> None:
        """`file` keeps the proofs; `durable`: synced to disk before the checkpoint is promised."""
        self._state = state
        self._file = file
        self._durable = durable
        self.history = OrderHistoryWriter(file.with_name(HISTORY_FOLDER))
        """Must be given every applied entry: it keeps the orders that a checkpoint drops from the log."""
        self.entries_unproven = 0
        """Entries of open decisions whose proof this node lacks since the last restore."""

    def take(self, index: int) -> bytes:
        """The state behind entry `index`. Raises RuntimeError when it stands elsewhere, OSError for a full disk."""
        if self._state.applied_index != index:
            raise RuntimeError(
                f"checkpoint of entry {index} requested, but the state is at entry {self._state.applied_index}"
            )
        self.history.sync()
        replace_file(self._file, proofs_of(self._state), durable=self._durable)
        return take_snapshot(self._state)

    def restore(self, index: int, data: bytes) -> None:
        """Become what `data` says, with the proofs of the file. Raises ValueError when it is no state at `index`."""
        restore_snapshot(self._state, data)
        if self._state.applied_index != index:
            raise ValueError(f"the snapshot is at entry {self._state.applied_index}, expected {index}")
        self.history.restored(self._state)
        kept = self._file.read_bytes() if self._file.exists() else proofs_of(self._state)
        try:
            self.adopt(kept)
        except ValueError:
            self.adopt(proofs_of(self._state))  # the file is damaged: peers will be asked

    def adopt(self, proofs: bytes) -> None:
        """Take proofs of this node's file or of a peer. Raises ValueError for other bytes."""
        self.entries_unproven = adopt_proofs(self._state, proofs)

    def answer(self, message: Application) -> Application | None:
        """What to reply to a peer that asks for proofs; None to one that gives some: they are adopted where needed."""
        if message.kind == Control.PROOFS_WANTED:
            return Application(Channel.CONTROL, Control.PROOFS, 0, 0, 0, b"", proofs_of(self._state))
        if message.kind == Control.PROOFS and self.entries_unproven:
            with contextlib.suppress(ValueError):
                self.adopt(message.body)
        return None
