"""An operator ends orders in doubt at a venue that enforces no deadlines."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from typing import Any, cast
from unittest.mock import Mock, patch

import pytest

from core.exchanges.connectors.connector import ConnectorError, NoAnswer, VenueTrade, VenueUpdate
from core.exchanges.connectors.settings import GatewaySettings
from core.model.orders import initialise
from core.model.records import OrderState as S
from core.model.resolution import Resolution
from core.orders.gateway.doubts import SETTLE_MS
from core.orders.gateway.resolution import Resolutions
from core.session.store import OPERATOR_ID
from tests.support.gateway.fake_connector import SCALE, FakeConnector, FakeTrader, authority, request, run_gateway
from tests.support.gateway.sending import send
from tests.support.state.machine import KEYS

Resolve = Callable[..., Awaitable[str]]


class WithoutDeadlines(FakeConnector):
    enforces_deadlines = False

    async def venue_time_ms(self) -> int:
        return 2**62


def in_doubt(folder: Path, work: Callable[[FakeTrader, Resolve], Awaitable[None]]) -> None:
    """Run `work` once a buy of 10 at 1.00 has timed out, a lookup has not found it, and it can no longer arrive."""

    async def prepared(trader: FakeTrader) -> None:
        deadline_ms = trader.gateway.settings.now_ms() + 3_600_000
        sending = send(trader.gateway, [replace(request("tt-a"), deadline_ms=deadline_ms)], authority())
        trader.connector.answers["tt-a"](NoAnswer("timed out"))
        (outcome,) = await sending.answered()
        assert (outcome.state, trader.gateway.doubts.counts()) == (S.UNKNOWN, (1, 1))
        operators = {OPERATOR_ID: KEYS[OPERATOR_ID].verify_key.encode()}
        desk = Resolutions(cast(Any, None), trader.gateway, SCALE, operators, Mock())

        async def resolve(order: str = "tt-a", key: int = OPERATOR_ID, **typed: str) -> str:
            unsigned = Resolution(order, OPERATOR_ID, **typed)
            return await desk.resolve(unsigned.signed(lambda text: KEYS[key].sign(text).signature))

        with patch.object(GatewaySettings, "now_ms", return_value=deadline_ms + SETTLE_MS):
            await work(trader, resolve)

    run_gateway(lambda: FakeTrader(folder, connector=WithoutDeadlines()), prepared)


def test_a_confirmed_order_ends_once_and_frees_its_instrument(tmp_path: Path) -> None:
    async def work(trader: FakeTrader, resolve: Resolve) -> None:
        await resolve()
        assert (trader.reports[-1].state, trader.gateway.doubts.counts()) == (S.EXPIRED, (0, 0))
        with pytest.raises(ValueError, match="is not in doubt"):
            await resolve()
        send(trader.gateway, [request("tt-b")], authority())
        assert [each.client_order_id for each in trader.connector.placed] == ["tt-a", "tt-b"]

    in_doubt(tmp_path, work)


def test_the_venue_s_fills_win_over_typed_ones(tmp_path: Path) -> None:
    async def work(trader: FakeTrader, resolve: Resolve) -> None:
        trade = VenueTrade(7, 4, 99, 1, 5)
        trader.connector.at_venue["tt-a"] = VenueUpdate("tt-a", 9, 0, S.EXPIRED, 4, (trade,), "", 5)
        assert "--filled was ignored" in await resolve(filled="10", price="1.00")
        assert [(each.last_quantity, each.last_price_ticks) for each in trader.reports[1:]] == [(4, 99), (0, 0)]

    in_doubt(tmp_path, work)


def test_a_typed_fill_is_needed_where_the_lookup_fails_and_becomes_a_transfer(tmp_path: Path) -> None:
    async def work(trader: FakeTrader, resolve: Resolve) -> None:
        trader.connector.fail_query += [ConnectorError("status requests are not supported")] * 100
        with pytest.raises(ValueError, match="give the result with --filled"):
            await resolve()
        await resolve(filled="4", price="0.995", fee="0.02")
        *transfers, end = trader.reports[1:]
        booked = [(each.lots, each.cash_quanta, each.price_ticks) for each in transfers]
        assert booked == [(4, -400, 100), (0, 0, 0)], "the lots at their price, and no other cash"
        assert end.state is S.EXPIRED
        expected = trader.gateway.ledger.expected(5)
        assert (expected.cash_quanta, expected.base_lots[0]) == (-400, 4), "the balances will not book it again"

    in_doubt(tmp_path, work)


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        ({"key": 0}, "not signed by an operator"),
        ({"filled": "11", "price": "1"}, "at most the order's unfilled quantity of 10"),
        ({"filled": "0.5", "price": "1"}, "a multiple of the lot size 1"),
        ({"filled": "nan"}, "expected a number"),
        ({"filled": "-1"}, "expected a number"),
        ({"filled": "1"}, "--price must be above 0"),
        ({"filled": "1", "price": "1.01"}, "no worse than the order's limit"),
        ({"filled": "1", "price": "1", "fee": "2"}, "--fee exceeds"),
    ],
)
def test_a_bad_resolution_changes_nothing(tmp_path: Path, arguments: dict[str, Any], reason: str) -> None:
    async def work(trader: FakeTrader, resolve: Resolve) -> None:
        with pytest.raises(ValueError, match=reason):
            await resolve(**arguments)
        assert [report.state for report in trader.reports] == [S.UNKNOWN]

    in_doubt(tmp_path, work)


def test_an_order_that_its_gateway_may_still_send_cannot_be_closed(tmp_path: Path) -> None:
    async def work(trader: FakeTrader, resolve: Resolve) -> None:
        order = replace(request("tt-b", 1), deadline_ms=trader.gateway.settings.now_ms() + 60_000)
        trader.gateway.inherit([initialise(order)])
        await trader.gateway.reconciler.run(frozenset)
        with pytest.raises(ValueError, match="may still be on its way"):
            await resolve("tt-b")

    in_doubt(tmp_path, work)


def test_an_order_with_an_unknown_status_is_closed_with_the_venue_s_fills(tmp_path: Path) -> None:
    async def work(trader: FakeTrader, resolve: Resolve) -> None:
        trade = VenueTrade(7, 4, 99, 1, 5)
        trader.connector.at_venue["tt-a"] = VenueUpdate("tt-a", 9, 0, S.UNKNOWN, 4, (trade,), "unknown status", 5)
        assert "closed with the 4 filled that the venue reports" in await resolve(filled="4", price="0.99")
        assert (trader.reports[-1].state, trader.gateway.doubts.counts()) == (S.EXPIRED, (0, 0))
        assert trader.gateway.ledger.expected(5).base_lots[0] == 4

    in_doubt(tmp_path, work)
