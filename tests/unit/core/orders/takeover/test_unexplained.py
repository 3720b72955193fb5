"""What the orders that the exchange lists say about another bot's position."""

from __future__ import annotations

from decimal import Decimal

import pytest

from core.exchanges.connectors.ccxt.order_ids import WAYS, id_there, may_be_ours
from core.exchanges.connectors.preflight import BotOrder
from core.model.orders import client_order_id
from core.orders.takeover.unexplained import net_purchases


@pytest.mark.parametrize(
    ("fills", "held"),
    [(["90", "-30"], 60), (["90", "-89.91"], 0), (["-50", "20"], 20), (["900", "-899.1", "2"], 2)],
    ids=["partly sold", "closed after a commission in coins", "sale of an unlisted purchase", "bought again"],
)
def test_sales_offset_earlier_purchases(fills: list[str], held: int) -> None:
    orders = [BotOrder("tt-", at, Decimal(each), is_open=False) for at, each in enumerate(fills)]
    assert net_purchases(orders) == held


def test_our_ids_are_recognised_at_every_exchange() -> None:
    for exchange, ways in WAYS.items():
        assert may_be_ours(ways, id_there(ways, client_order_id(0, 1, 0, b""))), exchange
        assert not may_be_ours(ways, "web_12345"), exchange
