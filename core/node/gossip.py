"""What a node gossips to its peers outside the log: liveness, progress and the state of its memory.

Nothing here affects decisions. Periodic hashes of the replicated state let each node detect a peer that applied the
same entries but reached a different state. That must never happen, and is reported prominently.
"""

from __future__ import annotations

import itertools
import struct
import time
from collections import OrderedDict
from collections.abc import Mapping
from enum import IntEnum
from functools import lru_cache
from random import Random
from typing import Final, NamedTuple

import msgpack

from core.market.live.quiet_period import QUIET
from core.model.node_status import PeerNews
from core.model.records import Severity
from core.model.rules import NEWEST_RULES
from core.model.state.hashing import HASH_EVERY_ENTRIES
from core.node.context import NodeContext
from core.node.faults import Wire
from core.strategy.trader import Trader
from net.consensus.gossip import Gossip
from net.consensus.replica.core import Replica
from net.messages import GossipDigest, GossipMessage

HASHES_TOLD: Final = 16
HASHES_KEPT: Final = 1_024
LIVE_S: Final = 2.0
"""A peer that has gossiped nothing new for this long (four gossip rounds) may be dead."""
RESTING_ROUNDS: Final = 2
"""A resting follower starts an exchange once in this many rounds of a second."""
RESTING_LIVE_S: Final = 5.0
"""Replaces `LIVE_S` on long bars, so that a resting peer counts as alive between its exchanges."""
SUMMARY_ROUNDS: Final = 8
"""The memory is published once in this many rounds. It only informs, and each peer verifies every change."""
_HASH_BYTES: Final = 16
_MEMORY: Final = struct.Struct("<Q16s")


class Topic(IntEnum):
    """Keys under which a node publishes its gossip."""

    LIVENESS = 0
    """Step, applied index, state hashes at recent multiples of `HASH_EVERY_ENTRIES`, and newest known log version."""
    MEMORY = 2
    """Number and digest of the closed trades in the node's trade memory."""
    STRATEGY = 3
    """SHA-256 of the user's strategy; not published if the built-in agents trade."""
    GATEWAY_LINK = 4
    """One byte: 1 while the node reaches the gateway."""
    FAILED_STRATEGIES = 5
    """One byte: how many of the user's strategies did not load on the node, or failed at their latest step."""


class Liveness(NamedTuple):
    """The progress that a peer last gossiped."""

    step: int
    applied: int
    hashes: tuple[tuple[int, bytes], ...]
    """Pairs of a log index and the hash of the peer's state after that entry."""
    rules: int
    """The newest log version that the peer supports (`core.model.rules`)."""


