"""What each toggle changes on every link."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from itertools import permutations, product
from pathlib import Path

import pytest

from core.model.messages import OrderKind, unpack
from core.model.records import CycleRecord
from core.model.toggles import OPTIMISED, Consensus, DtwKernel, Serialization, Toggles
from core.node.opinions import OpinionKind, unwrapped
from core.observe.client.client import SwarmClient
from core.session.store import GATEWAY_ID, OPERATOR_ID
from net.messages import AppendEntries, Application, Channel, Message, Vote
from net.transport.endpoint import Endpoint
from net.transport.link import CONTROL_STREAM, ROUND_STREAMS, Link, StreamKind
from net.wire.codec import decode
from net.wire.kinds import CodecKind
from net.wire.layouts import rows_as_maps
from tests.support.tiers import sized
from tests.support.virtual.swarm import virtual_swarm
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.timeout(240)]

NODES = range(4)
STANDBY = GATEWAY_ID + 1
PATIENCE_S = 60
Direction = tuple[int, int]
"""Sender and receiver."""


class Tap:
    """Records each message as it comes out of a QUIC stream or datagram."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.endpoints: dict[int, Endpoint] = {}
        self.last: dict[Direction, tuple[CodecKind, bool]] = {}
        """The codec of the latest message, and whether it avoided the control stream."""
        self.streams: dict[Direction, set[int]] = defaultdict(set)
        self.messages: list[Message] = []
        stream: int | None = None
        on_stream_data, on_datagram, deliver = Link._on_stream_data, Link._on_datagram, Endpoint.deliver

        def stream_data(link: Link, stream_id: int, data: bytes, end_stream: bool) -> None:
            nonlocal stream
            stream = stream_id
            on_stream_data(link, stream_id, data, end_stream)

        def datagram(link: Link, body: bytes) -> None:
            nonlocal stream
            stream = None
            on_datagram(link, body)

        def delivered(endpoint: Endpoint, peer: int, body: bytes) -> None:
            self.endpoints[endpoint.identity.id] = endpoint
            self.last[peer, endpoint.identity.id] = CodecKind(body[1]), stream != CONTROL_STREAM
            if stream is not None:
                self.streams[peer, endpoint.identity.id].add(stream)
            self.messages.append(decode(body))
            deliver(endpoint, peer, body)

        monkeypatch.setattr(Link, "_on_stream_data", stream_data)
        monkeypatch.setattr(Link, "_on_datagram", datagram)
        monkeypatch.setattr(Endpoint, "deliver", delivered)

    @property
    def clients(self) -> list[int]:
        """The monitor and the recorder."""
        return [each for each in self.endpoints if each >= OPERATOR_ID]

    def dials(self) -> list[Direction]:
        """Return every link of the swarm, the dialler first."""
        between_nodes = [(one, other) for one, other in permutations(NODES, 2) if one < other]
        gateways = (GATEWAY_ID, STANDBY)
        return [*between_nodes, *product(NODES, gateways), *product(self.clients, (*NODES, *gateways))]

    def applications(self, channel: Channel, kind: int) -> list[Application]:
        return [m for m in self.messages if isinstance(m, Application) and (m.channel, m.kind) == (channel, kind)]

    async def expect(self, directions: list[Direction], toggles: Toggles) -> None:
        """Wait until the latest message in each direction was sent as `s` and `x` say."""
        wanted = CodecKind[toggles.serialization.name], toggles.stream_multiplexing
        for each in directions:
            await until(lambda each=each: self.last.get(each) == wanted, PATIENCE_S, f"{wanted} from and to {each}")

    def all_use(self, toggles: Toggles) -> bool:
        """Return whether every process has learnt of the toggles. The recorder does so only from the leader's push."""
        wanted = CodecKind[toggles.serialization.name], toggles.stream_multiplexing, toggles.zero_rtt
        settings = [endpoint.settings for endpoint in self.endpoints.values()]
        return all((each.codec, each.multiplexing, each.zero_rtt) == wanted for each in settings)

    async def reconnect(self, dialler: int, acceptor: int) -> tuple[bool, bool]:
        """Drop a link, and return whether each end reports that the next one was resumed with 0-RTT."""
        ends = self.endpoints[dialler]._peers[acceptor], self.endpoints[acceptor]._peers[dialler]
        await until(lambda: self.endpoints[dialler]._tickets.holds(acceptor), PATIENCE_S, "a session ticket")
        old = [end.link for end in ends]
        self.endpoints[dialler].reconnect(acceptor)
        await until(lambda: all(end.link not in (None, *old) for end in ends), PATIENCE_S, "a new connection")
        return ends[0].link.resumed, ends[1].link.resumed


@asynccontextmanager
async def monitored_swarm(folder: Path, toggles: str) -> AsyncIterator[SwarmClient]:
    async with virtual_swarm(folder, gateways=2, toggles=toggles, **sized({"pace": "4/s"}, full={})) as swarm:
        yield swarm.client


async def switch(monitor: SwarmClient, toggles: Toggles) -> None:
    await monitor.set_toggles(toggles)
    await until(lambda: monitor.cycles[-1].toggles == toggles, PATIENCE_S, f"a cycle with {toggles.label()}")


@pytest.fixture
def tap(monkeypatch: pytest.MonkeyPatch) -> Tap:
    return Tap(monkeypatch)


