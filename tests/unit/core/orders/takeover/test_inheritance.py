"""What a new session starts with, on an account that holds 10,000 in cash and 600 AAA at a price of 12."""

from __future__ import annotations

import io
from decimal import Decimal

import pytest
from rich.console import Console

from core.commands.swarm import takeover_questions
from core.exchanges.connectors.clock_skew import ClockSkew
from core.exchanges.connectors.preflight import Balance, ExchangeView
from core.model.market.symbol_rules import Range, SymbolRules
from core.model.proposals import Reason
from core.model.state.signed_changes import TradingState
from core.orders.takeover.books import Restriction
from core.orders.takeover.inheritance import Inheritance, Legacy
from core.session.settings import ConfigError, load_settings
from core.session.store import SessionError
from core.session.store.takeover import Position

VIEW = ExchangeView(
    clock_skew=ClockSkew(),
    symbols=(SymbolRules("AAA/USDT", "TRADING", "AAA", "USDT", quantity=Range(step=Decimal(1))),),
    prices=(Decimal(12),),
    limits=(),
    kind="spot",
    can_trade=True,
    balances={"USDT": Balance(Decimal(10_000), Decimal(0)), "AAA": Balance(Decimal(550), Decimal(50))},
)


def left(amount: int = 100, entry: int = 6, stop: int = 0, **fields) -> Legacy:
    prices = dict.fromkeys(("entry_price", "close", "high", "low"), Decimal(entry))
    position = Position(amount=Decimal(amount), signal=1, stop=stop, **prices)
    return Legacy(name="monday", positions={"AAAUSDT": position}, owned=frozenset({"AAAUSDT"}), **fields)


def inherit(*legacies: Legacy, **flags: object) -> Inheritance:
    return Inheritance(load_settings(venue_address="ws://127.0.0.1:9", **flags), VIEW, legacies)


def test_the_books_pass_on_whatever_the_account_holds() -> None:
    found = inherit(left(700, cash=Decimal(800), keeps_holdings=True, kept={"AAAUSDT": Decimal(40)}))
    assert (found.settings.starting_holdings, found.settings.starting_cash) == ("AAA/USDT=700@6", 800)
    assert (found.kept("AAAUSDT"), found.transferred) == (40, 0)


def test_without_a_record_the_owner_keeps_all_beyond_the_position() -> None:
    assert inherit(left()).kept("AAAUSDT") == 500


def test_sessions_that_kept_each_others_positions_aside_pass_both_on() -> None:
    legacy = left(keeps_holdings=True, kept={"AAAUSDT": Decimal(500)})
    assert inherit(legacy, legacy).positions["AAAUSDT"].amount == 200


def test_notices_spell_symbols_as_the_new_session_does() -> None:
    assert inherit(left()).notices[0][1].startswith("taking over 100 AAA/USDT from")


@pytest.mark.parametrize(
    ("legacies", "choice", "expected"),
    [
        ([left(keeps_holdings=True)], None, "AAA/USDT=100@6"),
        ([left(keeps_holdings=True)], "trade", "AAA/USDT=600@11"),
        ([left(600)], None, "AAA/USDT=600@6"),
        ([left(400)], None, "AAA/USDT=400@6"),
        ([], None, ""),
        ([left(100)], "trade", "AAA/USDT=100@6"),
        ([left(300), left(300, entry=8)], "keep", "AAA/USDT=600@7"),
        ([left(-5)], "keep", ""),
    ],
)
def test_the_starting_holdings(legacies: list[Legacy], choice: str | None, expected: str) -> None:
    assert inherit(*legacies, existing_holdings=choice).settings.starting_holdings == expected


@pytest.mark.parametrize(
    ("before", "now", "cash"),
    [
        (4_000, None, 3_300),
        (4_000, 4_000, 3_300),
        (4_000, 5_000, 4_300),
        (4_000, 500, -200),
        (4_000, 0, 10_000),
        (0, 4_000, 3_400),
        (0, 500, -100),
    ],
)
def test_capital_that_was_spent_is_not_granted_again(before: int, now: int | None, cash: int) -> None:
    legacy = left(capital=Decimal(before), cash=Decimal(3_300), keeps_holdings=True)
    found = inherit(legacy, capital=now)
    assert (found.settings.starting_cash, found.transferred) == (cash, cash - 3_300)


