"""What may be prepared and sent: certificates alone deny, fence and journal; a refusal leaves nothing behind."""

from __future__ import annotations

import sqlite3
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest

from core.model.orders import InvalidOrder, initialise
from core.model.records import OrderState as S
from core.orders.gateway.journal import OrderJournal
from core.orders.gateway.release import FencedError, GatewayFull
from tests.support.gateway.fake_connector import FakeConnector, FakeTrader, authority, request, run_gateway
from tests.support.gateway.sending import deny, journalled_orders, send

HONEST, FAULTY = 1, 2


def run(directory: Path, work: Callable[[FakeTrader], Awaitable[None]], prepared_max: int = 100) -> None:
    run_gateway(lambda: FakeTrader(directory, prepared_max), work)


def journalled(directory: Path) -> dict[str, S]:
    """What the journal holds once the gateway has stopped."""
    journal = OrderJournal(directory)
    found = {order.request.client_order_id: order.state for order in journalled_orders(journal)}
    journal.close()
    return found


class VenueWithDeadlines(FakeConnector):
    enforces_deadlines = True

    async def venue_time_ms(self) -> int:
        return 0


@pytest.mark.parametrize("case", ["usual", "stop", "denial", "new term", "other venue"])
def test_only_an_order_that_the_log_can_replace_precedes_its_sync(tmp_path: Path, case: str) -> None:
    connector = FakeConnector() if case == "other venue" else VenueWithDeadlines()
    usual = request("tt-b", 1)
    stop = replace(usual, client_order_id="ts-c", instrument=2, side=-1, limit_ticks=0, trigger_ticks=90)

    async def work(trader: FakeTrader) -> None:
        gateway = trader.gateway
        send(gateway, [request("tt-a")], authority())
        if case == "denial":
            gateway.stage_denial([request("tt-c", 2)], "vetoed")
        with mock.patch.object(gateway._journal, "write", wraps=gateway._journal.write) as write:
            send(gateway, [usual, stop] if case == "stop" else [usual], authority(term=2 if case == "new term" else 1))
        assert [call.kwargs["defers_sync"] for call in write.call_args_list] == [case == "usual"]

    run_gateway(lambda: FakeTrader(tmp_path, connector=connector), work)


# Optimistic execution


def test_prepared_orders_are_encoded_before_and_journalled_when_they_are_sent(tmp_path: Path) -> None:
    async def work(trader: FakeTrader) -> None:
        gateway, connector = trader.gateway, trader.connector
        gateway.prepare([request("tt-a"), request("tt-b")], HONEST)
        assert (connector.encoded, connector.placed, gateway.order("tt-a")) == (2, [], None)
        send(gateway, [request("tt-a")], authority())
        assert connector.encoded == 2, "nothing is built again at the commit"
        assert [each.client_order_id for each in connector.placed] == ["tt-a"]

    run(tmp_path, work)
    assert journalled(tmp_path) == {"tt-a": S.SUBMITTED}


def test_what_a_node_prepares_denies_nothing_and_takes_nobodys_room(tmp_path: Path) -> None:
    async def work(trader: FakeTrader) -> None:
        gateway, connector = trader.gateway, trader.connector
        gateway.prepare([request("tt-a")], HONEST)
        for number in range(10):
            gateway.prepare([request(f"tt-junk-{number}-{i}", step=2**40) for i in range(4)], FAULTY)
        assert sum(map(len, gateway._preparations._of.values())) == 1 + 4, "a sender's newest push out its oldest"
        with pytest.raises(GatewayFull):
            gateway.prepare([request(f"tt-more-{i}") for i in range(5)], FAULTY)
        encoded = connector.encoded
        send(gateway, [request("tt-a"), *(request(f"tt-{i}", 1) for i in range(8))], authority())
        assert connector.encoded == encoded + 8
        assert gateway.order("tt-a").state is S.SUBMITTED  # type: ignore[union-attr]
        assert not trader.reports, "nothing was denied"

    run(tmp_path, work, prepared_max=4)
    assert set(journalled(tmp_path).values()) == {S.SUBMITTED}


def test_who_prepares_first_cannot_let_anothers_order_be_pushed_out(tmp_path: Path) -> None:
    async def work(trader: FakeTrader) -> None:
        trader.gateway.prepare([request("tt-a")], FAULTY)
        trader.gateway.prepare([request("tt-a")], HONEST)
        trader.gateway.prepare([request("tt-junk-1"), request("tt-junk-2")], FAULTY)
        encoded = trader.connector.encoded
        send(trader.gateway, [request("tt-a")], authority())
        assert trader.connector.encoded == encoded

    run(tmp_path, work, prepared_max=2)


