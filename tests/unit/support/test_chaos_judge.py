"""The judge of the chaos tests finds what it is there to find, in a journal that the exchange's own code wrote."""

from __future__ import annotations

import inspect
import re
from pathlib import Path

import pytest

from core.exchanges.local.events import AccountOpened, CashMoved, Credited, OrderAccepted, Traded
from core.exchanges.local.journal import VenueJournal
from tests.support.chaos import judge
from tests.support.chaos.judge import Account, Books, Limits, Order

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


def test_the_account_follows_fees_in_every_asset_and_all_that_its_owner_does(tmp_path: Path) -> None:
    journal = VenueJournal(tmp_path / "journal")
    list(journal.recover())
    journal.append([AccountOpened(1, 0, 1, 10_000), CashMoved(2, 0, 1, -500), Credited(3, 0, 1, 1, 3 * 10**8)])
    journal.append([OrderAccepted(4, 0, 7, "tt-a", 1, 0, 1, 101, 10, "IOC", 0)])
    journal.append([Traded(5, 0, 7, 1, 100, 4, 0, False, 10**7, 0), Traded(6, 0, 7, 2, 101, 6, 0, False, 10**4, 2)])
    journal.append([OrderAccepted(7, 0, 8, "hand-1", 1, 1, -1, 0, 2, "IOC", 0), Traded(8, 0, 8, 3, 50, 2, 1, False)])
    journal.close()
    record = (tmp_path / "journal").read_bytes()
    assert judge.read_accounts(record, 2)[-1] == Account(0.0, 9_500 - 1_006 + 99, (990_000_000, 10**8), 6)
    assert [each.name for each in judge.read_orders(record)] == ["tt-a"]


@pytest.mark.parametrize(
    ("books", "found"),
    [
        (Books({}, [4], 700), []),
        (Books({}, [3], 700), ["instrument 0: the account holds 4.5 lots, the books say 3"]),
        (Books({}, [4], 699), ["cash: the account has 700, the books say 699"]),
        (Books({}, [4], 701), ["cash: the account has 700, the books say 701"]),
    ],
)
def test_cash_and_whole_lots_must_equal_the_account(books: Books, found: list[str]) -> None:
    assert judge.differences(Account(0.0, 700, (450_000_000,), bnb_fees=5), books) == found


def test_books_may_lag_only_briefly_and_lack_only_the_fees_in_bnb() -> None:
    accounts = [Account(0.0, 700, (0,)), Account(10.0, 600, (10**8,), bnb_fees=5)]
    before, after, short = Books({}, [0], 700), Books({}, [1], 595), Books({}, [1], 594)
    shown = [(9.0, before), (9.5, after), (12.0, before), (14.0, before), (15.0, after), (16.0, short)]
    assert judge.agreements(accounts, shown) == [9.0, 12.0, 15.0]


def test_a_fee_in_the_base_asset_costs_a_purchase_at_most_a_lot() -> None:
    accounts = [Account(0.0, 0, (450_000_000,))]
    cases = [(5, 4), (5, 3), (-5, 4)]
    assert [len(judge.lost([order("a", lots)], Books({"a": n}, []), accounts)) for lots, n in cases] == [0, 1, 1]


def test_a_limit_allows_for_the_lots_that_moved_by_hand() -> None:
    assert [len(judge.beyond_limits([order("a", lots)], LIMITS, {0: 2})) for lots in (12, 13)] == [0, 1]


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
        (Books({"a": 4}, [5]), "a filled 5 lots, but the books have 4"),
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
