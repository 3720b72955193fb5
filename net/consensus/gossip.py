"""Gossip between nodes outside the log: versioned, signed values, spread by anti-entropy.

This is push-pull anti-entropy (Demers et al., "Epidemic Algorithms for Replicated Database Maintenance", PODC 1987,
§1.3) with digests of versions in place of the values (as in van Renesse et al., "Efficient Reconciliation and Flow
Control for Anti-Entropy Protocols", 2008). Once per interval a node sends the versions that it holds to a random peer.
The peer responds with its newer values and requests those that it lacks. A lost message only costs one interval, so
datagrams are a suitable transport.

Sans-I/O: the caller supplies the time, the random generator and the initial version. Gossip reaches no agreement: a
value is only its origin's claim about itself.

Limits: only members are origins, each with keys 0 to `keys_max` - 1 and at most `value_bytes_max` bytes per value. A
message holds at most one version per origin and key, and `delta_bytes_max` bytes of values. At most
`answers_per_interval_max` messages per peer are handled in each interval.
"""

from __future__ import annotations

import struct
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from hashlib import sha256
from random import Random
from typing import Final

from net.identity import verify_signature
from net.messages import GossipDelta, GossipDigest, GossipEntry, GossipMessage, GossipVersion

VERSION_MAX: Final = (1 << 63) - 1
_SIGNED: Final = struct.Struct("<IIQ")
_LABEL: Final = b"tradetui.gossip.1"


@dataclass(frozen=True, slots=True)
class GossipSettings:
    interval_s: float = 0.5
    """How often a node starts an exchange with one random peer."""
    keys_max: int = 16
    """Number of keys per origin; valid keys are 0 to `keys_max` - 1."""
    value_bytes_max: int = 1024
    delta_bytes_max: int = 16 * 1024
    """Limit on the value bytes in one message; values that do not fit are sent in a later exchange."""
    answers_per_interval_max: int = 8
    """Limit on the messages handled per peer and interval; further ones are dropped."""


@dataclass(frozen=True, slots=True)
class GossipSend:
    to: int
    message: GossipMessage


def gossip_bytes(origin: int, key: int, version: int, value: bytes) -> bytes:
    return _LABEL + _SIGNED.pack(origin, key, version) + sha256(value).digest()