def test_terms_that_somebody_prepared_are_not_those_that_were_decided(tmp_path: Path) -> None:
    async def work(trader: FakeTrader) -> None:
        trader.gateway.prepare([request("tt-a", lots=9_999)], FAULTY)
        send(trader.gateway, [request("tt-a", lots=10)], authority())
        assert [each.quantity_lots for each in trader.connector.placed] == [10]

    run(tmp_path, work)


@pytest.mark.parametrize("field", ["step", "epoch", "index", "position", "quantity_lots", "limit_ticks"])
def test_numbers_that_no_journal_holds_are_refused_and_stop_nobody(tmp_path: Path, field: str) -> None:
    async def work(trader: FakeTrader) -> None:
        bad = replace(request("tt-bad"), **{field: 2**63})
        for refused in (
            lambda: trader.gateway.prepare([bad], FAULTY),
            lambda: send(trader.gateway, [request("tt-b"), bad], authority()),
            lambda: deny(trader.gateway, [request("tt-b"), bad], "denied"),
        ):
            with pytest.raises(InvalidOrder, match=field):
                refused()
        send(trader.gateway, [request("tt-a")], authority())

    run(tmp_path, work)
    assert journalled(tmp_path) == {"tt-a": S.SUBMITTED}


def test_orders_that_an_older_journal_holds_as_initialised_are_no_open_orders(tmp_path: Path) -> None:
    journal = OrderJournal(tmp_path)
    journal.write([initialise(request("tt-a")), initialise(request("tt-b"))])
    journal.close()

    async def work(trader: FakeTrader) -> None:
        assert trader.gateway.open_orders() == []
        send(trader.gateway, [request("tt-a")], authority())

    run(tmp_path, work)
    assert journalled(tmp_path) == {"tt-a": S.SUBMITTED, "tt-b": S.INITIALISED}


# The fence


def test_a_bare_claim_locks_no_later_leader_out(tmp_path: Path) -> None:
    async def work(trader: FakeTrader) -> None:
        gateway = trader.gateway
        send(gateway, [request("tt-a")], authority(2**62, 2**62, proven=(1, 3)))
        assert gateway.fence == (1, 3)
        send(gateway, [request("tt-b", 1)], authority(1, 3))
        send(gateway, [request("tt-a")], authority(2**62, 1, proven=(1, 3)))
        send(gateway, [request("tt-c", 2)], authority(1, 4))
        assert gateway.fence == (1, 4)
        with pytest.raises(FencedError):
            send(gateway, [request("tt-d", 3)], authority(1, 3))

    run(tmp_path, work)


def test_a_new_leader_may_bring_what_the_old_one_had_decided(tmp_path: Path) -> None:
    async def work(trader: FakeTrader) -> None:
        gateway = trader.gateway
        send(gateway, [request("tt-a")], authority(1, 3))
        send(gateway, [request("tt-b", 1)], authority(1, 4, proven=(1, 3)))
        send(gateway, [request("tt-c", 2)], authority(1, 4))
        with pytest.raises(FencedError):
            send(gateway, [request("tt-d", 3)], authority(1, 3))

    run(tmp_path, work)


# Refusals leave nothing behind


def test_a_fenced_off_submit_is_in_no_later_commit(tmp_path: Path) -> None:
    async def work(trader: FakeTrader) -> None:
        send(trader.gateway, [request("tt-a")], authority(2, 1))
        with pytest.raises(FencedError):
            send(trader.gateway, [request("tt-b", 1)], authority(1, 1))
        send(trader.gateway, [request("tt-c", 2)], authority(2, 1))

    run(tmp_path, work)
    assert set(journalled(tmp_path)) == {"tt-a", "tt-c"}


@pytest.mark.parametrize("in_flight", [-1, 0, 2**40])
def test_nonsense_in_flight_is_refused_before_anything_is_journalled(tmp_path: Path, in_flight: int) -> None:
    async def work(trader: FakeTrader) -> None:
        with pytest.raises(ValueError, match="in_flight"):
            send(trader.gateway, [request("tt-a")], authority(), in_flight)
        send(trader.gateway, [request("tt-b")], authority(), 1)
        assert [each.client_order_id for each in trader.connector.placed] == ["tt-b"]

    run(tmp_path, work)
    assert set(journalled(tmp_path)) == {"tt-b"}


def test_a_commit_that_fails_leaves_nothing_to_the_next_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*args: object, **kwargs: object) -> None:
        raise sqlite3.OperationalError("disk full")

    async def work(trader: FakeTrader) -> None:
        with monkeypatch.context() as patched:
            patched.setattr(trader.gateway._journal, "write", fail)
            with pytest.raises(sqlite3.OperationalError):
                send(trader.gateway, [request("tt-a")], authority(3, 3))
        assert trader.gateway.fence == (0, 0)
        assert trader.gateway.order("tt-a") is None
        send(trader.gateway, [request("tt-b")], authority())

    run(tmp_path, work)
    assert set(journalled(tmp_path)) == {"tt-b"}
