"""A node's news by gossip: peers are heard of, a state that differs is told once, nonsense of a peer harms nobody."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from itertools import count
from types import SimpleNamespace
from unittest.mock import Mock

import msgpack
import pytest

from core.market.live.quiet_period import QuietPeriod
from core.model.rules import NEWEST_RULES
from core.model.state.hashing import HASH_EVERY_ENTRIES
from core.model.state.machine import SwarmState
from core.node.gossip import SUMMARY_ROUNDS, NodeGossip, Topic
from net.consensus.gossip import gossip_bytes
from net.messages import EntryKind, GossipDelta, GossipEntry, GossipMessage
from tests.support.node_context import node_context
from tests.support.state.machine import KEYS, committed, make_state

MEMBERS = {node: KEYS[node].verify_key.encode() for node in (0, 1)}


class Pair:
    """Two nodes whose messages arrive at once."""

    def __init__(self) -> None:
        self.states = [make_state(), make_state()]
        self.told: list[tuple[int, str]] = []
        self.nodes = [self._make(node, state) for node, state in enumerate(self.states)]

    def _make(self, node: int, state: SwarmState) -> NodeGossip:
        def sign(data: bytes) -> bytes:
            return KEYS[node].sign(data).signature

        context = node_context(node=node, sign=sign, state=state, event=lambda _, text: self.told.append((node, text)))
        context.identity.public_key = KEYS[node].verify_key.encode()
        trader = Mock(step=77, strategy_digest=b"", memory_digest=lambda: (5, b"m" * 16))
        gossip = NodeGossip(context, self._wire(node), trader)
        gossip.set_members(MEMBERS)
        return gossip

    def _wire(self, node: int) -> Wire:
        return Wire(lambda to, message: self.nodes[to].deliver(node, message))

    def apply(self, node: int, kind: EntryKind, payload: bytes, entries: int) -> None:
        state = self.states[node]
        for _ in range(entries):
            state.apply(committed(state.applied_index + 1, payload, kind))
            self.nodes[node].applied()


class Wire:
    def __init__(self, deliver: Callable[[int, GossipMessage], None]) -> None:
        self._deliver = deliver

    def send(self, peer_id: int, message: GossipMessage) -> bool:
        self._deliver(peer_id, message)
        return True


async def exchange(pair: Pair) -> None:
    """Let both begin one exchange."""
    for _ in range(2):
        tasks = [asyncio.create_task(node.run(Mock(leader=None))) for node in pair.nodes]
        await asyncio.sleep(0)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


def test_peers_are_heard_of_and_equal_states_are_no_news() -> None:
    pair = Pair()
    for node in (0, 1):
        pair.apply(node, EntryKind.NOOP, b"", 2 * HASH_EVERY_ENTRIES + node)
    asyncio.run(exchange(pair))
    (news,) = pair.nodes[0].news()
    assert (news.node, news.step, news.applied_index, news.lessons) == (1, 77, 2 * HASH_EVERY_ENTRIES + 1, 5)
    assert pair.told == []


def test_the_size_of_a_growing_memory_reaches_the_peers_once_in_several_rounds(monkeypatch):
    pair = Pair()
    lessons = count()
    pair.nodes[1]._trader.memory_digest = lambda: (next(lessons), b"m" * 16)
    published = []
    clock = SimpleNamespace(monotonic=lambda: 100.0 + len(published), time_ns=time.time_ns)
    monkeypatch.setattr("core.node.gossip.time", clock)

    async def next_round(seconds):
        pair.nodes[0]._gossip.tick(clock.monotonic())  # It handles only a few messages per round.
        published.append(pair.nodes[0].news()[0].lessons)
        if len(published) > SUMMARY_ROUNDS:
            raise asyncio.CancelledError

    monkeypatch.setattr("core.node.gossip.QUIET.sleep", next_round)
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(pair.nodes[1].run(Mock(leader=None)))
    assert published == [0] * SUMMARY_ROUNDS + [1]


def test_a_peer_of_an_earlier_release_is_known_by_its_version_and_is_not_called_diverged() -> None:
    pair = Pair()
    pair.apply(0, EntryKind.NOOP, b"", HASH_EVERY_ENTRIES)
    assert pair.nodes[0].rules_known() == {0: NEWEST_RULES}
    value = msgpack.packb((1, 2, [(HASH_EVERY_ENTRIES, b"h" * 16)], (0, 7)))
    signature = KEYS[1].sign(gossip_bytes(1, Topic.LIVENESS, 1, value)).signature
    pair.nodes[0].deliver(1, GossipDelta((GossipEntry(1, Topic.LIVENESS, 1, value, signature),), ()))
    pair.nodes[0]._compare()
    assert pair.nodes[0].rules_known() == {0: NEWEST_RULES, 1: 7}
    assert pair.told == []


def test_another_state_behind_the_same_entry_is_told_once_by_both() -> None:
    pair = Pair()
    pair.apply(0, EntryKind.NOOP, b"", HASH_EVERY_ENTRIES)
    pair.apply(1, EntryKind.NOOP, b"other", HASH_EVERY_ENTRIES)
    for _ in range(2):
        for node in pair.nodes:
            node._gossip._due = 0.0
        asyncio.run(exchange(pair))
        for node in pair.nodes:
            node._compare()
    text = f"has diverged: it holds another state than this node after entry {HASH_EVERY_ENTRIES}"
    assert sorted(pair.told) == [(0, f"node 1 {text}"), (1, f"node 0 {text}")]
    assert pair.nodes[0].disagreements == {1: HASH_EVERY_ENTRIES}


def test_nonsense_that_a_peer_signed_is_left_out() -> None:
    pair = Pair()
    pair.apply(0, EntryKind.NOOP, b"", HASH_EVERY_ENTRIES)
    for version, value in enumerate(
        (b"", b"\xc1", msgpack.packb(7), msgpack.packb(("x", 1, [(64, 2**40)], 0)), msgpack.packb((1, 2, [[1]], 0))), 1
    ):
        signature = KEYS[1].sign(gossip_bytes(1, Topic.LIVENESS, version, value)).signature
        entry = GossipEntry(1, Topic.LIVENESS, version, value, signature)
        pair.nodes[0].deliver(1, GossipDelta((entry,), ()))
        pair.nodes[0]._compare()
        assert pair.nodes[0].news() == ()
    assert pair.told == []


def test_a_hash_of_an_index_that_is_no_number_stops_no_gossip() -> None:
    pair = Pair()
    value = msgpack.packb((1, 2, [({}, b"h" * 16)], (0, NEWEST_RULES)))
    signature = KEYS[1].sign(gossip_bytes(1, Topic.LIVENESS, 1, value)).signature
    pair.nodes[0].deliver(1, GossipDelta((GossipEntry(1, Topic.LIVENESS, 1, value, signature),), ()))
    pair.nodes[0]._compare()
    assert [news.applied_index for news in pair.nodes[0].news()] == [2]


@pytest.mark.parametrize(("step_ms", "silent_s", "alive"), [(1_000, 3, set()), (60_000, 3, {1}), (60_000, 6, set())])
def test_a_resting_peer_counts_as_alive_between_its_exchanges(
    monkeypatch: pytest.MonkeyPatch, step_ms: int, silent_s: int, alive: set[int]
) -> None:
    clock = SimpleNamespace(monotonic=lambda: 100.0, time_ns=time.time_ns)
    monkeypatch.setattr("core.node.gossip.time", clock)
    pair = Pair()
    pair.nodes[1].publish_gateway_link(True)
    asyncio.run(exchange(pair))
    quiet = QuietPeriod()
    quiet.follow(step_ms, lambda: 0.0)
    monkeypatch.setattr("core.node.gossip.QUIET", quiet)
    clock.monotonic = lambda: 100.0 + silent_s
    assert pair.nodes[0].peers_with_gateway_link() == alive