class Gossip:
    """One node's store of the newest gossiped values of all members.

    Invariants: every stored entry is signed by its origin, which is a member. An entry's version never decreases. Each
    value that this node publishes has a higher version than all its earlier ones, even across restarts.
    """

    def __init__(
        self,
        node: int,
        members: Mapping[int, bytes],
        sign: Callable[[bytes], bytes],
        random: Random,
        started_ns: int,
        settings: GossipSettings | None = None,
    ) -> None:
        """Create an empty store; raise ValueError if `members` does not include this node.

        `members` maps node ids to 32-byte Ed25519 public keys. Versions start at the wall-clock time `started_ns`, so
        that they exceed those published before a restart.
        """
        if node not in members:
            raise ValueError(f"gossip: node {node} is not among the members {sorted(members)}")
        self._node = node
        self._members = dict(members)
        self._sign = sign
        self._random = random
        self._settings = settings or GossipSettings()
        self._version = min(max(started_ns, 0), VERSION_MAX - 1)
        self._entries: dict[tuple[int, int], GossipEntry] = {}
        self._heard: dict[int, float] = {}
        self._answered: Counter[int] = Counter()
        self._due = float("-inf")
        self.refused: Counter[str] = Counter()
        """Counts of refused (hostile or malformed) messages by reason. A message is always refused as a whole."""

    # Publishing and reading values.

    def publish(self, key: int, value: bytes) -> None:
        """Set this node's value for `key`, unless it is unchanged. Raise ValueError if key or size exceeds a limit."""
        if not 0 <= key < self._settings.keys_max or len(value) > self._settings.value_bytes_max:
            raise ValueError(
                f"gossip: key {key} with {len(value)} bytes is out of bounds: keys must be 0 to "
                f"{self._settings.keys_max - 1}, values at most {self._settings.value_bytes_max} bytes"
            )
        held = self._entries.get((self._node, key))
        if held is None or held.value != value:
            self._publish(key, value)

    def _publish(self, key: int, value: bytes) -> None:
        self._version = min(self._version + 1, VERSION_MAX)
        signature = self._sign(gossip_bytes(self._node, key, self._version, value))
        self._entries[self._node, key] = GossipEntry(self._node, key, self._version, value, signature)

    def value(self, origin: int, key: int) -> bytes | None:
        entry = self._entries.get((origin, key))
        return entry.value if entry is not None else None

    def entries(self) -> tuple[GossipEntry, ...]:
        return tuple(self._entries[place] for place in sorted(self._entries))

    def heard_at(self, origin: int) -> float | None:
        """Return when a new value from `origin` last arrived (the `now` passed to `step`), or None if none has."""
        return self._heard.get(origin)

    def set_members(self, members: Mapping[int, bytes]) -> None:
        """Replace the members, and drop the values of those that were removed or have a new public key.

        Raises ValueError if this node is not among `members`.
        """
        if self._node not in members:
            raise ValueError(f"gossip: node {self._node} is not among the members {sorted(members)}")
        changed = {origin for origin in self._members if members.get(origin) != self._members[origin]}
        self._members = dict(members)
        self._entries = {place: entry for place, entry in self._entries.items() if place[0] not in changed}
        for origin in changed:
            self._heard.pop(origin, None)

    # Time and messages in, messages out.

    def next_deadline(self) -> float:
        return self._due

    def tick(self, now: float) -> list[GossipSend]:
        """Start an exchange with a random peer if one is due."""
        if now < self._due:
            return []
        self._due = now + self._settings.interval_s
        self._answered.clear()
        peers = sorted(origin for origin in self._members if origin != self._node)
        if not peers:
            return []
        return [GossipSend(self._random.choice(peers), self.digest())]

    def digest(self) -> GossipDigest:
        """Return the request that starts an exchange: a list of the versions that this node holds."""
        return GossipDigest(self._versions())

    def step(self, sender: int, message: GossipMessage, now: float) -> list[GossipSend]:
        """Handle a message that the transport authenticated as coming from `sender`."""
        if sender == self._node or sender not in self._members:
            return self._refuse("from no member")
        self._answered[sender] += 1
        if self._answered[sender] > self._settings.answers_per_interval_max:
            return self._refuse("too many messages")
        if isinstance(message, GossipDigest):
            return self._on_digest(sender, message)
        return self._on_delta(sender, message, now)

    def _on_digest(self, sender: int, message: GossipDigest) -> list[GossipSend]:
        theirs = self._read_versions(message.versions)
        if theirs is None:
            return []
        newer = [place for place, entry in self._entries.items() if entry.version > theirs.get(place, 0)]
        wanted = tuple(
            GossipVersion(*place, self._version_of(place))
            for place, version in theirs.items()
            if version > self._version_of(place) and place[0] in self._members
        )
        return self._delta(sender, newer, wanted)

    def _on_delta(self, sender: int, message: GossipDelta, now: float) -> list[GossipSend]:
        wanted = self._read_versions(message.wanted)
        if wanted is None or not self._take(message.entries, now):
            return []
        newer = [place for place, version in wanted.items() if self._version_of(place) > version]
        return self._delta(sender, newer, ())

    def _delta(self, to: int, newer: list[tuple[int, int]], wanted: tuple[GossipVersion, ...]) -> list[GossipSend]:
        """Send peer `to` as many of the `newer` (origin, key) entries as fit, in random order so that none starves."""
        self._random.shuffle(newer)
        entries: list[GossipEntry] = []
        size = 0
        for place in newer:
            entry = self._entries[place]
            size += len(entry.value)
            if entries and size > self._settings.delta_bytes_max:
                break
            entries.append(entry)
        if not entries and not wanted:
            return []
        return [GossipSend(to, GossipDelta(tuple(entries), wanted))]

    def _versions(self) -> tuple[GossipVersion, ...]:
        return tuple(GossipVersion(*place, self._entries[place].version) for place in sorted(self._entries))

    def _version_of(self, place: tuple[int, int]) -> int:
        entry = self._entries.get(place)
        return entry.version if entry is not None else 0

    # Validation of untrusted input.

    def _refuse(self, reason: str) -> list[GossipSend]:
        self.refused[reason] += 1
        return []

    def _entries_max(self) -> int:
        return len(self._members) * self._settings.keys_max

    def _in_bounds(self, origin: int, key: int, version: int) -> bool:
        return origin >= 0 and 0 <= key < self._settings.keys_max and 0 <= version <= VERSION_MAX

    def _read_versions(self, versions: tuple[GossipVersion, ...]) -> dict[tuple[int, int], int] | None:
        """Return the versions keyed by (origin, key), or None if the list is too long or malformed.

        Unknown origins are allowed, because the sender may know a newer membership, but their number is limited.
        """
        if len(versions) > 2 * self._entries_max():
            self._refuse("too many versions")
            return None
        read = {(each.origin, each.key): each.version for each in versions}
        if len(read) != len(versions) or not all(self._in_bounds(e.origin, e.key, e.version) for e in versions):
            self._refuse("malformed versions")
            return None
        return read

    def _take(self, entries: tuple[GossipEntry, ...], now: float) -> bool:
        """Store the newer entries. If any entry is malformed or forged, store nothing and return False."""
        if len(entries) > self._entries_max() or len({(e.origin, e.key) for e in entries}) != len(entries):
            self._refuse("too many entries")
            return False
        fresh = []
        for entry in entries:
            if not self._in_bounds(entry.origin, entry.key, entry.version) or (
                len(entry.value) > self._settings.value_bytes_max
            ):
                self._refuse("malformed entry")
                return False
            public_key = self._members.get(entry.origin)
            if public_key is None or entry.version <= self._version_of((entry.origin, entry.key)):
                continue
            signed = gossip_bytes(entry.origin, entry.key, entry.version, entry.value)
            if not verify_signature(public_key, signed, entry.signature):
                self._refuse("forged entry")
                return False
            fresh.append(entry)
        for entry in fresh:
            self._keep(entry, now)
        return True

    def _keep(self, entry: GossipEntry, now: float) -> None:
        own = self._entries.get((self._node, entry.key))
        if entry.origin != self._node or own is None:
            self._entries[entry.origin, entry.key] = entry
            self._heard[entry.origin] = now
        if entry.origin != self._node:
            return
        # This version predates a restart and is ahead of the current clock, so later versions must exceed it.
        self._version = max(self._version, entry.version)
        if own is not None:
            self._publish(entry.key, own.value)
