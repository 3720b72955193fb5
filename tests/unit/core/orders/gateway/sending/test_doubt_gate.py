"""How much of a position may be closed beside an order in doubt."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock, Mock, patch

import pytest

from core.exchanges.connectors.connector import Balances, ConnectorError
from core.model.orders import Order, OrderRequest, TimeInForce
from core.model.records import OrderState
from core.orders.gateway.sending.doubt_gate import DoubtGate

EXACT = Balances(0, (500, 0), is_spot=True)


def safe_lots(doubt_lots: int, account: Balances | Exception, *, held: int = 500, kept: int = 0) -> int | None:
    """Return the largest exit beside an order in doubt of these signed lots."""
    request = OrderRequest("tt-1", 0, 1 if doubt_lots > 0 else -1, abs(doubt_lots), 100, TimeInForce.IOC, 0, 1, 1, 0)
    ledger = Mock(in_doubt={"tt-1": Order(request, OrderState.UNKNOWN)})
    books = Mock(held_lots=lambda at: held, scale=Mock(order_lots=(1, 1)))
    gate = DoubtGate(Mock(balances=AsyncMock(side_effect=[account])), ledger, books, Mock(lots=lambda at: kept))
    side = -1 if held > 0 else 1

    async def ask_twice() -> int | None:
        assert gate.safe_lots(1, side) is None
        assert gate.safe_lots(0, -side) == 0
        gate.safe_lots(0, side)
        await asyncio.sleep(0)
        return gate.safe_lots(0, side)

    # The gate would read the balances again after a pause.
    with patch("core.orders.gateway.sending.doubt_gate.time", Mock(monotonic=lambda: 100.0)):
        return asyncio.run(ask_twice())


@pytest.mark.parametrize("side", [1, -1], ids=["long", "short"])
@pytest.mark.parametrize(("doubt_lots", "lots"), [(200, 500), (-200, 300), (-500, 0), (-1_000, 0)])
def test_only_what_may_already_be_closed_waits(side: int, doubt_lots: int, lots: int) -> None:
    assert safe_lots(side * doubt_lots, Balances(0, (side * 500, 0)), held=side * 500) == lots


def test_a_sale_does_not_count_if_the_exchange_would_refuse_a_second_one() -> None:
    assert safe_lots(-500, EXACT) == 500


@pytest.mark.parametrize(
    ("account", "kept"),
    [
        (EXACT, 500),
        (Balances(0, (600, 0), is_spot=True), 0),
        (Balances(0, (100, 0), is_spot=True), 0),
        (Balances(0, (500, 0), free_lots=((0, 0),), is_spot=True), 0),
        (ConnectorError("timed out"), 0),
    ],
    ids=["only the kept coins are left", "a deposit", "sold, and then a deposit", "locked", "unknown"],
)
def test_a_sale_counts_unless_the_balances_show_exactly_the_position(account: Balances | Exception, kept: int) -> None:
    assert safe_lots(-500, account, kept=kept) == 0
