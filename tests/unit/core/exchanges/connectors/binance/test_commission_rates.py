"""Commissions as the exchange's documentation computes them."""

from __future__ import annotations

from decimal import Decimal

from core.exchanges.connectors.binance.commission_rates import CommissionRates

TOLD = {
    "symbol": "BTCUSDT",
    "standardCommission": {"maker": "0.00000010", "taker": "0.00000020", "buyer": "0.00000030", "seller": "0.00000040"},
    "specialCommission": {"maker": "0.01000000", "taker": "0.02000000", "buyer": "0.03000000", "seller": "0.04000000"},
    "taxCommission": {"maker": "0.00000112", "taker": "0.00000114", "buyer": "0.00000118", "seller": "0.00000116"},
    "discount": {
        "enabledForAccount": False,
        "enabledForSymbol": True,
        "discountAsset": "BNB",
        "discount": "0.25000000",
    },
}


def test_the_three_kinds_add_up() -> None:
    """The documentation's sale of 0.49975 BTC at 35,000 as taker."""
    worth = Decimal("17491.25")
    parts = Decimal("0.01049475") + Decimal("0.04022988") + Decimal("1049.475")
    rates = CommissionRates.of(TOLD)
    assert round(worth * rates.rate(-1, is_maker=False), 6) == round(parts, 6)
    assert rates.asset == ""
    assert rates.rate(1, is_maker=True) == Decimal("0.04000270")


def test_a_discount_reduces_the_standard_commission_alone() -> None:
    enabled = TOLD | {"discount": {"enabledForAccount": True, "discountAsset": "BNB", "discount": "0.75"}}
    rates = CommissionRates.of(enabled)
    assert rates.asset == "BNB"
    assert rates.rate(1, is_maker=True) == Decimal("0.04000270") - Decimal("0.00000040") / 4


def test_the_standard_commission_is_multiplied_by_the_discount() -> None:
    """The documentation's example: 0.01049475 USDT at 260 USDT per BNB costs 0.000010091 BNB."""
    told = {"standardCommission": TOLD["standardCommission"]}
    told["discount"] = {"enabledForAccount": True, "discountAsset": "BNB", "discount": "0.25"}
    paid = Decimal("17491.25") * CommissionRates.of(told).rate(-1, is_maker=False) / 260
    assert round(paid, 9) == Decimal("0.000010091")
