"""Late acknowledgements between two endpoints in virtual time."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from unittest.mock import patch

import pytest

from net.identity import Identity, Roster, RosterEntry
from net.messages import Message, TimeoutNow
from net.transport import framing
from net.transport.fast_path import PLAIN_LIBRARIES
from net.transport.settings import TransportSettings
from net.transport.udp import LinkModel, parse_links
from tests.support.simulation.virtual_network import VirtualNetwork, run_virtually

MESSAGE = TimeoutNow(1, 1, 0)
MESSAGES = 40
PROMPT_RECOVERY_S = 0.09


class Pair:
    def __init__(self, host: str, settings: TransportSettings) -> None:
        network = VirtualNetwork()
        identities = [Identity.generate(number) for number in range(2)]
        roster = Roster(
            RosterEntry(each.id, f"node-{each.id}", "node", each.public_key, (host, 7_000 + each.id))
            for each in identities
        )
        self._arrived = asyncio.Event()
        self.sender = network.endpoint(identities[0], roster, settings, self._on_message, seed=0)
        self.receiver = network.endpoint(identities[1], roster, settings, self._on_message, seed=1)

    def _on_message(self, peer: int, message: Message) -> None:
        self._arrived.set()

    async def count_responses(self) -> int:
        """Send `MESSAGES` messages 30 ms apart, and return the number of datagrams that come back."""
        before = self.receiver.datagrams_sent
        for _ in range(MESSAGES):
            assert self.sender.send(1, MESSAGE)
            await asyncio.sleep(0.03)
        return self.receiver.datagrams_sent - before

    async def count_pings(self, seconds: float) -> int:
        """Keep both directions busy, and return the number of pings that both ends send."""
        with patch.object(framing, "clock_frame", wraps=framing.clock_frame) as frames:
            for _ in range(round(seconds / 0.02)):
                assert self.sender.send(1, MESSAGE)
                assert self.receiver.send(0, MESSAGE)
                await asyncio.sleep(0.02)
        return sum(call.args[0] is framing.LinkFrame.PING for call in frames.call_args_list)

    async def recovery_s(self) -> float:
        """Lose the packet of one message, and return the time until the message arrives."""
        self._arrived.clear()
        start_s = self.sender.clock()
        with patch.object(self.sender._udp, "send") as lost:
            self.sender.send(1, MESSAGE)
            self.sender.flush()
        lost.assert_called_once()
        await asyncio.wait_for(self._arrived.wait(), 5.0)
        return self.sender.clock() - start_s


@asynccontextmanager
async def linked(host: str = "127.0.0.1", links: str = "") -> AsyncIterator[Pair]:
    pair = Pair(host, TransportSettings(links=parse_links(links)))
    await pair.sender.start()
    await asyncio.sleep(0.013)  # The sweeps of two processes do not coincide.
    await pair.receiver.start()
    pair.sender.dial(1)
    await asyncio.sleep(3.0)
    yield pair
    assert pair.sender.links()[0].reconnects == 0
    await pair.sender.close()
    await pair.receiver.close()


async def responses(host: str = "127.0.0.1", links: str = "") -> int:
    async with linked(host, links) as pair:
        return await pair.count_responses()


def test_on_loopback_acknowledgements_wait_for_heartbeats() -> None:
    assert run_virtually(responses()) < MESSAGES / 2


def test_between_hosts_and_on_emulated_links_acknowledgements_are_prompt() -> None:
    assert run_virtually(responses(host="192.0.2.1")) >= MESSAGES
    assert run_virtually(responses(links="delay=4ms")) >= MESSAGES


def test_without_the_fast_path_acknowledgements_are_prompt(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(PLAIN_LIBRARIES, "aioquic")
    assert run_virtually(responses()) >= MESSAGES


def test_a_heartbeat_reveals_the_first_loss_which_ends_the_permission() -> None:
    async def run() -> None:
        async with linked() as pair:
            await pair.count_responses()
            assert await pair.recovery_s() < 0.2
            await asyncio.sleep(0.1)
            assert await pair.recovery_s() < PROMPT_RECOVERY_S
            assert await pair.count_responses() >= MESSAGES

    run_virtually(run())


def test_an_injected_condition_ends_the_permission_while_it_lasts() -> None:
    async def run() -> None:
        async with linked() as pair:
            await pair.count_responses()
            pair.sender.inject(LinkModel(loss=1e-9))
            assert await pair.recovery_s() < PROMPT_RECOVERY_S
        async with linked() as pair:
            pair.sender.inject(LinkModel(delay_s=0.001))
            assert await pair.count_responses() >= MESSAGES
            pair.sender.inject(LinkModel())
            assert await pair.count_responses() < MESSAGES / 2

    run_virtually(run())


def test_a_leaving_process_does_not_wait_for_a_held_acknowledgement() -> None:
    async def run() -> None:
        async with linked() as pair:
            start_s = pair.sender.clock()
            pair.sender.send(1, MESSAGE)
            assert await pair.sender.delivered(60.0)
            assert pair.sender.clock() - start_s < 0.03

    run_virtually(run())


def test_a_busy_loopback_link_seldom_measures_its_round_trip_but_follows_an_injected_delay() -> None:
    async def run() -> None:
        async with linked() as pair:
            assert 2 <= await pair.count_pings(seconds=4.0) <= 4
            pair.sender.inject(LinkModel(delay_s=0.02))
            await pair.count_pings(seconds=0.7)
            assert pair.sender.links()[0].round_trip_ms >= 19
            pair.sender.inject(LinkModel())
            await pair.count_pings(seconds=0.7)
            assert pair.sender.links()[0].round_trip_ms < 5

    run_virtually(run())
