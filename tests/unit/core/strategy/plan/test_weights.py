"""When `Weights` are rebalanced, and to which quantities. Every step has a new leader, which knows only the log."""

from __future__ import annotations

import math
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from numpy.typing import ArrayLike

from core.model.proposals import Reason, Veto
from core.model.state.entries import encode_trading_change
from core.model.state.signed_changes import TradingChange, TradingState, sign_flatten, sign_trading
from core.session.store import OPERATOR_ID
from tests.support.state.desk import Desk
from tests.support.state.machine import KEYS, committed

pytestmark = pytest.mark.slow

DRIFT = [[100, 100], [125, 100], [125, 100], [125, 100]]
"""With 1,000 shares of each, the equity rises to 1,025,000, of which a tenth is 820 and 1,025 shares."""


def desk_of(folder: Path, answer: str, closes: ArrayLike, **settings: Any) -> Desk:
    return Desk(folder, answer, closes, **{"venue_fee_bps": 0, "venue_spread_bps": 0} | settings)


def trades(desk: Desk, first: int = 0) -> dict[int, list[int]]:
    """Return the signed lots by instrument of each step that has an order."""
    found = {}
    for step in range(first, desk.steps):
        desk.change_leader()
        if any(lots := desk.trade(step)):
            found[step] = lots
    return found


def sign(message: bytes) -> bytes:
    return KEYS[OPERATOR_ID].sign(message).signature


def operate(desk: Desk, change: TradingChange) -> None:
    assert not desk.state.apply(committed(desk.state.applied_index + 1, encode_trading_change(change))).problem


@pytest.mark.parametrize(
    ("answer", "later"),
    [
        ("Weights([0.1, 0.1])", {}),
        ("Weights([0.1000005 + 1e-12 * (-1) ** market.step, 0.1])", {}),
        ("Weights([0.1, 0.1], rebalance=market.step == 2)", {2: [-180, 25]}),
        ("Weights([0.1, 0.1], rebalance=True)", {1: [-180, 25]}),
        ("Weights([0.1, 0.1], tolerance=0.021)", {1: [-180, 25]}),
        ("Weights([0.1, 0.1], tolerance=0.022)", {}),
        ("Weights([0.1, 0.1], tolerance={'S1': 0.01})", {}),
        ("Weights([0.1, 0.1 if market.step < 2 else 0.2])", {2: [-180, 1_050]}),
        ("Weights([0.1, 0.1 if market.step < 2 else -0.02])", {2: [-180, -1_205]}),
        ("Weights([0.1, 0.1] if market.step < 2 else {'S0': 0.1})", {2: [-180, -1_000]}),
        ("Weights([0.1, np.nan if market.step == 2 else 0.1])", {}),
        ("0 * ones if market.step == 2 else Weights([0.1, 0.1])", {2: [-1_000, -1_000], 3: [820, 1_025]}),
        ("Targets(ones, 0.1, rebalance=False) if market.step == 2 else Weights([0.1, 0.1])", {3: [-180, 25]}),
    ],
)
def test_positions_drift_until_the_whole_portfolio_is_rebalanced(
    tmp_path: Path, answer: str, later: dict[int, list[int]]
) -> None:
    desk = desk_of(tmp_path, answer, DRIFT)
    assert trades(desk) == {0: [1_000, 1_000], **later}
    assert not desk.vetoes


def test_a_partial_fill_and_the_order_limit_only_delay_the_targets(tmp_path: Path) -> None:
    desk = desk_of(tmp_path, "Weights([0.1, 0.22])", DRIFT)
    assert desk.trade(0, fraction=0.5) == [1_000, 1_422]
    assert trades(desk, 1) == {1: [500, 1_422], 2: [0, 67]}


def test_a_position_at_its_limit_does_not_count_as_drift(tmp_path: Path) -> None:
    desk = desk_of(tmp_path, "Weights([0.1, 0.6], tolerance=0.05)", DRIFT)
    assert trades(desk) == {0: [1_000, 1_422], 1: [0, 953]}


def test_a_rebalance_that_a_halt_denied_is_completed_afterwards(tmp_path: Path) -> None:
    desk = desk_of(tmp_path, "Weights([0.1, 0.1], rebalance=market.step == 1)", DRIFT)
    desk.trade(0)
    operate(desk, sign_trading(TradingState.HALTED, 1, OPERATOR_ID, "", sign))
    desk.trade(1)
    assert desk.vetoes == [(1, Veto.HALTED)] * 2
    operate(desk, sign_trading(TradingState.ACTIVE, 2, OPERATOR_ID, "", sign))
    assert trades(desk, 2) == {2: [-180, 25]}


