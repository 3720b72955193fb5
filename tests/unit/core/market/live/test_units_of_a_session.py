"""The ticks and lots with which a live session begins, and the exchange's numbers in them."""

from __future__ import annotations

import pytest

from core.market.choices import Wanted
from core.market.live.opening import traded_units
from core.market.live.source import Listing, UnitScale
from core.model.market.spec import Instruments

KRAKEN = [Listing(name, "USD", "", tick, 1e-8, 0.5, 0, 0) for name, tick in (("BTC/USD", 0.1), ("ETH/USD", 0.01))]
IN_CENTS = UnitScale(Instruments(("AAA",), 0.01, 1.0))


def order_steps(lots: dict[str, float], cash: float = 1e6) -> list[float]:
    traded = traded_units(KRAKEN, Wanted(cash, lots))
    return [lot * count for lot, count in zip(traded.lot_sizes, traded.order_lots, strict=True)]


def test_one_lot_size_counts_for_every_symbol_that_has_none_of_its_own() -> None:
    assert order_steps({"": 1.0}) == pytest.approx([1.0, 1.0])
    assert order_steps({"": 1.0, "BTC/USD": 0.001}) == pytest.approx([0.001, 1.0])


def test_an_exchange_s_lot_that_is_too_fine_for_the_cash_becomes_a_multiple() -> None:
    assert order_steps({}, cash=1e5) == pytest.approx([1e-8, 1e-8])
    assert order_steps({}) == pytest.approx([1e-8, 1e-7])
    with pytest.raises(ValueError, match="of ETH/USD is too small to be represented"):
        order_steps({"ETH/USD": 1e-8})


def test_a_book_of_finer_ticks_is_rounded_against_the_taker_and_never_crosses() -> None:
    bids, asks = [["1.009", "2"], ["1.001", "3"], ["0.99", "4"]], [["1.011", "5"], ["1.02", "6"]]
    assert IN_CENTS.book(0, bids, asks) == ([(100, 5), (99, 4)], [(102, 11)])


def test_a_positive_price_is_at_least_one_tick() -> None:
    assert IN_CENTS.bar(0, ["0.004", "0.016", "0.001", "0.004"], "7") == (1, 2, 1, 1, 7)
