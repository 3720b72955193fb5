"""Lets the recorders of a swarm share their alert queue, and agree on which of them sends.

Once per second, each recorder stores a signed status message, a "note", on every node that it reaches. In return it
gets the other recorders' notes (`core.session.hosts.service`). One node is enough, and no quorum is needed. A recorder
counts as alive while its notes keep changing, so a node cannot keep a dead recorder alive by repeating a note.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Annotated, Final

import msgspec

from core.model.records import Severity
from core.model.text.plain_text import plain
from core.observe.client.alerts import Alert
from core.observe.recorder.notify.ledger import RECENT_LOOKS, AlertLedger, LedgerState
from net.identity import MONITOR_ROLES, SIGNATURE_BYTES, Identity, Roster, RosterEntry, verify_signature

ALIVE_LOOKS: Final = 6
"""Seconds of silence after which another recorder takes over sending the alerts."""
LISTEN_LOOKS: Final = 3
"""Seconds for which a recorder only listens after it first reaches a node, to learn what was already sent."""
FIRST_NOTE_LOOKS: Final = 60
"""Seconds that a recorder in the roster may take to first report before it counts as unreachable."""
_DOMAIN: Final = b"tradetui recorder note\0"
_Count = Annotated[int, msgspec.Meta(ge=0, le=2**62)]


class Note(msgspec.Struct, frozen=True):
    recorder: int
    sequence: _Count
    turn: _Count | None
    """Sending priority: the live recorder with the lowest (turn, id) sends. None if `on_alert` is not set."""
    ledger: LedgerState


@dataclass(slots=True)
class _Peer:
    sequence: int = -1
    turn: int | None = None
    quiet_looks: int = 0
    was_alive: bool = False

    @property
    def is_alive(self) -> bool:
        return self.was_alive and self.quiet_looks < ALIVE_LOOKS


class RecorderPeers:
    """Tracks which other recorders are alive, and whether this one should send the alerts. No I/O."""

    def __init__(self, identity: Identity, roster: Callable[[], Roster]) -> None:
        self._identity = identity
        self._roster = roster
        self._peers: dict[int, _Peer] = {}
        self._sequence = time.time_ns() // 1_000_000
        self._turn = 0
        self._linked_looks = 0
        self._is_linked = False

    @property
    def is_listening(self) -> bool:
        return self._is_linked and self._linked_looks <= LISTEN_LOOKS

    @property
    def may_send(self) -> bool:
        living = [(peer.turn, id_) for id_, peer in self._peers.items() if peer.is_alive and peer.turn is not None]
        return not self.is_listening and all((self._turn, self._identity.id) < each for each in living)

    def pass_turn(self) -> None:
        """Hand the sending of alerts to another recorder, because this one may be unable to reach the webhook."""
        self._turn = 1 + max([self._turn, *(peer.turn or 0 for peer in self._peers.values())])

    def tick(self, *, is_linked: bool) -> list[Alert]:
        """Advance by one second, and return an alert for each lost recorder. `is_linked`: some node is reachable."""
        self._is_linked = is_linked
        self._linked_looks += is_linked
        allowed = self._allowed()
        self._peers = {
            id_: self._peers.get(id_) or _Peer()
            for id_, entry in allowed.items()
            if id_ != self._identity.id and (id_ in self._peers or _is_recorder(entry))
        }
        lost = []
        for id_, peer in self._peers.items():
            peer.quiet_looks += 1
            entry = allowed[id_]
            is_missing = _is_recorder(entry) and peer.quiet_looks > FIRST_NOTE_LOOKS
            if is_linked and not peer.is_alive and (peer.was_alive or is_missing):
                name = plain(entry.name if _is_recorder(entry) else f"the recorder with the key {entry.name}")
                text = f"{name} is unreachable: it records nothing and sends no alerts until it is back"
                lost.append(Alert(Severity.WARNING, text, f"recorder {id_}"))
        return lost

    def note(self, ledger: AlertLedger, *, sends: bool) -> bytes:
        """Return this recorder's next signed status message, which includes its alert queue."""
        self._sequence += 1
        note = Note(self._identity.id, self._sequence, self._turn if sends else None, ledger.state())
        body = msgspec.msgpack.encode(note)
        return self._identity.sign(_DOMAIN + body) + body

    def hear(self, data: bytes, ledger: AlertLedger) -> None:
        """Merge another recorder's status message into `ledger`, unless it is old, malformed or wrongly signed."""
        signature, body = data[:SIGNATURE_BYTES], data[SIGNATURE_BYTES:]
        try:
            note = msgspec.msgpack.decode(body, type=Note)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
            return
        is_own, entry = note.recorder == self._identity.id, self._allowed().get(note.recorder)
        peer = self._peers.get(note.recorder, _Peer())
        if entry is None or note.sequence <= (self._sequence if is_own else peer.sequence):
            return
        if not verify_signature(entry.public_key, _DOMAIN + body, signature):
            return
        if is_own:  # An earlier process wrote it, and the clock has been set back since.
            self._sequence = note.sequence
            return
        is_fresh = peer.sequence >= 0  # The age of the first note is unknown.
        peer.sequence, peer.turn = note.sequence, note.turn
        if is_fresh:
            peer.quiet_looks, peer.was_alive = 0, True
        self._peers[note.recorder] = peer
        ledger.merge(note.ledger, RECENT_LOOKS if is_fresh else 0)

    def _allowed(self) -> dict[int, RosterEntry]:
        """Return the roster's recorders by id or, if it has none, all of its monitors."""
        monitors = [entry for entry in self._roster() if entry.role in MONITOR_ROLES]
        return {entry.id: entry for entry in [each for each in monitors if _is_recorder(each)] or monitors}


def _is_recorder(entry: RosterEntry) -> bool:
    return entry.name.startswith("recorder")