def test_flatten_leaves_the_other_positions_alone(tmp_path: Path) -> None:
    desk = desk_of(tmp_path, "Weights([0.1, 0.1 if market.step < 2 else 0.12])", DRIFT)
    desk.trade(0)
    operate(desk, sign_flatten((1,), "", 1, OPERATOR_ID, sign))
    assert desk.trade(1, fraction=0.5) == [0, -1_000]
    assert desk.trade(2) == [0, -500]
    operate(desk, sign_trading(TradingState.ACTIVE, 2, OPERATOR_ID, "", sign))
    assert trades(desk, 3) == {3: [-180, 1_230]}, "the change of weight counts only now"


@pytest.mark.parametrize(("price", "lots"), [(200, 500), (50, 2_000)])
def test_resume_reopens_a_position_at_the_price_of_that_day(tmp_path: Path, price: int, lots: int) -> None:
    desk = desk_of(tmp_path, "Weights([0.1])", [100, 100, 100, price, price])
    desk.trade(0)
    operate(desk, sign_flatten((0,), "", 1, OPERATOR_ID, sign))
    desk.trade(1)
    desk.trade(2)
    operate(desk, sign_trading(TradingState.ACTIVE, 2, OPERATOR_ID, "", sign))
    assert trades(desk, 3) == {3: [lots]}


@pytest.mark.parametrize("target", [2**63 - 1, -(2**63), 2_300])
@pytest.mark.parametrize(
    ("reason", "confidence"), [(Reason.KEPT_WEIGHT, 1.0), (Reason.LONG_WEIGHT, math.nan), (Reason.SHORT_WEIGHT, 1e38)]
)
def test_the_next_leader_does_not_pursue_the_absurd_target_of_a_faulty_one(
    tmp_path: Path, target: int, reason: Reason, confidence: float
) -> None:
    desk = desk_of(tmp_path, "Weights([0.1])", [100] * 4)
    desk.trade(0)
    rows = desk.propose(1)
    rows["target"] = target
    rows["reason"] = reason
    rows["confidence"] = confidence
    desk.decide(rows)
    assert trades(desk, 2) == {}


def test_a_leader_that_takes_over_half_a_rebalance_proposes_the_same_rest(tmp_path: Path) -> None:
    desk = desk_of(tmp_path, "Weights([0.2 if market.step else 0.1, 0.1])", DRIFT)
    desk.trade(0)
    rows = desk.propose(1)
    assert rows["quantity"].tolist() == [640, 25]
    desk.decide(rows[:1])
    desk.change_leader()
    assert desk.propose(1).tolist() == rows.tolist()


def test_a_stopped_share_stays_in_cash_until_its_weight_has_been_zero(tmp_path: Path) -> None:
    answer = "Weights([[0.1, 0.1, 0.12, 0.12, 0, 0.1][market.step], 0.1], market.step == 3, stop_loss=0.05)"
    desk = desk_of(tmp_path, answer, [[100, 100], *[[90, 100]] * 5])
    assert trades(desk) == {0: [1_000, 1_000], 1: [-1_000, 0], 3: [0, -10], 5: [1_100, 0]}


def test_a_purchase_that_the_cash_cannot_complete_does_not_spend_a_later_stop(tmp_path: Path) -> None:
    desk = desk_of(tmp_path, "Weights([0.5, 0.5], stop_loss=0.05)", [[100, 100], [125, 100], *[[125, 90]] * 2])
    large = 10**12
    desk.state.limits = replace(
        desk.state.limits, order_notional_max=large, position_notional_max=large, short_max_bps=0
    )
    desk.trade(0, fraction=0.5)
    desk.trade(1)
    first, second = desk.state.portfolio.positions.tolist()
    assert 4_700 < first < 4_750
    assert trades(desk, 2) == {2: [0, -second]}


def test_a_spot_account_refuses_short_weights(tmp_path: Path) -> None:
    desk = desk_of(tmp_path, "Weights([0.1, -0.1])", DRIFT, account="spot")
    assert desk.trade(0) == [0, 0]
    assert "cannot sell short" in desk.events[-1]


def test_within_bar_is_logged_for_the_instruments_with_a_stop(tmp_path: Path) -> None:
    desk = desk_of(tmp_path, "Weights([0.1, 0.1], stop_loss={0: 0.05}, within_bar=True)", DRIFT)
    desk.trade(0)
    assert [each.within_bar for each in desk.state.tracks.latest.distances] == [True, False]
