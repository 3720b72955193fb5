"""Books of whole lots pass on the ledger's exact position, and none of the owner's coins."""

from __future__ import annotations

from decimal import Decimal
from unittest import mock

import numpy as np
import pytest

from core.commands.swarm.exact_legacy import exact_legacy
from core.exchanges.connectors.holdings import Holdings
from core.model.scale import MarketScale
from core.observe.ledger.records import Closes, Entry, Kind, SessionRecord
from core.observe.ledger.totals import Ledger
from core.orders.takeover.books import DAY_MS, FinalBooks
from core.orders.takeover.day_books import DayResult
from core.orders.takeover.inheritance import Legacy
from core.orders.takeover.stop_books import OpenStop
from core.session.store.takeover import OpenLot, Position

PRICE = Decimal(100)
TODAY = 20_000


def entry(quantity: str, *, kind: Kind = Kind.FILL, day: int = TODAY) -> Entry:
    time_ns = (day * DAY_MS + 1_000) * 1_000_000
    return Entry(
        kind=kind,
        time_ns=time_ns,
        after_step=0,
        bar=1,
        symbol="AAA",
        quantity=Decimal(quantity),
        price=PRICE,
        fee=Decimal(2),
    )


def corrected(entries: list[Entry], *, booked: int, account: str, offered: int = 0) -> tuple[Legacy, list[str]]:
    """Correct the books of a session that has `booked` lots of the `account`, and a stop order for `offered` lots."""
    amount = Decimal(booked)
    lot = OpenLot(decided_ms=0, amount=amount, value=amount * PRICE, fee=PRICE)
    position = Position(amount=amount, entry_price=PRICE, close=PRICE, high=PRICE, low=PRICE, lots=(lot,))
    stop = OpenStop(symbol="AAA", amount=Decimal(offered), trigger=Decimal(90), reason=0, request=mock.Mock())
    legacy = Legacy(
        name="old",
        positions={"AAA": position} if booked else {},
        kept={"AAA": Decimal(account) - amount},
        owned=frozenset({"AAA"}),
        stops=(stop,) if offered else (),
        day_results={TODAY: DayResult(opening_equity=Decimal(10_000), equity=Decimal(10_000))},
    )
    record = SessionRecord(
        name="old",
        token="old",
        symbols=("AAA",),
        began_ns=0,
        step_ms=60_000,
        starting_cash=Decimal(10_000),
        entries=entries,
        closes=Closes(steps=np.array([0]), times_ns=np.array([0]), prices=np.array([[100.0]])),
    )
    fractions = Holdings([Decimal(0), Decimal(account) % 1])
    books = mock.Mock(FinalBooks, symbols=("AAA",), scale=MarketScale.of(["AAA"], [0.01], [1.0]), fractions=fractions)
    warnings: list[str] = []
    return exact_legacy(legacy, books, Ledger([record]), warnings), warnings


@pytest.mark.parametrize(
    ("trades", "booked", "owners"),
    [(["10.989"], 10, "15"), (["19.98"], 20, "77.7"), (["10.989", "-10"], 0, "15")],
    ids=["rounded down", "rounded up by the owner's fraction", "only a fraction is left"],
)
def test_the_bot_and_the_owner_each_get_their_exact_coins(trades: list[str], booked: int, owners: str) -> None:
    exact = sum(map(Decimal, trades))
    legacy, warnings = corrected(list(map(entry, trades)), booked=booked, account=str(exact + Decimal(owners)))
    position = legacy.positions["AAA"]
    assert (position.amount, position.entry_price, legacy.kept["AAA"]) == (exact, PRICE, Decimal(owners))
    assert [(each.amount, each.value, each.fee) for each in position.lots] == (
        [(exact, exact * PRICE, 2)] if booked else []
    )
    assert legacy.day_results[TODAY].equity == 10_000 + (exact - booked) * PRICE
    assert warnings == []


def test_a_fraction_of_an_earlier_day_is_no_gain_of_today() -> None:
    legacy, _ = corrected([entry("10.989", day=TODAY - 1)], booked=10, account="25.989")
    assert legacy.day_results[TODAY].equity == 10_000


@pytest.mark.parametrize(
    ("entries", "booked", "account", "offered"),
    [
        ([entry("10.2"), entry("-5", kind=Kind.TRANSFER)], 5, "82.7", 0),
        ([entry("10.989")], 10, "25", 0),
        ([entry("19.98"), entry("-20")], 0, "77.68", 0),
        ([entry("19.98")], 20, "97.68", 20),
    ],
    ids=["after a withdrawal", "the account lacks the fraction", "too much was sold", "the stop order offers more"],
)
def test_a_position_that_cannot_be_exact_stays_as_booked_with_a_warning(
    entries: list[Entry], booked: int, account: str, offered: int
) -> None:
    legacy, (warning,) = corrected(entries, booked=booked, account=account, offered=offered)
    assert sum(each.amount for each in legacy.positions.values()) == booked
    assert legacy.kept["AAA"] == Decimal(account) - booked
    assert f"the bot continues with {booked}" in warning
    assert ("stop order also offers 0.02 of your own" in warning) == bool(offered)
