"""What an exchange would refuse is not sent, and what it would take is."""

from __future__ import annotations

from decimal import Decimal
from typing import Any

import pytest

from core.model.market.symbol_rules import SymbolRules

D = Decimal

ROW: dict[str, Any] = {
    "symbol": "BTCUSDT",
    "status": "TRADING",
    "baseAsset": "BTC",
    "quoteAsset": "USDT",
    "isSpotTradingAllowed": True,
    "filters": [
        {"filterType": "PRICE_FILTER", "minPrice": "0.01000000", "maxPrice": "1000000.0", "tickSize": "0.01000000"},
        {"filterType": "LOT_SIZE", "minQty": "0.00001000", "maxQty": "9000.0", "stepSize": "0.00001000"},
        {"filterType": "MARKET_LOT_SIZE", "minQty": "0.00000000", "maxQty": "50.0", "stepSize": "0.00000000"},
        {
            "filterType": "PERCENT_PRICE_BY_SIDE",
            "bidMultiplierUp": "1.2",
            "bidMultiplierDown": "0.2",
            "askMultiplierUp": "5",
            "askMultiplierDown": "0.8",
            "avgPriceMins": 5,
        },
        {
            "filterType": "NOTIONAL",
            "minNotional": "5.00000000",
            "applyMinToMarket": True,
            "maxNotional": "9000000.00000000",
            "applyMaxToMarket": False,
            "avgPriceMins": 5,
        },
    ],
}
RULES = SymbolRules.of(ROW)
AVERAGE = D(60_000)


@pytest.mark.parametrize(
    ("side", "quantity", "price", "broken"),
    [
        (1, "0.001", "60000.01", ""),
        (1, "0.00008", "60000", "NOTIONAL"),
        (1, "0.000015", "60000", "LOT_SIZE"),
        (1, "9001", "60000", "LOT_SIZE"),
        (1, "0.001", "60000.001", "PRICE_FILTER"),
        (1, "0.001", "72000", ""),
        (1, "0.001", "72000.01", "PERCENT_PRICE_BY_SIDE"),
        (-1, "0.001", "72000.01", ""),
        (-1, "0.001", "47999.99", "PERCENT_PRICE_BY_SIDE"),
        (1, "200", "60000", "NOTIONAL"),
        (1, "0.001", None, ""),
        (1, "51", None, "MARKET_LOT_SIZE"),
        (1, "0.001005", None, "LOT_SIZE"),
        (1, "0.00008", None, "NOTIONAL"),
    ],
)
def test_each_filter_at_its_edge(side: int, quantity: str, price: str | None, broken: str) -> None:
    refusal = RULES.refusal(side, D(quantity), None if price is None else D(price), AVERAGE)
    assert refusal.partition(":")[0] == broken


@pytest.mark.parametrize(
    ("quantity", "price", "largest"),
    [
        ("0.001", "60000", "0.001"),
        ("0.001019", "60000", "0.00101"),
        ("9001", "1", "9000"),
        ("200", "60000", "150"),
        ("200", "70000", "128.57142"),
        ("51", None, "50"),
        ("0.000009", "60000", "0.000009"),
    ],
)
def test_the_largest_order_that_the_filters_allow(quantity: str, price: str | None, largest: str) -> None:
    assert RULES.largest_quantity(D(quantity), None if price is None else D(price)) == D(largest)


def test_what_is_not_traded_now_takes_no_order() -> None:
    for changes in ({"status": "BREAK"}, {"isSpotTradingAllowed": False}):
        assert "is not traded now" in SymbolRules.of(ROW | changes).refusal(1, D("0.001"), AVERAGE)


def test_a_price_between_the_ticks_becomes_no_worse() -> None:
    assert RULES.nearest_price(1, D("60000.019")) == D("60000.01")
    assert RULES.nearest_price(-1, D("60000.011")) == D("60000.02")
    assert RULES.nearest_price(-1, D("60000.01")) == D("60000.01")


def test_filters_of_older_kinds_count_too() -> None:
    filters = [
        {"filterType": "MIN_NOTIONAL", "minNotional": "10", "applyToMarket": True, "avgPriceMins": 5},
        {"filterType": "PERCENT_PRICE", "multiplierUp": "1.3", "multiplierDown": "0.7", "avgPriceMins": 5},
    ]
    rules = SymbolRules.of(ROW | {"filters": filters})
    assert rules.refusal(1, D(1), D(9)).startswith("NOTIONAL")
    assert rules.refusal(1, D("0.1"), None, D(99)).startswith("NOTIONAL")
    assert rules.refusal(-1, D(1), D(131), D(100)).startswith("PERCENT_PRICE")
