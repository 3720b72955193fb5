"""The figures of a ledger, computed by hand."""

from __future__ import annotations

from decimal import Decimal

import numpy as np
import pytest
from msgspec.structs import replace

from core.observe.ledger.records import BEFORE_ALL_STEPS, Closes, Entry, Kind, SessionRecord
from core.observe.ledger.totals import Ledger

HOUR_NS = 3_600 * 10**9
DAY_NS = 24 * HOUR_NS


def fill(step: int, quantity: int, price: int, fee: int = 0, symbol: str = "AB") -> Entry:
    return Entry(
        kind=Kind.FILL,
        time_ns=0,
        after_step=step,
        bar=step + 1,
        symbol=symbol,
        quantity=Decimal(quantity),
        price=Decimal(price),
        cash=Decimal(-quantity * price - fee),
        fee=Decimal(fee),
        reason="signal",
        sellable_min=1.0,
    )


def deposit(step: int, cash: int) -> Entry:
    return Entry(kind=Kind.TRANSFER, time_ns=0, after_step=step, bar=step + 1, cash=Decimal(cash))


def record(
    cash: int, closes: list[float], *entries: Entry, began_ns: int = 0, step_ns: int = DAY_NS, symbol: str = "AB"
) -> SessionRecord:
    times_ns = [began_ns + (step + 1) * step_ns for step in range(len(closes))]
    return SessionRecord(
        name=str(began_ns),
        token=str(began_ns),
        symbols=(symbol,),
        began_ns=began_ns,
        step_ms=step_ns // 10**6,
        starting_cash=Decimal(cash),
        entries=list(entries),
        closes=Closes(
            steps=np.arange(len(closes) + 1),
            times_ns=np.array([*times_ns, times_ns[-1]]),
            prices=np.array([*closes, closes[-1]], np.float64)[:, None],
        ),
    )


def test_a_position_is_one_trip_through_a_restart_and_more_capital_is_no_profit() -> None:
    first = record(1_000, [100, 110], fill(0, 5, 100, fee=2))
    second = record(498 + 9_000, [90, 120], fill(1, -5, 120, fee=3, symbol="A/B"), began_ns=4 * DAY_NS, symbol="A/B")
    ledger = Ledger([first, second])
    assert (ledger.first_equity, ledger.transferred, ledger.profit, ledger.equity) == (1_000, 9_000, 95, 10_095)
    assert {symbol: each.profit for symbol, each in ledger.symbols.items()} == {"A/B": 95}
    assert [(trip.profit, trip.bars) for trip in ledger.round_trips] == [(95, 5)]
    days = [(each.name, each.profit) for each in ledger.by_period("D")]
    assert days == [("1970-01-01", 0), ("1970-01-02", 48), ("1970-01-05", -100), ("1970-01-06", 147)]
    assert [(each.name, each.profit, each.equity) for each in ledger.by_period("M")] == [("1970-01", 95, 10_095)]
    assert ledger.statistics.curve.max_drawdown == pytest.approx(100 / 1_048)
    assert ledger.total_return == pytest.approx(0.948 * 10_095 / 9_948 - 1)
    assert ledger.buy_and_hold_return == pytest.approx(0.2)


def test_starting_holdings_count_from_their_opening_value() -> None:
    held = replace(fill(BEFORE_ALL_STEPS, 5, 100), kind=Kind.OPENING, bar=0, cash=Decimal(0))
    ledger = Ledger([record(500, [90, 80], held)])
    assert (ledger.profit, ledger.statistics.curve.max_drawdown_amount) == (-100, 100)
    assert ledger.statistics.curve.max_drawdown == pytest.approx(0.1)
    assert ledger.buy_and_hold_return == pytest.approx(-0.2)


def test_the_entries_of_a_symbol_that_passed_to_another_bot_do_not_count() -> None:
    ledger = Ledger([replace(record(1_000, [100, 110], fill(0, 5, 100)), elsewhere=("AB",))])
    assert (ledger.profit, ledger.fills, ledger.slippage_bps) == (0, [], None)


@pytest.mark.parametrize("seed", range(5))
def test_a_thinned_record_has_the_same_days_and_the_same_drawdown(seed: int) -> None:
    closes = (100 + np.random.default_rng(seed).normal(size=96).cumsum()).round(2).tolist()
    entries = fill(0, 9, 100, fee=1), deposit(30, 5_000), fill(40, 40, 100), deposit(60, -700)
    whole = Ledger([record(1_000, closes, *entries, step_ns=HOUR_NS)])
    thinned = Ledger([whole.thinned_record()])
    assert len(thinned.history.equity) <= 6 * (4 + 2)
    for figure in (
        lambda ledger: [each.profit for each in ledger.by_period("D")],
        lambda ledger: (ledger.statistics.curve.max_drawdown, ledger.statistics.curve.max_drawdown_amount),
        lambda ledger: (ledger.total_return, ledger.buy_and_hold_return, ledger.profit),
    ):
        assert figure(thinned) == pytest.approx(figure(whole))
