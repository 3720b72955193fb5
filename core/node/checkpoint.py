"""Takes and restores a node's checkpoints: the serialised state, and the proofs that are stored separately.

The serialised state is identical on all nodes, so it cannot contain the signatures that one node happened to receive.
The proofs of open decisions are therefore written to a file next to the log at every checkpoint. If they are missing
after a restore, because the snapshot came from a peer, any peer that saw the decision can supply them; that peer need
not be trusted.

A node's memory of trades (`core.strategy.memory.bank`) is local and not part of a checkpoint. It has its own file, to
which the lessons of closed trades are written before each checkpoint. Trades that closed while the node was offline
leave no lesson, because the node never saw their market situations.
"""

from __future__ import annotations

import contextlib
from pathlib import Path

from core.model.messages import Control
from core.model.state.machine import SwarmState
from core.model.state.snapshot import adopt_proofs, proofs_of, restore_snapshot, take_snapshot
from core.node.stray_fills import StrayFills
from core.session.order_history import HISTORY_FOLDER, OrderHistoryWriter
from net.messages import Application, Channel
from net.storage.files import replace_file


class NodeCheckpoint:
    def __init__(self, state: SwarmState, file: Path, *, durable: bool) -> None:
        """`file` stores the commit certificates of open decisions. If `durable`, `take` syncs it to disk."""
        self._state = state
        self._file = file
        self._durable = durable
        self.history = OrderHistoryWriter(file.with_name(HISTORY_FOLDER))
        """The permanent copy of the orders that a checkpoint drops from the log. Pass it every applied entry."""
        self.strays = StrayFills(file.with_name("stray-fills"))
        self.entries_unproven = 0
        """Number of log entries with open orders whose commit certificate was lost in the last restore."""

    def take(self, index: int) -> bytes:
        """Serialise the state after entry `index`. Raises OSError, or RuntimeError unless that entry was applied
        last."""
        if self._state.applied_index != index:
            raise RuntimeError(
                f"checkpoint of entry {index} requested, but the state is at entry {self._state.applied_index}"
            )
        self.history.sync()
        self.strays.save(durable=self._durable)
        replace_file(self._file, proofs_of(self._state), durable=self._durable)
        return take_snapshot(self._state)

    def restore(self, index: int, data: bytes) -> None:
        """Restore the state from `data` and the proofs from the file. Raises ValueError unless `data` is at `index`."""
        restore_snapshot(self._state, data)
        if self._state.applied_index != index:
            raise ValueError(f"the snapshot is at entry {self._state.applied_index}, expected {index}")
        self.history.restored(self._state)
        kept = self._file.read_bytes() if self._file.exists() else proofs_of(self._state)
        try:
            self.adopt(kept)
        except ValueError:
            self.adopt(proofs_of(self._state))  # the file is damaged, so the proofs will be requested from peers

    def adopt(self, proofs: bytes) -> None:
        """Attach proofs from this node's file or from a peer to the state. Raises ValueError if they are malformed."""
        self.entries_unproven = adopt_proofs(self._state, proofs)

    def answer(self, message: Application) -> Application | None:
        """Handle a peer's message about the commit certificates of open decisions.

        For a request, return the response. For a response, adopt its certificates and return None.
        """
        if message.kind == Control.PROOFS_WANTED:
            return Application(Channel.CONTROL, Control.PROOFS, 0, 0, 0, b"", proofs_of(self._state))
        if message.kind == Control.PROOFS and self.entries_unproven:
            with contextlib.suppress(ValueError):
                self.adopt(message.body)
        return None