@pytest.mark.quic
def test_every_link_follows_s_x_and_z(tmp_path: Path, tap: Tap) -> None:
    # Each of the three differs from the other two in some setting, so none can stand in for another.
    settings = (
        replace(OPTIMISED, zero_rtt=False),
        replace(OPTIMISED, serialization=Serialization.MSGPACK_COLUMNS, stream_multiplexing=False),
        replace(OPTIMISED, serialization=Serialization.MSGPACK, zero_rtt=False),
    )

    async def scenario() -> None:
        async with monitored_swarm(tmp_path, "optimised,-s,-x") as monitor:
            await until(lambda: len(tap.clients) == 2, PATIENCE_S, "the monitor and the recorder")
            for toggles in settings:
                await switch(monitor, toggles)
                # Links that are never idle switch without a reconnect.
                pushes = list(product((*NODES, GATEWAY_ID, STANDBY), tap.clients))
                await tap.expect([*permutations(NODES, 2), *pushes], toggles)
                # A client sends a standby only one message per connection, so it must switch before it reconnects.
                await until(partial(tap.all_use, toggles), PATIENCE_S, "every process switches")
                tap.last.clear()
                resumed = await asyncio.gather(*(tap.reconnect(*each) for each in tap.dials()))
                assert dict(zip(tap.dials(), resumed, strict=True)) == dict.fromkeys(
                    tap.dials(), (toggles.zero_rtt, toggles.zero_rtt)
                )
                # A standby has nothing to send to a node.
                back = [(to, by) for by, to in tap.dials() if not (to == STANDBY and by in NODES)]
                await tap.expect([*tap.dials(), *back], toggles)
            assert max(map(len, tap.streams.values())) <= 1 + len(StreamKind) + ROUND_STREAMS

    asyncio.run(scenario())


def traits(tap: Tap) -> dict[str, object]:
    """Return what the recorded messages show of the toggles that change the cycle."""
    executes = [unpack(each.body) for each in tap.applications(Channel.ORDER, OrderKind.EXECUTE)]
    requests = [unwrapped(each)[1] for each in tap.applications(Channel.OPINION, OpinionKind.REQUEST_AFTER)]
    requests += tap.applications(Channel.OPINION, OpinionKind.REQUEST)
    return {
        "proposals per request": max(len(rows_as_maps(each.layout, each.records)) for each in requests),
        "consensus": {type(each) for each in tap.messages} & {Vote, AppendEntries},
        "opinions go to the gateway": any("opinions" in each for each in executes),
        "reports come unasked": any("since" in each for each in executes),
        "orders in flight": {each["in_flight"] for each in executes},
        "several orders per message": any(len(each["ids"]) > 1 for each in executes),
    }


@pytest.mark.full
def test_the_other_toggles_change_which_messages_are_sent(tmp_path: Path, tap: Tap) -> None:
    raft = replace(OPTIMISED, consensus=Consensus.RAFT)
    all_on = {
        "proposals per request": 20,
        "consensus": {AppendEntries},
        "opinions go to the gateway": True,
        "reports come unasked": True,
        "orders in flight": {8},
        "several orders per message": True,
    }
    one_by_one = {"orders in flight": {1}, "several orders per message": False}
    changes = (
        ({"dtw_kernel": DtwKernel.TOPK}, {}),
        ({"optimistic_execution": False}, {"opinions go to the gateway": False}),
        ({"parallel_orders": False}, {"orders in flight": {1}}),
        ({"parallel_orders": False, "async_confirmation": False}, one_by_one | {"reports come unasked": False}),
        ({"batching": False}, {"proposals per request": 1, "several orders per message": False}),
        ({"consensus": Consensus.BFT}, {"consensus": {Vote}}),
    )

    async def scenario() -> None:
        async with monitored_swarm(tmp_path, "optimised,m=raft") as monitor:
            await until(lambda: tap.applications(Channel.ORDER, OrderKind.PREPARE), PATIENCE_S, "prepared first orders")
            for changed, effect in changes:
                await switch(monitor, replace(raft, **changed))
                tap.messages.clear()
                first = monitor.cycles[-1].cycle

                def has_traded(first: int = first) -> bool:
                    return sum(each.cycle > first and each.orders_sent > 1 for each in monitor.cycles) >= 4

                await until(has_traded, PATIENCE_S, "cycles with several orders")
                assert traits(tap) == all_on | effect, changed
                # Any cycle of two rounds prepares its orders, and a single round on a recording does not.
                prepares = bool(tap.applications(Channel.ORDER, OrderKind.PREPARE))
                assert not prepares or "optimistic_execution" not in changed

    asyncio.run(scenario())


def test_every_cycle_runs_under_the_toggles_that_its_record_names(tmp_path: Path) -> None:
    """A toggle that took effect one cycle late would spoil each block of an experiment."""

    async def scenario() -> list[CycleRecord]:
        async with virtual_swarm(tmp_path, toggles="b,p,m=raft", pace="4/s") as swarm:
            for batching in (False, True):
                await switch(swarm.client, replace(swarm.client.cycles[-1].toggles, batching=batching))
            return list(swarm.client.cycles)

    cycles = asyncio.run(scenario())
    shares_rounds = [cycle.rounds < cycle.decisions_committed for cycle in cycles]
    assert shares_rounds == [cycle.toggles.batching for cycle in cycles]