class NodeGossip:
    """Publishes this node's gossip, relays that of its peers, and compares their state hashes with its own."""

    def __init__(self, context: NodeContext, wire: Wire, trader: Trader) -> None:
        self._trader = trader
        self._strategy = trader.strategy_digest
        self._events = context.events
        self._other_strategies: set[int] = set()
        self._node = context.node
        self._key = context.identity.public_key
        self._wire = wire
        self._state = context.state
        members = {**context.state.membership.keys, context.node: self._key}
        self._gossip = Gossip(context.node, members, context.identity.sign, Random(), time.time_ns())
        self._hashes: OrderedDict[int, bytes] = OrderedDict()
        self.disagreements: dict[int, int] = {}
        """For each diverged peer, the first log index at which its state hash differed."""

    def set_members(self, members: Mapping[int, bytes]) -> None:
        """Set the gossip's participants. This node is always included, so that it listens while waiting to join."""
        self._gossip.set_members({**members, self._node: self._key})

    def applied(self) -> None:
        """Hash the state every `HASH_EVERY_ENTRIES` entries. Call it after each applied entry."""
        index = self._state.applied_index
        if index % HASH_EVERY_ENTRIES:
            return
        self._hashes[index] = self._state.state_hash()[:_HASH_BYTES]
        while len(self._hashes) > HASHES_KEPT:
            self._hashes.popitem(last=False)

    def forget_hashes(self) -> None:
        """Discard the state hashes from before a snapshot was restored, so that they are not compared."""
        self._hashes.clear()

    def digest(self) -> GossipDigest:
        """Return a digest of the gossip that this node holds, from which a peer can tell what this node lacks."""
        return self._gossip.digest()

    def deliver(self, sender: int, message: GossipMessage) -> None:
        for send in self._gossip.step(sender, message, time.monotonic()):
            self._wire.send(send.to, send.message)

    async def run(self, replica: Replica) -> None:
        """Gossip with random peers. At rest, gossip only with the leader, which passes on the news of the others."""
        for round_number in itertools.count():
            self._publish()
            if round_number % SUMMARY_ROUNDS == 0:
                self._gossip.publish(Topic.MEMORY, _MEMORY.pack(*self._trader.memory_digest()))
            self._compare()
            leader = replica.leader if QUIET.is_resting else None
            for send in self._gossip.tick(time.monotonic()):
                if leader is None:
                    self._wire.send(send.to, send.message)
                elif leader != self._node and round_number % RESTING_ROUNDS == 0:
                    self._wire.send(leader, send.message)
            await QUIET.sleep(max(0.01, self._gossip.next_deadline() - time.monotonic()))

    def _publish(self) -> None:
        newest = [(index, self._hashes[index]) for index in list(self._hashes)[-HASHES_TOLD:]]
        # The timestamp changes the value every time, which distinguishes an idle node from a dead one.
        liveness = (self._trader.step, self._state.applied_index, newest, (time.time_ns(), NEWEST_RULES))
        self._gossip.publish(Topic.LIVENESS, msgpack.packb(liveness))
        if self._strategy:
            self._gossip.publish(Topic.STRATEGY, self._strategy)

    def _compare(self) -> None:
        for entry in self._gossip.entries():
            differs = entry.key == Topic.STRATEGY and entry.value != self._strategy
            if differs and self._strategy and entry.origin not in self._other_strategies:
                self._other_strategies.add(entry.origin)
                self._events.add(Severity.ERROR, f"node {entry.origin} runs a different strategy than this node")
        for origin, said in self._liveness().items():
            if said.rules != NEWEST_RULES:  # An earlier release ignores the upgrade, so its state differs from there.
                continue
            for index, told in said.hashes:
                ours = self._hashes.get(index)
                if ours is None or ours == told or origin in self.disagreements:
                    continue
                self.disagreements[origin] = index
                text = f"node {origin} has diverged: it holds another state than this node after entry {index}"
                self._events.add(Severity.ERROR, text)

    def _liveness(self) -> dict[int, Liveness]:
        """Return each peer's latest liveness report, skipping malformed ones."""
        found = {}
        for entry in self._gossip.entries():
            if entry.origin == self._node or entry.key != Topic.LIVENESS:
                continue
            if (liveness := _decode_liveness(entry.value)) is not None:
                found[entry.origin] = liveness
        return found

    def publish_gateway_link(self, is_up: bool) -> None:
        self._gossip.publish(Topic.GATEWAY_LINK, bytes([is_up]))

    def peers_with_gateway_link(self) -> set[int]:
        """Return the live peers that report a working link to the gateway."""
        now = time.monotonic()
        said = (each for each in self._gossip.entries() if each.key == Topic.GATEWAY_LINK and each.value == b"\x01")
        heard = {each.origin: self._gossip.heard_at(each.origin) for each in said if each.origin != self._node}
        live_s = RESTING_LIVE_S if QUIET.has_long_bars else LIVE_S
        return {peer for peer, heard_s in heard.items() if heard_s is not None and now - heard_s < live_s}

    def publish_failed_strategies(self, count: int) -> None:
        self._gossip.publish(Topic.FAILED_STRATEGIES, bytes([min(count, 255)]))

    def failed_strategies(self, peer: int) -> int:
        """Return how many strategies are failing on `peer`; 0 until it has reported that."""
        return int.from_bytes(self._gossip.value(peer, Topic.FAILED_STRATEGIES) or b"")

    def rules_known(self) -> dict[int, int]:
        """Return the newest log version that each node supports, omitting nodes that have sent no gossip."""
        return {self._node: NEWEST_RULES} | {origin: said.rules for origin, said in self._liveness().items()}

    def news(self) -> tuple[PeerNews, ...]:
        now = time.monotonic()
        rows = []
        for origin, said in sorted(self._liveness().items()):
            heard = self._gossip.heard_at(origin)
            memory = self._gossip.value(origin, Topic.MEMORY)
            lessons = _MEMORY.unpack(memory)[0] if memory is not None and len(memory) == _MEMORY.size else 0
            rows.append(PeerNews(origin, now - heard if heard is not None else 0.0, said.step, said.applied, lessons))
        return tuple(rows)


@lru_cache(maxsize=32)  # Every status report reads each peer's latest value.
def _decode_liveness(value: bytes) -> Liveness | None:
    """Decode a liveness report. Return None if it is malformed."""
    try:
        step, applied, hashes, (_, rules) = msgpack.unpackb(value, use_list=False)
        rows = tuple((index, told) for index, told in hashes if type(index) is int and type(told) is bytes)
    except (ValueError, TypeError, msgpack.UnpackException):
        return None
    if type(step) is not int or type(applied) is not int or type(rules) is not int:
        return None
    return Liveness(step, applied, rows, rules)