@pytest.mark.parametrize(("debt", "now", "cash"), [(200, 500, -200), (200, 4_000, 3_300), (1_300, 500, -1_300)])
def test_a_debt_passes_on_even_if_the_position_no_longer_covers_it(debt: int, now: int, cash: int) -> None:
    legacy = left(capital=Decimal(500), cash=Decimal(-debt))
    assert inherit(legacy, capital=now).settings.starting_cash == cash


def test_a_capital_that_leaves_no_equity_is_refused() -> None:
    with pytest.raises(ConfigError, match=r"have used 1,800\.00 besides"):
        inherit(left(entry=30, capital=Decimal(4_000), cash=Decimal(1_000)), capital=1_800)


def test_invested_capital_may_exceed_the_accounts_cash() -> None:
    legacy = left(capital=Decimal(10_500), cash=Decimal(9_900))
    assert inherit(legacy, capital=10_500).settings.starting_cash == 9_900


def test_a_finished_stop_and_a_halt_outlive_every_session() -> None:
    halt = Restriction(TradingState.HALTED, "by hand")
    legacy = left(0, stop=Reason.STOP_LOSS.value, restriction=halt)
    found = inherit(legacy, existing_holdings="keep")
    assert found.restriction == halt
    assert found.positions["AAAUSDT"].stop == Reason.STOP_LOSS
    assert any("halted (by hand)" in text for _, text in found.notices)


def test_a_finished_stop_does_not_sell_the_coins_that_a_session_adopts() -> None:
    legacy = left(0, stop=Reason.STOP_LOSS.value, keeps_holdings=True)
    assert inherit(legacy, existing_holdings="trade").positions == {}


def test_every_unfinished_flatten_carries_over() -> None:
    flattens = [Restriction(TradingState.REDUCING, closing=(symbol,)) for symbol in "AB"]
    assert inherit(*(left(restriction=each) for each in flattens)).restriction.closing == (
        "A",
        "B",
    )


@pytest.mark.parametrize("order", [1, -1])
def test_a_finished_stop_does_not_sell_another_sessions_position(order: int) -> None:
    legacies = [left(0, stop=Reason.STOP_LOSS.value), left()]
    assert inherit(*legacies[::order]).positions == left().positions


@pytest.mark.parametrize(
    ("earlier", "cash"),
    [
        pytest.param([("a", 3_400), ("b", 3_400)], 2_800, id="two windows"),
        pytest.param([("a", None)], 0, id="second successor"),
        pytest.param([("a", 0), ("a", 2_800)], 2_800, id="both successors"),
        pytest.param([("a", 2_800), ("a", None)], 2_800, id="a dropped symbol returns"),
    ],
)
def test_capital_is_granted_once(earlier: list[tuple[str, int | None]], cash: int) -> None:
    found = inherit(*(left(capital=Decimal(4_000), grant=grant, cash=each) for grant, each in earlier))
    assert (found.settings.capital, round(found.settings.starting_cash)) == (4_000, cash)


def confirm(monkeypatch: pytest.MonkeyPatch, typed: str | None) -> Inheritance:
    monkeypatch.setattr(takeover_questions, "can_ask", lambda: typed is not None)
    monkeypatch.setattr("sys.stdin", io.StringIO(typed))
    legacies = [left(keeps_holdings=True, needs_confirmation=True)]
    settings = load_settings(venue_address="ws://127.0.0.1:9")
    return takeover_questions.confirmed_inheritance(settings, VIEW, legacies, console=Console(quiet=True))


@pytest.mark.parametrize(("typed", "holdings"), [("yes\n", "AAA/USDT=100@6"), ("no\n", ""), (None, "AAA/USDT=100@6")])
def test_a_position_of_an_earlier_release_needs_an_answer_or_a_warning(monkeypatch, typed, holdings) -> None:
    found = confirm(monkeypatch, typed)
    assert found.settings.starting_holdings == holdings
    assert any("move its folder away" in text for _, text in found.notices) == (typed is None)


def test_an_empty_answer_starts_nothing(monkeypatch) -> None:
    with pytest.raises(SessionError, match="neither yes nor no"):
        confirm(monkeypatch, "\n")


def test_an_inherited_flatten_says_what_it_will_sell() -> None:
    notices = inherit(left(restriction=Restriction(TradingState.REDUCING, closing=("AAAUSDT",)))).notices
    assert any("the flatten sells all AAA/USDT" in text for _, text in notices)
