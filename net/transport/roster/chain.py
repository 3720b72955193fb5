"""The current roster: the first roster, followed by a hash chain of changes.

An operator signs each change, and it takes effect when the log commits it. Every node that applies it then countersigns
it as a witness. Anybody who holds the previous roster can verify a change with f + 1 witnesses. So a change may come
from any source, and a process that was down can follow the chain even if all the members it knew have been replaced.

Each machine reads the first roster from its own file. If its operators are edited by hand, the nodes' state hashes
differ.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Final

import msgspec

from net.bounded import read_bytes
from net.identity import Identity, Roster, RosterEntry, verify_signature
from net.storage.files import replace_file

CHANGE_BYTES_MAX: Final = 640
"""Size limit of an encoded change, which must fit one datagram together with the nodes' countersignatures."""
_FILE_BYTES_MAX: Final = 4_096


class RosterChange(msgspec.Struct, frozen=True, array_like=True):
    """One revision of the roster."""

    revision: int
    previous: bytes
    """Digest of the previous change, or the swarm's id for the first change."""
    entries: tuple[RosterEntry, ...]
    """Members that are new, or have a new address."""
    revoked: tuple[int, ...]
    faults: Annotated[int, msgspec.Meta(ge=1)]
    """Number of Byzantine nodes tolerated for this change; it needs countersignatures from one node more than this."""
    author: int
    signature: bytes = b""

    @property
    def digest(self) -> bytes:
        return hashlib.sha256(msgspec.msgpack.encode(msgspec.structs.replace(self, signature=b""))).digest()


class WitnessedChange(msgspec.Struct, frozen=True, array_like=True):
    """A roster change, with the countersignatures of the nodes that saw it committed, keyed by node id."""

    change: RosterChange
    witnesses: dict[int, bytes]


def encode_change(change: RosterChange) -> bytes:
    return msgspec.msgpack.encode(change)


def decode_change(data: bytes) -> RosterChange:
    """Decode a change without checking its signature; raise ValueError if it is malformed."""
    try:
        return msgspec.msgpack.decode(data, type=RosterChange)
    except msgspec.MsgspecError as error:
        raise ValueError(f"invalid change of the roster ({len(data)} bytes): {error}") from error


def witness(change: RosterChange, node: Identity) -> WitnessedChange:
    """Countersign a change that the log has committed."""
    return WitnessedChange(change, {node.id: node.sign(b"tradetui roster witness" + change.digest)})


def swarm_id_of(first: Roster) -> bytes:
    """Return the 32-byte id of a swarm. It depends only on the first operator's key, so it never changes."""
    founder = b"".join(entry.public_key for entry in first.of_role("operator")[:1])
    return hashlib.sha256(b"tradetui swarm" + founder).digest()


class RosterChain:
    """The chain of roster changes that this host has verified. Processes of one host may share `folder`."""

    def __init__(self, first: Roster, folder: Path | None = None) -> None:
        self.first = self.roster = first
        self.swarm_id = self._digest = swarm_id_of(first)
        self.changes: list[WitnessedChange] = []
        self.on_unstored: Callable[[OSError], None] = lambda error: None
        """Called if a change cannot be stored. The change still applies, so that a full disk delays no revocation."""
        self._folder = folder
        self.load()

    def load(self) -> None:
        """Read further changes from the folder, up to the first missing or damaged file. Peers supply the rest."""
        with suppress(OSError, ValueError, msgspec.MsgspecError):
            while self._folder is not None:
                data = read_bytes(_file(self._folder, self.revision + 1), _FILE_BYTES_MAX, "a change of the roster")
                if not self._append(msgspec.msgpack.decode(data, type=WitnessedChange)):
                    break

    @property
    def revision(self) -> int:
        return len(self.changes)

    def history(self) -> list[RosterEntry]:
        """Return every entry that the roster has ever had, oldest first."""
        return [*self.first, *(entry for each in self.changes for entry in each.change.entries)]

    def keys_ever(self, role: str) -> dict[int, bytes]:
        """Return the public key by id of the present and former members of one role."""
        return {entry.id: entry.public_key for entry in self.history() if entry.role == role}

    def sign(
        self, entries: Iterable[RosterEntry], revoked: Iterable[int], faults: int, operator: Identity
    ) -> RosterChange:
        """Return the next change, signed by `operator`."""
        author = next(entry.id for entry in self.roster if entry.public_key == operator.public_key)
        bare = RosterChange(self.revision + 1, self._digest, tuple(entries), tuple(revoked), max(1, faults), author)
        return msgspec.structs.replace(bare, signature=operator.sign(b"tradetui roster change" + bare.digest))

    def after(self, change: RosterChange) -> Roster:
        """Return the roster that `change` would result in. Raises IdentityError if that is invalid."""
        entries = {entry.id: entry for entry in (*self.roster, *change.entries)}
        return Roster(entry for entry in entries.values() if entry.id not in change.revoked)

    def is_next(self, change: RosterChange) -> bool:
        """Return whether `change` continues this chain and is signed by a current operator."""
        author = self.roster.get(change.author)
        return (
            (change.revision, change.previous) == (self.revision + 1, self._digest)
            and author is not None
            and author.role == "operator"
            and verify_signature(author.public_key, b"tradetui roster change" + change.digest, change.signature)
        )

    def true_witnesses(self, change: RosterChange, witnesses: Mapping[int, bytes]) -> dict[int, bytes]:
        """Return the entries of `witnesses` that are valid countersignatures of `change` by nodes in the roster."""
        said = b"tradetui roster witness" + change.digest
        return {
            node.id: witnesses[node.id]
            for node in self.roster.of_role("node")
            if node.id in witnesses and verify_signature(node.public_key, said, witnesses[node.id])
        }

    def extend(self, witnessed: WitnessedChange) -> bool:
        """Apply and store a change if it is next and enough nodes countersigned it; return whether it was applied."""
        if not self._append(witnessed):
            return False
        if self._folder is not None:
            try:
                self._folder.mkdir(exist_ok=True)
                replace_file(_file(self._folder, self.revision), msgspec.msgpack.encode(self.changes[-1]))
            except OSError as error:
                self.on_unstored(error)
        return True

    def _append(self, witnessed: WitnessedChange) -> bool:
        change = witnessed.change
        witnesses = self.true_witnesses(change, witnessed.witnesses) if self.is_next(change) else {}
        if len(witnesses) <= change.faults:
            return False
        self.roster, self._digest = self.after(change), change.digest
        self.changes.append(WitnessedChange(change, dict(list(witnesses.items())[: change.faults + 1])))
        return True


def _file(folder: Path, revision: int) -> Path:
    return folder / f"{revision:06}"
