"""Serves the requests that every kind of member accepts: for its version, for its records, and to stop.

A recorder has no address. It registers with each node that it dials, and nodes relay requests to it.
"""

from __future__ import annotations

import asyncio
import os
import secrets
import signal
import socket
import sqlite3
import time
import zlib
from collections.abc import Callable
from functools import cache, cached_property
from importlib import metadata
from pathlib import Path
from typing import Any, Final

from core.model.messages import Control, application, unpack
from core.model.rules import NEWEST_RULES
from core.session.hosts.records import Part, Snapshot
from net.bounded import KIB
from net.identity import MONITOR_ROLES, RosterEntry, member_id, verify_signature
from net.messages import Application, Channel
from net.tasks import cancel_all
from net.transport.endpoint import Endpoint

STOP_SIGNAL: Final = signal.SIGUSR2
"""The signal that stops a process permanently, without a restart (`core.commands.launch.process`)."""
BYTES_PER_S: Final = 2_000_000
"""Rate limit for the compressed records that a member sends to all clients together, to protect trading."""
SNAPSHOTS_MAX: Final = 4
SNAPSHOT_IDLE_S: Final = 60.0
NOTE_BYTES_MAX: Final = 192 * KIB
NOTES_MAX: Final = 16

_KINDS: Final = frozenset({Control.MEMBER, Control.STOP, Control.FILES, Control.READ, Control.RELAY, Control.RECORDER})
_PARTS_OF_ROLE: Final = {"node": (Part.LOG,), "gateway": (Part.VENUE, Part.JOURNAL)}


def stop_order(member_key: bytes, nonce: bytes) -> bytes:
    """Return the bytes that an operator signs to stop a process. The per-process nonce prevents replays."""
    return b"tradetui stop" + member_key + nonce


def stop_this_process() -> None:
    os.kill(os.getpid(), STOP_SIGNAL)


@cache
def own_version() -> str:
    try:
        return metadata.version("tradetui")
    except metadata.PackageNotFoundError:
        return "unknown"


class NoteBoard:
    """Lets recorders exchange messages (`core.observe.recorder.notify.peers`): keeps each one's latest note,
    unparsed."""

    def __init__(self) -> None:
        self._notes: dict[int, bytes] = {}

    def exchange(self, sender: int, note: object) -> dict[str, object]:
        """Store a recorder's note, and return the notes held before it. Raises ValueError for an invalid note."""
        if not isinstance(note, bytes) or len(note) > NOTE_BYTES_MAX:
            raise ValueError(f"a recorder's note must be at most {NOTE_BYTES_MAX:,} bytes")
        earlier = list(self._notes.values())
        self._notes.pop(member_id(sender), None)
        self._notes[member_id(sender)] = note
        if len(self._notes) > NOTES_MAX:
            del self._notes[next(iter(self._notes))]
        return {"notes": earlier}


