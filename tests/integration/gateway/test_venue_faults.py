"""SIGKILL of either process at any moment, the link cut after any byte: no order twice, none lost, money exact."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from core.exchanges.connectors.connector import EncodedOrder
from core.model.records import OrderState as S
from tests.support.gateway.sending import send
from tests.support.tiers import sized
from tests.support.venue.cuts import CuttingProxy, ask, entries_through_cuts
from tests.support.venue.session import (
    SOON_OVER,
    Process,
    Trader,
    authority,
    check_agreement,
    entry,
    kill_started,
    last_index,
    running_gateway,
    running_venue,
)


@pytest.fixture(autouse=True)
def _no_process_is_left() -> Iterator[None]:
    yield
    kill_started()


async def trade_through_cuts(directory: Path, cuts: list[tuple[bool, int]]) -> int:
    async with running_venue(directory) as (_, venue_port):
        proxy = CuttingProxy(venue_port)
        port = await proxy.start()
        # A long receive window: the longest time in which a cut order may still arrive.
        async with running_gateway(directory, port, recv_window_ms=100) as trader:
            entries = await entries_through_cuts(trader, proxy, cuts)
        await proxy.stop()
    return entries


def run_cuts(directory: Path, cuts: list[tuple[bool, int]]) -> None:
    async def bounded() -> int:
        async with asyncio.timeout(600):
            return await trade_through_cuts(directory, cuts)

    entries = asyncio.run(bounded())
    taken, never_reached = check_agreement(directory)
    assert taken + never_reached <= 8 * entries
    assert taken > 0


ENTRY_BYTES = {True: 2_900, False: 7_000}
"""The cuts are spread over this many of one entry, in each direction."""


@pytest.mark.slow
def test_a_link_cut_anywhere_loses_and_doubles_nothing(tmp_path: Path) -> None:
    run_cuts(tmp_path, [(True, n) for n in (1, 300, 700, 1_500, 2_800)] + [(False, n) for n in (1, 600, 2_500, 6_000)])


@pytest.mark.prove
@pytest.mark.timeout(900)
@pytest.mark.parametrize("to_venue", [True, False])
def test_a_link_cut_at_every_seventeenth_byte(tmp_path: Path, to_venue: bool) -> None:
    run_cuts(tmp_path, [(to_venue, n) for n in range(1, ENTRY_BYTES[to_venue], 17)])


def lives(directory: Path, times: int, seed: int) -> Iterator[float]:
    """Seconds until each kill: so many, and on a machine that trades little meanwhile more and longer ones."""
    source = random.Random(seed)
    for _ in range(times):
        yield source.uniform(0.0, 0.08)
    while last_index(directory) <= 2 * times:
        yield source.uniform(0.1, 1.0)


def kill_gateway_often(directory: Path, times: int, seed: int) -> None:
    venue = Process("venue", directory, 0)
    port = venue.ready()
    for life_s in lives(directory, times, seed):
        gateway = Process("gateway", directory, port)
        gateway.ready()
        time.sleep(life_s)
        gateway.kill()
    asyncio.run(reconcile(directory, port))
    assert venue.terminate() == 0
    taken, _ = check_agreement(directory)
    assert taken > 8 * times


async def reconcile(directory: Path, port: int) -> None:
    async with asyncio.timeout(30):
        async with running_gateway(directory, port, **SOON_OVER) as trader:
            await trader.settled()


def kill_venue_often(directory: Path, times: int, seed: int) -> None:
    async def work() -> None:
        venue = Process("venue", directory, 0)
        port = venue.ready()
        index = 1
        async with running_gateway(directory, port, **SOON_OVER) as trader:
            for life_s in lives(directory, times, seed):
                restarted = asyncio.Event()
                trading = asyncio.create_task(trade_until(restarted, trader, index))
                await asyncio.sleep(life_s)
                venue.kill()
                venue = Process("venue", directory, port)
                await asyncio.to_thread(venue.ready)
                restarted.set()
                await trading
                await trader.settled()
                index = last_index(directory)
            await trader.settled()
        assert venue.terminate() == 0

    asyncio.run(work())
    taken, _ = check_agreement(directory)
    assert taken > 8 * times


async def trade_until(end: asyncio.Event, trader: Trader, index: int) -> None:
    while not end.is_set():
        await ask(trader, index)
        index += 1


@pytest.mark.slow
def test_a_gateway_killed_at_random_moments(tmp_path: Path) -> None:
    kill_gateway_often(tmp_path, times=sized(2, full=4), seed=1)


@pytest.mark.slow
def test_a_venue_killed_at_random_moments(tmp_path: Path) -> None:
    kill_venue_often(tmp_path, times=sized(1, full=4), seed=2)


@pytest.mark.prove
@pytest.mark.timeout(900)
def test_a_gateway_killed_a_hundred_times(tmp_path: Path) -> None:
    kill_gateway_often(tmp_path, times=100, seed=3)


@pytest.mark.prove
@pytest.mark.timeout(900)
def test_a_venue_killed_a_hundred_times(tmp_path: Path) -> None:
    kill_venue_often(tmp_path, times=100, seed=4)


class Died(BaseException):
    """The process ends here. No code of ours may catch it."""


@pytest.mark.slow
@pytest.mark.parametrize("sent_before", [0, 1, 4])
def test_a_gateway_that_dies_between_journal_and_wire(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, sent_before: int
) -> None:
    """Journalled as submitted, and only some of it sent: the rest must expire, not be sent by whoever comes next."""

    async def work() -> None:
        async with running_venue(tmp_path) as (_, port):
            trader = Trader(tmp_path, port)
            await trader.gateway.start()
            sent = 0
            place = trader.connector.place

            def dying(order: EncodedOrder, answered: object) -> None:
                nonlocal sent
                if sent == sent_before:
                    raise Died
                sent += 1
                place(order, answered)  # type: ignore[arg-type]

            monkeypatch.setattr(trader.connector, "place", dying)
            orders = entry(1)[:5]  # one an instrument, so that all may be in flight
            soon_ms = trader.settings.now_ms() + 1_000  # An unsent order stays in doubt until its deadline.
            orders[sent_before:] = [replace(each, deadline_ms=soon_ms) for each in orders[sent_before:]]
            with pytest.raises(Died):
                send(trader.gateway, orders, authority(), in_flight=8)
            abandon(trader)
            async with running_gateway(tmp_path, port, **SOON_OVER) as following:
                await following.settled()
                outcomes = await send(following.gateway, orders, authority(), in_flight=8).answered()
                assert all(o.duplicate for o in outcomes)
                assert [o.state for o in outcomes].count(S.EXPIRED) == 5 - sent_before

    asyncio.run(work())
    assert check_agreement(tmp_path) == (sent_before, 5 - sent_before)


def abandon(trader: Trader) -> None:
    """Leave the gateway as a SIGKILL does: nothing is written any more, the socket closes."""
    gateway = trader.gateway
    assert gateway._link._task is not None
    gateway._link._task.cancel()
    wire = trader.connector._client.wire
    trader.connector._handler = None
    wire._pending.clear()
    wire._connection.abort("killed")
    gateway._journal.close()


def test_a_gateway_that_dies_before_its_journal_is_written_has_sent_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def work() -> None:
        async with running_venue(tmp_path) as (_, port):
            trader = Trader(tmp_path, port)
            await trader.gateway.start()

            def dying(*_: object, **__: object) -> None:
                raise Died

            monkeypatch.setattr(trader.gateway._journal, "write", dying)
            with pytest.raises(Died):
                send(trader.gateway, entry(1), authority(), in_flight=8)
            abandon(trader)
            async with running_gateway(tmp_path, port) as following:
                outcomes = await send(following.gateway, entry(1), authority(), in_flight=8).answered()
                assert not any(o.duplicate for o in outcomes)

    asyncio.run(work())
    assert check_agreement(tmp_path) == (7, 0)


@pytest.mark.slow
def test_a_venue_that_drops_refuses_and_cuts_by_setting(tmp_path: Path) -> None:
    faults = {"drop_rate": 0.03, "disconnect_rate": 0.03, "reject_rate": 0.1, "seed": 7}
    patience = {"answer_timeout_ms": 60, "recv_window_ms": 60, "heartbeat_ms": 500}

    async def work() -> None:
        async with running_venue(tmp_path, **faults) as (venue, port):
            async with running_gateway(tmp_path, port, **patience) as trader:
                for index in range(1, 26):
                    await ask(trader, index)
                captions = venue.api.public("exchangeInfo", {}, now_ms=0)["captions"]
                venue.faults.injection = replace(venue.faults.injection, drop_rate=0.0, disconnect_rate=0.0)
                await trader.settled()
            assert "venue drops 3.0% (injected)" in captions
            assert "venue cuts 3.0% (injected)" in captions
            assert venue.faults._faults > 10
            assert S.REJECTED in {report.state for report in trader.reports}
            assert S.UNKNOWN in {report.state for report in trader.reports}

    asyncio.run(work())
    check_agreement(tmp_path)
