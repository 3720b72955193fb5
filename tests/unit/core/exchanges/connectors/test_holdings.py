"""Commissions taken out of what was bought: the swarm's position is always what the account can sell."""

from __future__ import annotations

from decimal import Decimal
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from core.exchanges.connectors.binance.messages import BinanceMessages
from core.exchanges.connectors.connector import VenueTrade
from core.exchanges.connectors.holdings import Holdings
from core.model.market.symbol_rules import SymbolRules
from core.model.orders import OrderRequest, TimeInForce
from core.model.scale import MarketScale

SCALE = MarketScale.of(["BTCUSDT"], "0.01", "0.00001")
RULES = SymbolRules("BTCUSDT", "TRADING", "BTC", "USDT")


def trade(side: int, quantity: str, price: str, commission: str, asset: str, **prices: str) -> VenueTrade:
    """As the answer to an order tells it."""
    messages = BinanceMessages(SCALE, [("BTC", "USDT")], [RULES], {name: Decimal(p) for name, p in prices.items()})
    fill = {"price": price, "qty": quantity, "commission": commission, "commissionAsset": asset, "tradeId": 9}
    result: dict[str, Any] = {"orderId": 7, "status": "FILLED", "executedQty": quantity, "transactTime": 5}
    request = OrderRequest("tt-a", 0, side, 5, 100, TimeInForce.IOC, 0, 1, 1, 0)
    return messages.order_result(result | {"fills": [fill]}, request).trades[0]


def test_buy_a_thousand_own_999() -> None:
    lots, fee = Holdings().book(0, 1, trade(1, "0.01", "60000", "0.00001", "BTC"))
    assert (lots, fee) == (999, 6_000_000), "the missing lot, 0.60 in quanta of 1E-7"


def test_a_commission_in_bnb_costs_what_it_is_worth_and_no_cash() -> None:
    bought = trade(1, "0.01", "60000", "0.00075", "BNB", BNB="600")
    assert Holdings().book(0, 1, bought) == (1_000, 4_500_000)
    assert bought.settlement is not None
    assert bought.settlement.aside_quanta == 4_500_000
    assert bought.settlement.quanta == -1_000 * 6_000_000


@pytest.mark.parametrize(("asset", "unpriced"), [("BNB", ""), ("USDT", ""), ("KCS", "KCS")])
def test_a_commission_without_a_price_is_marked_as_an_estimate(asset: str, unpriced: str) -> None:
    settlement = trade(1, "0.01", "60000", "0.00075", asset, BNB="600").settlement
    assert settlement is not None
    assert settlement.unpriced_asset == unpriced


def test_less_than_a_lot_waits_for_more() -> None:
    holdings = Holdings()
    assert holdings.book(0, 1, trade(1, "0.00001", "60000", "0.00000001", "BTC")) == (0, 0)
    assert holdings.untold_quanta == -6_000_000
    again = Holdings(holdings.rests)
    assert again.book(0, 1, trade(1, "0.00002", "60000", "0", "BTC")) == (2, 6_000_000)
    assert again.untold_quanta == 0


trades = st.lists(st.tuples(st.booleans(), st.integers(1, 5_000), st.integers(1, 9_000_000)), max_size=30)


@pytest.mark.slow
@given(trades, st.decimals(0, 1, places=8))
def test_position_and_cash_are_those_of_the_account(steps: list[tuple[bool, int, int]], dust: Decimal) -> None:
    """A thousandth of each purchase goes, in all digits of the exchange, and of each sale's cash."""
    lot, quantum, base, cash = SCALE.lots[0].step, SCALE.quantum.step, dust * SCALE.lots[0].step, Decimal()
    holdings, position, told = Holdings([Decimal(), dust]), 0, 0
    for buys, lots, ticks in steps:
        side = 1 if buys or lots > position else -1
        quantity, price = lots * lot, ticks * SCALE.ticks[0].step
        received = quantity if side > 0 else quantity * price
        fee = round(received / 1_000, 8)
        base += side * quantity - (fee if side > 0 else 0)
        cash -= side * quantity * price + (fee if side < 0 else 0)
        settled = trade(side, f"{quantity:f}", f"{price:f}", f"{fee:f}", "BTC" if side > 0 else "USDT")
        booked, booked_fee = holdings.book(0, side, settled)
        position += side * booked
        told -= side * booked * ticks + booked_fee
        assert position == base // lot
        assert told + holdings.untold_quanta == (cash / quantum).to_integral_value(rounding="ROUND_FLOOR")


def test_the_cash_of_less_than_a_lot_waits_for_its_own_instrument() -> None:
    holdings = Holdings()
    assert holdings.book(0, 1, trade(1, "0.00001", "60000", "0.00000001", "BTC")) == (0, 0)
    assert holdings.book(1, 1, trade(1, "0.00005", "100", "0", "BTC")) == (5, 0)
    restarted = Holdings(holdings.rests)
    restarted.adopt([Decimal(), Decimal("0.999"), Decimal()])
    assert restarted.book(0, 1, trade(1, "0.00002", "60000", "0", "BTC")) == (2, 6_000_000)