class MemberService:
    """Handles version, download and stop requests to a member, one at a time per client. File I/O runs in threads."""

    def __init__(self, directory: Path, endpoint: Endpoint, stop: Callable[[], None] = stop_this_process) -> None:
        """`directory` is the session directory. `stop` is called on a valid stop request."""
        self._directory = directory
        self._endpoint = endpoint
        self._stop = stop
        self._nonce = secrets.token_bytes(16)
        self._requests: dict[int, asyncio.Task[None]] = {}
        self._snapshots: dict[int, tuple[Snapshot, asyncio.TimerHandle]] = {}
        self._next_page_s = 0.0
        self._recorders: set[int] = set()
        self._notes = NoteBoard()
        self._relayed: dict[tuple[int, int], int] = {}
        """The id of each relayed request that awaits its response, keyed by recorder and client."""

    @cached_property
    def _own(self) -> RosterEntry:
        own = self._endpoint.roster.get(self._endpoint.identity.id)
        assert own is not None
        return own

    async def close(self) -> None:
        await cancel_all(*self._requests.values())
        for asker in list(self._snapshots):
            self._drop_snapshot(asker)

    def register(self, node: int) -> None:
        """Register this process with a node as a recorder."""
        self._send(node, Control.RELAY, {}, 0)

    def take(self, sender: int, message: Application) -> bool:
        """Handle a message if it is for this service, and return whether it was."""
        if message.channel is not Channel.CONTROL or message.kind not in _KINDS:
            return False
        number = message.request_id
        try:
            values = dict(unpack(message.body))
            if message.kind == Control.RECORDER:
                self._send(sender, Control.REPLY, self._notes.exchange(sender, values["note"]), number)
            elif message.kind != Control.RELAY:
                self._start(
                    sender, message.kind, values, lambda reply: self._send(sender, Control.REPLY, reply, number)
                )
            elif self._own.role == "node":
                self._relay(sender, values, number)
            elif self._own.role in MONITOR_ROLES:
                asker = int(values["from"])
                self._start(
                    asker,
                    values["kind"],
                    values["values"],
                    lambda reply: self._send(sender, Control.RELAY, {"to": asker, "reply": reply}, number),
                )
        except (ValueError, KeyError, TypeError) as error:
            self._send(sender, Control.REPLY, _refusal(error), number)
        return True

    def _send(self, peer: int, kind: Control, values: dict[str, Any], number: int) -> bool:
        is_member = self._endpoint.roster.get(peer) is not None  # it may have been revoked meanwhile
        return is_member and self._endpoint.send(peer, application(Channel.CONTROL, kind, values, request_id=number))

    def _relay(self, sender: int, values: dict[str, Any], number: int) -> None:
        if not values:
            self._recorders.add(sender)
            return
        to = int(values["to"])
        if "reply" in values:
            if self._relayed.pop((sender, to), None) == number:
                self._send(to, Control.REPLY, values["reply"], number)
        elif to in self._recorders and self._send(to, Control.RELAY, values | {"from": sender}, number):
            self._relayed[to, sender] = number
        else:
            raise ValueError(f"the recorder is not connected to {self._own.name}")

    def disconnected(self, peer: int) -> None:
        """Cancel the request and drop the snapshot of a peer that has disconnected."""
        self._recorders.discard(peer)
        if (request := self._requests.pop(peer, None)) is not None:
            request.cancel()
        self._drop_snapshot(peer)

    def _start(self, asker: int, kind: int, values: Any, respond: Callable[[dict[str, Any]], object]) -> None:
        async def answer() -> None:
            try:
                reply = await self._reply(asker, kind, values)
            except (ValueError, KeyError, TypeError, OverflowError, OSError, sqlite3.Error) as error:
                reply = _refusal(error)
            respond(reply)

        entry = self._endpoint.roster.get(asker)
        if entry is None or entry.role not in MONITOR_ROLES:
            respond(_refusal("only operators and observers may send this request"))
        elif asker in self._requests and not self._requests[asker].done():
            respond(_refusal("an earlier request with this key is still being served; try again"))
        else:
            self._requests[asker] = asyncio.get_running_loop().create_task(answer())

    async def _reply(self, asker: int, kind: int, values: dict[str, Any]) -> dict[str, Any]:
        if kind == Control.MEMBER:
            reply = {"version": own_version(), "nonce": self._nonce, "host": socket.gethostname()}
            return reply | {"recorders": sorted(self._recorders), "rules_known": NEWEST_RULES}
        if kind == Control.STOP:
            return self._obey_stop(asker, values["signature"])
        if kind == Control.FILES:
            part = Part(values["part"])
            if part not in _PARTS_OF_ROLE.get(self._own.role, (Part.RECORDING, Part.PRICES)):
                return {"files": {}}
            return {"files": await asyncio.to_thread(self._snapshot(asker).take, part)}
        if asker not in self._snapshots:
            raise ValueError("the snapshot of its files has expired; run the command again")
        read = self._snapshot(asker).read
        page, data = await asyncio.to_thread(read, values["name"], int(values["page"]), list(values["digests"]))
        if data is not None:
            data = await asyncio.to_thread(zlib.compress, data, 1)
            now_s = time.monotonic()
            self._next_page_s = max(now_s, self._next_page_s + len(data) / BYTES_PER_S)
            await asyncio.sleep(self._next_page_s - now_s)
        return {"page": page, "data": data}

    def _obey_stop(self, asker: int, signature: bytes) -> dict[str, Any]:
        entry = self._endpoint.roster.get(member_id(asker))
        if entry is None or entry.role != "operator":
            raise ValueError("stopping a member needs an operator's key")
        if not verify_signature(entry.public_key, stop_order(self._own.public_key, self._nonce), signature):
            raise ValueError("the order to stop was not signed for this process; run `tradetui stop` again")
        self._stop()
        return {"text": "stopping"}

    def _snapshot(self, asker: int) -> Snapshot:
        """Return the client's snapshot, creating it if needed, and postpone its expiry."""
        if asker in self._snapshots:
            snapshot, expiry = self._snapshots[asker]
            expiry.cancel()
        elif len(self._snapshots) >= SNAPSHOTS_MAX:
            raise ValueError(f"{SNAPSHOTS_MAX} other commands are reading its files; try again in a minute")
        else:
            snapshot = Snapshot(self._directory, self._own.name)
        expiry = asyncio.get_running_loop().call_later(SNAPSHOT_IDLE_S, self._drop_snapshot, asker)
        self._snapshots[asker] = snapshot, expiry
        return snapshot

    def _drop_snapshot(self, asker: int) -> None:
        if asker in self._snapshots:
            snapshot, expiry = self._snapshots.pop(asker)
            expiry.cancel()
            snapshot.close()


def _refusal(reason: object) -> dict[str, Any]:
    return {"text": f"refused: {reason}", "refused": True}
