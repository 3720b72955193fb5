"""Journal against a venue that has forgotten: what it does not know any more is shown, and ends by a stated rule."""

from __future__ import annotations

import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from core.exchanges.connectors.connector import AccountTrade, VenueTrade, VenueUpdate
from core.model.orders import Order, OrderRequest, TimeInForce, fill, initialise, move
from core.model.orders.ends import FORGOTTEN, NEVER_REACHED
from core.model.records import OrderState as S
from core.orders.gateway.journal import OrderJournal
from core.orders.gateway.listener import Difference
from tests.support.gateway.fake_connector import FakeConnector, FakeTrader, run_gateway
from tests.support.gateway.sending import make_ledger
from tests.support.waiting import until

REQUEST = OrderRequest("tt-a", 0, 1, 10, 100, TimeInForce.GTC, step=1, epoch=1, index=1, position=0, deadline_ms=1)
TRADE = VenueTrade(5, 4, 100, 1, 99)


class Forgetful(FakeConnector):
    """A venue that knows no order, and perhaps one trade. Its clock is past every deadline."""

    enforces_deadlines = True

    def __init__(self, *trades: VenueTrade) -> None:
        super().__init__()
        self.trades = trades

    async def venue_time_ms(self) -> int:
        return time.time_ns() // 1_000_000

    async def trades_after(self, instrument: int, trade_id: int) -> Sequence[AccountTrade]:
        trades = self.trades if instrument == 0 else ()
        return [AccountTrade(77, 0, 1, trade) for trade in trades if trade.trade_id > trade_id]


def order_in(state: S) -> Order:
    order = move(initialise(REQUEST), S.SUBMITTED)
    if state is S.SUBMITTED:
        return order
    order = move(order, S.ACCEPTED, venue_order_id=77)
    if state is S.PARTIALLY_FILLED:
        filled = fill(order, 1, 3, 100, 0)
        assert filled is not None
        return filled
    return order if state is S.ACCEPTED else move(order, state)


def reconciled(folder: Path, order: Order, venue: Any) -> tuple[Order | None, list[Difference]]:
    journal = OrderJournal(folder)
    ledger = make_ledger(journal)
    ledger.stage(order)
    ledger.commit()
    trader = FakeTrader(folder, connector=venue, journal=journal)

    async def work(trader: FakeTrader) -> None:
        await until(lambda: not trader.gateway.open_orders())

    run_gateway(lambda: trader, work)
    return trader.gateway.order("tt-a"), [each for each in trader.differences if each.kind == "order"]


@pytest.mark.parametrize(
    ("state", "reason", "filled"),
    [
        (S.SUBMITTED, NEVER_REACHED, 0),
        (S.ACCEPTED, FORGOTTEN, 0),
        (S.PARTIALLY_FILLED, FORGOTTEN, 3),
        (S.PENDING_CANCEL, FORGOTTEN, 0),
    ],
)
def test_an_order_that_the_venue_does_not_know_ends(tmp_path: Path, state: S, reason: str, filled: int) -> None:
    order, told = reconciled(tmp_path, order_in(state), Forgetful())
    assert order is not None
    assert (order.state, order.reason, order.cumulative_quantity) == (S.EXPIRED, reason, filled)
    last_state = S.UNKNOWN if state is S.SUBMITTED else state
    assert [(d.journal, d.venue, d.resolution) for d in told] == [
        (last_state, "does not know it", f"expired: {reason}")
    ]


def test_a_trade_of_a_forgotten_order_still_counts(tmp_path: Path) -> None:
    order, told = reconciled(tmp_path, order_in(S.ACCEPTED), Forgetful(TRADE))
    assert order is not None
    assert (order.state, order.cumulative_quantity, order.trade_ids) == (S.EXPIRED, 4, {5})
    assert told[-1].resolution == "venue's state applied, 1 fills reported"


def test_a_trade_is_not_matched_to_another_instrument_s_order_with_the_same_id(tmp_path: Path) -> None:
    venue = Forgetful()

    async def trades_after(instrument: int, trade_id: int) -> Sequence[AccountTrade]:
        return [AccountTrade(77, 1, 1, TRADE)] if instrument == 1 else []

    venue.trades_after = trades_after
    order, _ = reconciled(tmp_path, order_in(S.ACCEPTED), venue)
    assert order is not None
    assert (order.cumulative_quantity, order.trade_ids) == (0, frozenset())


def test_an_order_listed_with_an_unknown_status_is_in_doubt_after_a_restart(tmp_path: Path) -> None:
    journal = OrderJournal(tmp_path)
    ledger = make_ledger(journal)
    ledger.stage(order_in(S.UNKNOWN))
    ledger.commit()
    journal.close()
    listed = VenueUpdate("tt-a", 77, 0, S.UNKNOWN, 0, (), "unknown status", 5)
    connector = FakeConnector()
    connector.at_venue["tt-a"] = listed
    connector.open_orders = AsyncMock(return_value=[listed])

    async def work(trader: FakeTrader) -> None:
        assert trader.gateway.doubts.counts() == (1, 1)

    run_gateway(lambda: FakeTrader(tmp_path, connector=connector), work)


def test_the_owners_resting_order_is_reported_once_with_its_symbol(tmp_path: Path) -> None:
    venue: Any = Forgetful()
    venue.open_orders = AsyncMock(return_value=[VenueUpdate("mine", 7, 0, S.ACCEPTED, 0, (), "", 0)])

    async def work(trader: FakeTrader) -> None:
        await trader.gateway.reconciler.run(frozenset)
        assert [each.resolution for each in trader.differences] == ["left alone in S0"]

    run_gateway(lambda: FakeTrader(tmp_path, connector=venue), work)
