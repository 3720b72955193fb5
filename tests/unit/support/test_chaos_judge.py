"""The judge of the chaos tests finds what it is there to find, in a journal that the exchange's own code wrote."""

from __future__ import annotations

import inspect
import re
from pathlib import Path

import pytest

from core.venue.events import AccountOpened, OrderAccepted, Traded
from core.venue.journal import VenueJournal
from tests.support.chaos import judge
from tests.support.chaos.judge import Books, Limits, Order

LIMITS = Limits(order_max=2_000, position_max=1_000, gross_max=1_500, price_ticks_min=100)
NODES, GATEWAYS = ("n0", "n1", "n2", "n3"), ("g0", "g1")


def order(name: str, lots: int, instrument: int = 0) -> Order:
    return Order(name, 0.0, instrument, 1 if lots > 0 else -1, 100, abs(lots), [abs(lots)])


def test_the_judge_imports_nothing_from_the_product() -> None:
    assert re.findall(r"^\s*(?:from|import) (?:core|net|tui|kernels|tests)\b", inspect.getsource(judge), re.M) == []


def test_the_exchanges_journal_is_read_and_damage_is_refused(tmp_path: Path) -> None:
    journal = VenueJournal(tmp_path / "journal")
    list(journal.recover())
    journal.append([AccountOpened(1, 0, 1, 10**9)])
    accepted = OrderAccepted(2, 1_500, 7, "tt-a", 1, 3, -1, 101, 10, "IOC", 0)
    journal.append([accepted, Traded(3, 1_500, 7, 1, 102, 4, 1, False), Traded(4, 1_500, 7, 2, 101, 5, 1, False)])
    journal.close()
    record = (tmp_path / "journal").read_bytes()
    assert judge.read_orders(record) == [Order("tt-a", 1.5, 3, -1, 101, 10, [4, 5])]
    with pytest.raises(ValueError, match="damaged"):
        judge.read_orders(record[:-1] + b"\x7f")


def test_books_that_agree_with_the_exchange_pass() -> None:
    orders, books = [order("a", 10), order("b", -20)], Books({"a": 10, "b": 20, "expired unsent": 0}, [-10])
    assert (judge.doubled(orders, books), judge.lost(orders, books), judge.beyond_limits(orders, LIMITS)) == (
        [],
        [],
        [],
    )


def test_an_order_that_arrived_twice_is_doubled() -> None:
    assert judge.doubled([order("a", 5), order("a", 5)], Books({"a": 10}, [10])) == ["a arrived 2 times"]


def test_a_fill_that_is_booked_twice_is_doubled() -> None:
    assert judge.doubled([order("a", 5)], Books({"a": 10}, [10])) == ["a filled 5 lots, but 10 are booked"]


@pytest.mark.parametrize(
    ("books", "found"),
    [
        (Books({}, [5]), "a filled 5 lots, but the books have no such order"),
        (Books({"a": 0}, [5]), "a filled 5 lots, but the books have 0"),
        (Books({"a": 5}, [0]), "instrument 0: the account holds 5 lots, the books say 0"),
    ],
)
def test_what_the_books_lack_is_lost(books: Books, found: str) -> None:
    assert judge.lost([order("a", 5)], books) == [found]


@pytest.mark.parametrize(
    ("orders", "found"),
    [
        ([order("a", -10), order("b", 20), order("c", 1)], ["c: position 1100 above 1000"]),
        ([order("a", 10), order("b", -6, instrument=1)], ["b: gross exposure 1600 above 1500"]),
        ([order("a", 10), order("b", -21)], ["b: order 2100 above 2000", "b: position 1100 above 1000"]),
        ([order("a", 12), order("only reduces", -1)], ["a: position 1200 above 1000"]),
    ],
)
def test_an_order_beyond_a_limit_is_found(orders: list[Order], found: list[str]) -> None:
    assert judge.beyond_limits(orders, LIMITS) == found


@pytest.mark.parametrize(
    ("unfit", "cuts", "can"),
    [
        ({"n0", "g0"}, set(), True),
        ({"n0", "n1"}, set(), False),
        ({"exchange"}, set(), False),
        ({"n0"}, {("n2", "n1")}, False),
        (set(), {("n0", "n1"), ("n2", "n0"), ("g0", "g1")}, True),
        (set(), {("n0", "n1"), ("n2", "n3")}, False),
        (set(), {("exchange", "g0"), ("n0", "g1")}, True),
        (set(), {("exchange", "g0"), ("n0", "g1"), ("g1", "n1")}, False),
    ],
)
def test_trading_needs_a_quorum_a_gateway_and_the_exchange(unfit: set, cuts: set, can: bool) -> None:
    assert judge.can_trade(NODES, GATEWAYS, unfit, cuts) is can


def test_five_voters_need_four() -> None:
    assert [judge.can_trade((*NODES, "n4"), GATEWAYS, NODES[:down], ()) for down in (1, 2)] == [True, False]


def test_only_time_in_which_the_swarm_could_trade_is_a_pause() -> None:
    spans = [(0.0, 10.0), (40.0, 60.0)]
    assert judge.longest_pause([1, 9, 44, 55, 90], spans) == (44, 11)
    assert judge.longest_pause([1, 9], spans) == (40, 20)
