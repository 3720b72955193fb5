"""The gateway's link to its venue: whatever goes wrong there is shown, and the link is opened again."""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Awaitable, Callable
from pathlib import Path
from unittest import mock

import pytest

from core.exchanges.connectors.connector import NoAnswer, VenueTrade, VenueUpdate
from core.model.records import OrderState as S
from core.model.records import VenueState
from tests.support.gateway.fake_connector import FakeTrader, authority, request, run_gateway
from tests.support.gateway.sending import send
from tests.support.waiting import until


def run(directory: Path, work: Callable[[FakeTrader], Awaitable[None]]) -> None:
    run_gateway(lambda: FakeTrader(directory), work, start=False)


@pytest.mark.parametrize("error", [KeyError("symbol"), ValueError("no number"), sqlite3.OperationalError("disk full")])
def test_an_error_that_nobody_expects_ends_no_link_for_good(tmp_path: Path, error: Exception) -> None:
    async def work(trader: FakeTrader) -> None:
        trader.connector.fail_connect = [error]
        await trader.gateway.start()
        assert [state for state, _ in trader.states] == [
            VenueState.DOWN,
            VenueState.RECONCILING,
            VenueState.CONNECTED,
        ]
        assert trader.states[0][1] == repr(error)
        assert [repr(error) in text for text in trader.errors] == [True]

    run(tmp_path, work)


def test_an_usual_error_is_a_state_and_no_alarm(tmp_path: Path) -> None:
    async def work(trader: FakeTrader) -> None:
        trader.connector.fail_connect = [ConnectionRefusedError("refused")]
        await trader.gateway.start()
        assert trader.states[0] == (VenueState.DOWN, "refused")
        assert not trader.errors

    run(tmp_path, work)


def test_an_order_that_cannot_be_asked_after_frees_its_place(tmp_path: Path) -> None:
    async def work(trader: FakeTrader) -> None:
        gateway, connector = trader.gateway, trader.connector
        await gateway.start()
        sending = send(gateway, [request("tt-a")], authority(), in_flight=1)
        connector.fail_query = [ValueError("no number")]
        connector.at_venue["tt-a"] = VenueUpdate("tt-a", 7, 0, S.EXPIRED, 0, (), "", 1)
        connector.answers["tt-a"](NoAnswer("no answer in time"))
        (outcome,) = await sending.answered()
        assert outcome.state is S.EXPIRED
        assert connector.connects == 2
        assert "ValueError" in trader.errors[0]
        await gateway.connected()
        send(gateway, [request("tt-b")], authority(), in_flight=1)
        assert [each.client_order_id for each in connector.placed] == ["tt-a", "tt-b"]

    run(tmp_path, work)


def test_a_halt_cancels_what_rests_though_the_journal_cannot_be_written(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*args: object, **kwargs: object) -> None:
        raise sqlite3.OperationalError("disk full")

    async def work(trader: FakeTrader) -> None:
        gateway, connector = trader.gateway, trader.connector
        await gateway.start()
        send(gateway, [request("tt-a")], authority())
        connector.answers["tt-a"](VenueUpdate("tt-a", 7, 0, S.ACCEPTED, 0, (), "", 1))
        with monkeypatch.context() as patched:
            patched.setattr(gateway._journal, "write", fail)
            with pytest.raises(sqlite3.OperationalError):
                gateway.halt("kill switch")
            assert [each.client_order_id for each in connector.cancelled] == ["tt-a"]

    run(tmp_path, work)


def test_a_trade_told_of_two_orders_is_shown_and_counted_once(tmp_path: Path) -> None:
    async def work(trader: FakeTrader) -> None:
        gateway, connector = trader.gateway, trader.connector
        await gateway.start()
        send(gateway, [request("tt-a"), request("tt-b")], authority(), in_flight=8)
        fills = (VenueTrade(5, 10, 100, 1, 1),)
        connector.answers["tt-a"](VenueUpdate("tt-a", 7, 0, S.FILLED, 10, fills, "", 1))
        connector.answers["tt-b"](VenueUpdate("tt-b", 8, 0, S.FILLED, 10, fills, "", 1))
        send(gateway, [request("tt-c", 1)], authority())  # commits what was staged
        assert gateway.order("tt-a").state is S.FILLED  # type: ignore[union-attr]
        assert gateway.order("tt-b").state is S.EXPIRED  # type: ignore[union-attr]
        assert [(each.kind, each.journal) for each in trader.differences] == [("repeated trade", "a fill of tt-a")]
        assert gateway.state is VenueState.CONNECTED

    run(tmp_path, work)


def test_responses_share_a_commit_while_orders_wait_but_do_not_wait_for_those(tmp_path: Path) -> None:
    async def work(trader: FakeTrader) -> None:
        def expire(name: str) -> None:
            trader.connector.answers[name](VenueUpdate(name, 1, 0, S.EXPIRED, 0, (), "", 0))
            trader.gateway._link.drained()

        await trader.gateway.start()
        send(trader.gateway, [request(name) for name in "abcd"], authority())
        expire("a")
        expire("b")
        assert not trader.reports
        await until(lambda: len(trader.reports) >= 2)
        expire("c")
        assert [report.client_order_id for report in trader.reports] == ["a", "b", "c"]

    run(tmp_path, work)


@pytest.mark.parametrize("is_last_answered", [True, False])
def test_responses_wait_briefly_to_share_a_sync_with_the_last_queued_order(
    tmp_path: Path, is_last_answered: bool
) -> None:
    async def work(trader: FakeTrader) -> None:
        def expire(names: str) -> None:
            for name in names:
                trader.connector.answers[name](VenueUpdate(name, 1, 0, S.EXPIRED, 0, (), "", 0))
            trader.gateway._link.drained()

        await trader.gateway.start()
        orders = [request("a", 0), request("b", 1), request("c", 0)]
        send(trader.gateway, orders, authority(0, 0), in_flight=2)  # a new term would reconcile, which commits
        expire("ab")
        assert not trader.reports
        if is_last_answered:
            expire("c")
            assert [each.client_order_id for each in trader.reports] == ["a", "b", "c"]
        else:
            await until(lambda: bool(trader.reports))
            assert [each.client_order_id for each in trader.reports] == ["a", "b"]

    run(tmp_path, work)


@pytest.mark.parametrize(("name", "is_of_a_gateway"), [("tt-a", True), ("by-hand", False)])
def test_an_unknown_order_with_our_prefix_is_attributed_to_another_gateway(
    tmp_path: Path, name: str, is_of_a_gateway: bool
) -> None:
    async def work(trader: FakeTrader) -> None:
        await trader.gateway.start()
        trader.gateway._placement.updated(VenueUpdate(name, 7, 0, S.ACCEPTED, 0, (), "", 1))
        (difference,) = trader.differences
        assert ("another gateway" in difference.resolution) is is_of_a_gateway

    run(tmp_path, work)


def test_a_connection_that_closes_slowly_does_not_end_its_successor(tmp_path: Path) -> None:
    async def work(trader: FakeTrader) -> None:
        link = trader.gateway._link
        await trader.gateway.start()
        has_closed = asyncio.Event()
        with mock.patch.object(trader.connector, "close", has_closed.wait):
            giving_up = asyncio.create_task(link.give_up("a lookup failed"))
            await asyncio.sleep(0)
        link.lost("no link to the venue")
        await trader.gateway.connected()
        has_closed.set()
        await giving_up
        assert [reason for state, reason in trader.states if state is VenueState.DOWN] == ["no link to the venue"]

    run(tmp_path, work)
