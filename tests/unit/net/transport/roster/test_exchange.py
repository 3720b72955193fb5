"""How changes of the roster spread between processes that have no link."""

from __future__ import annotations

import asyncio
from collections import deque
from dataclasses import replace
from unittest.mock import Mock

import pytest

from net.transport.endpoint import REVOKED
from net.transport.roster.chain import CHANGE_BYTES_MAX, RosterChain, encode_change
from net.transport.roster.exchange import DATAGRAM_BYTES, RosterExchange
from net.transport.roster.follower import RosterFollower, member_addresses
from net.transport.settings import PeerEventKind, TransportSettings
from tests.support.net.endpoints import Member, started
from tests.support.net.rosters import Signatories
from tests.support.waiting import until


class Network:
    """Exchanges by their index, and the datagrams between them."""

    def __init__(self, *chains: RosterChain) -> None:
        self.waiting: deque[tuple[int, bytes, int]] = deque()
        self.members = [
            RosterExchange(chain, lambda data, to, at=at: self.waiting.append((at, data, to[1])), lambda change: None)
            for at, chain in enumerate(chains)
        ]

    def tell(self, sender: int, receiver: int) -> int:
        """Deliver until all is quiet, and return the number of datagrams."""
        self.members[sender].tell(("", receiver))
        for count in range(100):
            if not self.waiting:
                return count
            sender, data, receiver = self.waiting.popleft()
            assert len(data) == DATAGRAM_BYTES
            self.members[receiver].receive(data, ("", sender))
        raise AssertionError("the exchange never ends")


@pytest.mark.parametrize("first_to_speak", [0, 1])
def test_a_process_catches_up_although_everybody_it_knew_was_replaced(first_to_speak: int) -> None:
    swarm = Signatories()
    swarm.change([swarm.entry(202)], [200])
    swarm.change(revoked=[201])
    for node in range(4):
        swarm.change([swarm.entry(node + 4)], [node])
    behind = RosterChain(swarm.first)
    Network(behind, swarm.chain).tell(first_to_speak, 1 - first_to_speak)
    assert behind.roster == swarm.chain.roster


def test_a_change_spreads_only_once_two_nodes_have_applied_it() -> None:
    swarm = Signatories()
    chains = [RosterChain(swarm.first) for _ in range(3)]
    network, change = Network(*chains), swarm.chain.sign([], [3], 1, swarm.keys[200])
    network.members[0].decided(change, swarm.keys[0])
    network.tell(0, 1)
    network.tell(0, 2)
    assert [chain.revision for chain in chains] == [0, 0, 0]
    network.members[1].decided(change, swarm.keys[1])
    network.tell(1, 0)
    network.tell(2, 1)
    assert [chain.revision for chain in chains] == [1, 1, 1]


def test_another_swarm_gets_no_response_and_a_fork_starts_no_endless_exchange() -> None:
    swarm, other = Signatories(), Signatories()
    fork = RosterChain(swarm.first)
    assert fork.extend(swarm.witnessed(fork.sign([], [100], 1, swarm.keys[200]), [0, 1]))
    swarm.change(revoked=[3])
    swarm.change(revoked=[200])
    network = Network(swarm.chain, other.chain, fork)
    assert (network.tell(1, 0), network.tell(2, 0), fork.revision) == (1, 2, 1)


def test_the_largest_change_fits_one_datagram() -> None:
    swarm = Signatories()
    swarm.change([swarm.entry(node) for node in range(4, 11)])
    behind = RosterChain(swarm.first)
    assert behind.extend(swarm.chain.changes[0])
    entry = replace(swarm.entry(199), address=("h" * 253, 65_535))
    change = swarm.chain.sign([entry], [100], 3, swarm.keys[200])
    assert len(encode_change(change)) <= CHANGE_BYTES_MAX
    assert swarm.chain.extend(swarm.witnessed(change, range(11)))
    Network(behind, swarm.chain).tell(0, 1)
    assert behind.revision == 2


@pytest.mark.slow
def test_an_endpoint_admits_a_member_that_brings_its_admission_and_cuts_off_a_revoked_one() -> None:
    async def work() -> None:
        swarm = Signatories()
        gateway = Member(swarm.keys[100], swarm.first, TransportSettings())
        RosterFollower(RosterChain(swarm.first), gateway.endpoint, lambda change: None)
        async with started(gateway):
            swarm.change([swarm.entry(4), replace(swarm.first.get(100), address=gateway.address)])
            node = Member(swarm.keys[4], swarm.chain.roster, TransportSettings())
            async with started(node):
                follower = RosterFollower(swarm.chain, node.endpoint, lambda change: None)
                telling = asyncio.create_task(follower.run(asks_first=True))
                node.endpoint.dial(100)
                await until(lambda: node.endpoint.connected(100), what="the new node's link")
                swarm.change(revoked=[4])
                await until(lambda: node.reasons(PeerEventKind.REFUSED), what="the refusal of the revoked key")
                telling.cancel()
        assert gateway.reasons(PeerEventKind.DISCONNECTED) == [REVOKED]

    asyncio.run(work())


def test_a_follower_announces_once_to_each_address_in_a_fixed_order() -> None:
    async def announce() -> None:
        chain = Signatories().chain
        listed = await member_addresses(chain.roster)
        monitors = [("127.0.0.1", port) for port in range(50_000, 50_010)]
        endpoint = Mock(linked_addresses=lambda: monitors + listed[:1])
        following = asyncio.create_task(RosterFollower(chain, endpoint, lambda change: None).run(asks_first=True))
        await until(lambda: endpoint.send_datagram.called)
        following.cancel()
        assert [call.args[1] for call in endpoint.send_datagram.call_args_list] == monitors + listed

    asyncio.run(announce())
