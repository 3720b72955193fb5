"""What is traded for a user's strategy: stops, fixed sizes, cuts, market time, and a change of leader."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from core.model.cuts import Cut, cuts_in
from core.model.proposals import ProposalRow, Reason, Veto, pack_proposals
from core.model.state.limits import check
from core.model.state.portfolio import ClosedTrade
from tests.support.state.desk import DAY_NS, Desk

pytestmark = pytest.mark.slow

MakeDesk = Callable[..., Desk]


@pytest.fixture
def desk_of(tmp_path: Path) -> Iterator[MakeDesk]:
    made: list[Desk] = []

    def make(answer: str, closes: Any, **options: Any) -> Desk:
        folder = tmp_path / str(len(made))
        folder.mkdir()
        made.append(Desk(folder, answer, closes, **options))
        return made[-1]

    yield make
    for desk in made:
        desk.trader.close()


def fixed(signal: str, options: str = "") -> str:
    return f"Targets(ones * ({signal}), sizes=0.1, rebalance=False, {options})"


@pytest.mark.parametrize(
    ("side", "stop", "closes", "reason"),
    [
        (1, "stop_loss", [100, 104, 95.01, 95, 120], Reason.STOP_LOSS),
        (-1, "stop_loss", [100, 96, 104.99, 105, 80], Reason.STOP_LOSS),
        (1, "take_profit", [100, 90, 104.99, 105, 100], Reason.TAKE_PROFIT),
        (-1, "take_profit", [100, 110, 95.01, 95, 100], Reason.TAKE_PROFIT),
        (1, "trailing_stop", [100, 120, 114.01, 114, 130], Reason.TRAILING_STOP),
        (-1, "trailing_stop", [100, 80, 83.99, 84, 70], Reason.TRAILING_STOP),
    ],
)
def test_a_stop_closes_the_position_at_its_level_and_keeps_it_flat_under_any_leader(
    desk_of: MakeDesk, side: int, stop: str, closes: list[float], reason: Reason
) -> None:
    desk = desk_of(fixed(str(side), f"{stop}=0.05"), closes)
    assert desk.orders(changing_leaders=True) == {0: side * 1000, 3: -side * 1000}
    assert desk.propose(5)["reason"].tolist() == [reason]


@pytest.mark.parametrize(("signals", "reentry"), [("1, 1, 1, 0, 1", {4: 1100}), ("1, 1, 1, -1, -1", {3: -1100})])
def test_a_stopped_instrument_trades_again_when_its_signal_changes_sign(
    desk_of: MakeDesk, signals: str, reentry: dict[int, int]
) -> None:
    desk = desk_of(fixed(f"[{signals}][market.step]", "stop_loss=0.05"), [100, 90, 90, 90, 90])
    assert desk.orders() == {0: 1000, 1: -1000, **reentry}


def test_a_stop_exits_in_one_order_past_the_order_limit_and_own_prices_and_retries(desk_of: MakeDesk) -> None:
    desk = desk_of("Targets(ones, sizes=0.23, stop_loss=0.05, limit_prices=100.0)", [100, 100, 94, 100])
    held = desk.trade(0)[0] + desk.trade(1)[0]
    assert held * 94 > 150_000
    assert desk.trade(2, fraction=0.0) == [-held]
    assert desk.trade(3) == [-held], "the price has recovered, but the stop stands"
    assert desk.vetoes == []


def test_stops_are_checked_while_the_strategy_fails(desk_of: MakeDesk) -> None:
    desk = desk_of(fixed("1 / (market.step in (0, 3))", "stop_loss=0.05"), [100, 99, 90, 100])
    assert desk.orders() == {0: 1000, 2: -1000}


def test_a_fixed_size_is_reached_in_full_retried_and_then_left_alone(desk_of: MakeDesk) -> None:
    desk = desk_of(fixed("[1, 1, 0.2, 0][market.step]"), [100, 101, 140, 160])
    assert desk.trade(0, fraction=0.4) == [1000]
    desk.change_leader()
    assert [desk.trade(step) for step in (1, 2, 3)] == [[600], [0], [-1000]]
    assert desk.vetoes == []


def test_a_remainder_that_the_position_limit_no_longer_allows_is_dropped(desk_of: MakeDesk) -> None:
    desk = desk_of("Targets(ones, sizes=1.0, rebalance=False)", [100, 125, 100])
    assert desk.orders() == {0: 1422, 1: 1900 - 1422}
    assert desk.vetoes == []


@pytest.mark.parametrize("side", [1, -1])
def test_the_strategy_sees_the_course_of_its_position(desk_of: MakeDesk, side: int) -> None:
    desk = desk_of(
        fixed(f"{side} * [0, 1, 1, 1, -1, -1][market.step]").replace("0.1", "0.05"), [90, 100, 110, 95, 98, 99]
    )
    seen = []
    for step in range(desk.steps):
        desk.trade(step)
        market = desk.trader._user.question(desk.trader._user.inputs()).market
        seen.append(
            [each[0] for each in (market.entry_prices, market.bars_held, market.best_prices, market.worst_prices)]
        )
        desk.change_leader()
    flat = [np.nan, 0, np.nan, np.nan]
    extremes = np.array([[110, 100], [110, 95], [110, 95], [98, 99]])[:, ::side].tolist()
    held = [[entry, bars, *pair] for entry, bars, pair in zip((100, 100, 100, 98), (1, 2, 3, 1), extremes, strict=True)]
    np.testing.assert_array_equal(seen, [flat, flat, *held])


def test_orders_in_flight_count_in_positions_and_cash_alike(desk_of: MakeDesk) -> None:
    desk = desk_of("Targets(ones if market.step == 0 else np.sign(market.positions), sizes=0.1)", [100, 100])
    desk.decide(desk.propose(0))
    assert desk.propose(1)["side"].tolist() == [0]
    market = desk.trader._user.question(desk.trader._user.inputs()).market
    assert (market.positions.tolist(), market.cash, market.equity) == ([850.0], 915_000.0, 1_000_000.0)


def test_a_leader_that_takes_over_half_a_step_proposes_the_same_rest(desk_of: MakeDesk) -> None:
    answer = "Targets(ones * (-1) ** market.step, sizes=0.1 * market.cash / 1e6, rebalance=False, stop_loss=0.5)"
    desk = desk_of(answer, [[100, 50, 20], [101, 49, 21]])
    desk.trade(0)
    rows = desk.propose(1)
    assert rows["side"].all()
    desk.decide(rows[:1])
    desk.change_leader()
    assert desk.propose(1).tolist() == rows.tolist()


def test_orders_at_the_exposure_limit_pass_one_by_one_as_in_a_batch(desk_of: MakeDesk) -> None:
    """The second instrument halves, so the log overrates it until its own row is decided."""
    held = []
    for batched in (True, False):
        desk = desk_of("Targets(ones * [market.step, 1 - market.step], sizes=0.1)", [[100, 100], [100, 50]])
        desk.trade(0)
        quanta = 140_000 * 100
        desk.state.limits = replace(desk.state.limits, gross_exposure_max=quanta, gross_exposure_soft=quanta)
        rows = desk.propose(1)
        assert Cut.EXPOSURE_LIMIT in cuts_in(desk.trader.logged_cuts()[0])
        for part in [rows] if batched else [rows[:1], rows[1:]]:
            desk.decide(part)
        desk.fill()
        assert desk.vetoes == []
        held.append(desk.state.portfolio.positions.tolist())
    assert held == [[480, 0], [480, 0]]


def test_orders_at_the_exposure_limit_pass_a_gateway_that_last_saw_a_higher_price(desk_of: MakeDesk) -> None:
    desk = desk_of(fixed("np.array([market.step == 3, 1])"), [[100, 100], [100, 50], [100, 50], [100, 50]])
    for step in range(3):
        desk.trade(step)
    quanta = 140_000 * 100
    desk.state.limits = replace(desk.state.limits, gross_exposure_max=quanta, gross_exposure_soft=quanta)
    order = desk.propose(3)[:1]
    last_order_prices = np.array([10_020, 10_020])
    assert order["quantity"].tolist() == [330]
    assert check(order, desk.state.portfolio, last_order_prices, desk.state.limits).tolist() == [Veto.NONE]


def test_a_hedged_pair_passes_the_risk_budget_one_by_one_as_in_a_batch(desk_of: MakeDesk) -> None:
    closes = np.repeat(100 + 10 * (np.arange(30) % 2), 2).reshape(-1, 2)
    desk = desk_of(fixed("np.array([1, -1])"), closes, var_budget_fraction=0.001)
    rows = desk.propose(29)
    desk.decide(rows[:1])
    desk.decide(rows[1:])
    assert (desk.vetoes, len(desk.state.open_decisions)) == ([], 2)


@pytest.mark.parametrize(
    ("answer", "limits", "options", "cuts"),
    [
        (fixed("1"), {}, {}, []),
        ("Targets(ones, sizes=0.1)", {}, {}, [Cut.BAND]),
        ("Targets(ones, sizes=1.0, rebalance=False)", {}, {}, [Cut.POSITION_LIMIT, Cut.ORDER_LIMIT]),
        (fixed("-1"), {"short_max_bps": 0}, {}, [Cut.SHORT_LIMIT]),
        (fixed("1"), {}, {"target_gross_fraction_max": 0.05}, [Cut.LEVERAGE]),
        (fixed("1"), {}, {"target_var_fraction_max": 0.0001}, [Cut.VALUE_AT_RISK]),
        (fixed("1"), {}, {"order_lots": 300}, [Cut.LOT_SIZE]),
        (fixed("1", "limit_prices=50.0"), {}, {}, [Cut.LIMIT_PRICE]),
        (fixed("1"), {"gross_exposure_max": 5 * 10**6, "gross_exposure_soft": 1}, {}, [Cut.EXPOSURE_LIMIT]),
        (
            "Targets(ones, sizes=1.0, rebalance=False)",
            {"short_max_bps": 0, "position_notional_max": 10**9, "order_notional_max": 10**9},
            {},
            [Cut.CASH],
        ),
    ],
)
def test_every_rule_that_reduces_a_trade_is_named(
    desk_of: MakeDesk, answer: str, limits: dict[str, int], options: dict[str, Any], cuts: list[Cut]
) -> None:
    desk = desk_of(answer, [105, 100], **options)
    desk.state.limits = replace(desk.state.limits, **limits)
    rows = desk.propose(1)
    assert [cut for mask in desk.trader.logged_cuts().values() for cut in cuts_in(mask)] == cuts
    assert (rows["quantity"].tolist() == [1000]) is (not cuts)


def test_a_small_position_grows_with_equity_beyond_the_starting_cash(desk_of: MakeDesk) -> None:
    desk = desk_of(fixed("1"), [100])
    desk.state.portfolio.cash = 140_000_000
    assert desk.trade(0) == [1400]


@pytest.mark.parametrize(("step_ns", "refused"), [(DAY_NS, []), (10**9, [(4, Veto.DAILY_LOSS)])])
def test_the_daily_loss_is_measured_in_market_days(desk_of: MakeDesk, step_ns: int, refused: list[Any]) -> None:
    """Each step loses 0.5 % of equity; together they exceed the limit."""
    signals = "[1, 1, 1, 0, 1][market.step]"
    desk = desk_of(fixed(signals), [100, 95, 90, 85, 85], step_ns=step_ns, daily_loss_fraction_max=0.01)
    desk.orders()
    assert desk.vetoes == refused


def test_the_order_rate_is_measured_in_market_seconds(desk_of: MakeDesk) -> None:
    desk = desk_of(fixed("1 - market.step % 2"), [[100, 100]] * 6, order_rate_max_s=1)
    for step in range(6):
        desk.trade(step)
        desk.trader.accepted(1, step)
    assert desk.vetoes == [(step, Veto.ORDER_RATE) for step in (0, 2, 4)], "only the second instrument's orders"


@pytest.mark.parametrize(("memory_veto", "refused"), [(False, []), (True, [(20, Veto.MEMORY)])])
def test_the_memory_vetoes_only_on_request(desk_of: MakeDesk, memory_veto: bool, refused: list[Any]) -> None:
    desk = desk_of(fixed("market.step == 20"), 100 + np.arange(21) % 2, memory_veto=memory_veto)
    trader = desk.trader
    rows = desk.propose(20)
    trader.remember([ClosedTrade(0, 1, 1, 20, 21, 10_000, 5_000, 0, -5_000, f"o{k}", f"c{k}", k) for k in range(8)])
    trader.learn()
    desk.decide(rows)
    assert desk.vetoes == refused


def test_the_state_hash_covers_the_tracks(desk_of: MakeDesk) -> None:
    state = desk_of(fixed("1"), [100]).state
    before = state.state_hash()
    hold = ProposalRow(0, 0, 100, 5, 1.0, 0, 0, Reason.OWN)
    state.tracks.decided(pack_proposals([hold]), [100], [0])
    assert state.state_hash() != before
