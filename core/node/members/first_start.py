"""Distinguishes a node's first start from a start on a rebuilt host, which has forgotten its votes.

The host itself cannot tell the two apart, so the other nodes do. Each node gives its folder a random id, and records
the first id that it sees with each key. A node with a new folder takes no part in consensus until more than half of the
others have recorded its id. Two folders cannot both achieve that.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Final

from core.model.messages import Control
from core.session.store import SessionError
from net.messages import Application, Channel
from net.storage.files import replace_file, sync_folder
from net.transport.endpoint import Endpoint

ASK_INTERVAL_S: Final = 0.1
_ID_BYTES: Final = 16


def lost_disk(name: str) -> SessionError:
    """Return the error that stops a node which has lost its log and must not vote again."""
    return SessionError(
        f"{name} has run before, but its log is gone, so it must not vote again. Join as a new member with `tradetui "
        f"join --role node --new-key`, and have an operator run `tradetui admit --replace {name}`"
    )


class DiskRegister:
    """Detects a node that lost its log: each data folder gets a random id, which the other nodes remember."""

    def __init__(self, folder: Path, endpoint: Endpoint) -> None:
        self._folder, self._endpoint = folder / "disks", endpoint
        self._unconfirmed_file = self._folder / "unconfirmed"
        self._own = b""
        """This node's disk id. Empty on a single machine, where a marker file next to the key detects a lost log."""
        self._verdicts: dict[int, bool] = {}

    def identify(self, *, is_new: bool) -> None:
        """Load or create this disk's id. `is_new` means that the node has no log yet; call this before writing one."""
        if is_new and self.is_confirmed:
            (self._folder / "own").unlink(missing_ok=True)
            self._recorded(self._unconfirmed_file.name, b"")
        self._own = self._recorded("own", secrets.token_bytes(_ID_BYTES))

    @property
    def is_confirmed(self) -> bool:
        return not self._unconfirmed_file.exists()

    def announce(self, node: int) -> None:
        """Send this disk's id to another node, which records it."""
        if self._own:
            self._send(node, Control.DISK, self._own)

    def deliver(self, sender: int, message: Application) -> None:
        """Record and confirm a peer's disk id, or note which disk id a peer has recorded for this node."""
        entry = self._endpoint.roster.get(sender)
        if entry is None or len(message.body) != _ID_BYTES:
            return
        if message.kind == Control.KNOWN_DISK:
            self._verdicts[sender] = message.body == self._own
            return
        with contextlib.suppress(OSError):  # With a full disk this node confirms nobody.
            self._send(sender, Control.KNOWN_DISK, self._recorded(entry.public_key.hex(), message.body))

    async def confirm(self, name: str, others: Callable[[], Collection[int]]) -> None:
        """Wait until most of `others` have recorded this disk's id. Raises SessionError if any holds a different id."""
        while True:
            if not all(self._verdicts.values()):
                raise lost_disk(name)
            if 2 * len(self._verdicts) > len(others()):
                self._unconfirmed_file.unlink()
                sync_folder(self._folder)
                return
            for node in others():
                self.announce(node)
            await asyncio.sleep(ASK_INTERVAL_S)

    def _recorded(self, name: str, disk: bytes) -> bytes:
        file = self._folder / name
        if not file.exists():
            self._folder.mkdir(exist_ok=True)
            replace_file(file, disk)
        return file.read_bytes()

    def _send(self, node: int, kind: Control, disk: bytes) -> None:
        self._endpoint.send(node, Application(Channel.CONTROL, kind, 0, 0, 0, b"", disk))
