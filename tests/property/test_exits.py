"""No protection keeps a position whose target is zero or on the other side of zero."""

from __future__ import annotations

import tempfile
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import numpy as np
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from core.model.state.signed_changes import TradingState
from core.strategy.decide import Combined
from tests.support.state.desk import Desk
from tests.support.tiers import sized

pytestmark = pytest.mark.slow
AMOUNTS = st.sampled_from([1, 50_000, 2_000_000, 10**9])
"""In quanta: below one lot, a few lots, a fraction of the position, and ample."""
HISTORY = [[101, 101], [100, 100]] * 10
"""Prices must move: otherwise nothing is at risk, and the built-in agents take no position."""
LOSING_REVERSAL = {
    "sides": [1, 1],
    "against": [1.0, 1.0],
    "opened": 1.0,
    "rebalance": True,
    "close": 60,
    "amounts": (10**9,) * 3,
    "short_max_bps": 10_000,
    "trading": TradingState.ACTIVE,
    "daily_loss": 1e-6,
    "var_budget": 0.1,
    "order_rate": 5_000,
    "order_lots": 1,
}


@pytest.mark.parametrize("is_built_in", [False, True])
@settings(max_examples=sized(50, full=150), deadline=None)
@example(**LOSING_REVERSAL)
@given(
    sides=st.lists(st.sampled_from([-1, 1]), min_size=2, max_size=2),
    against=st.lists(st.sampled_from([0.0, 0.01, 0.5, 1.0]), min_size=2, max_size=2),
    opened=st.sampled_from([0.1, 1.0]),
    rebalance=st.booleans(),
    close=st.sampled_from([60, 100, 150]),
    amounts=st.just((10**9,) * 3) | st.tuples(AMOUNTS, AMOUNTS, AMOUNTS),
    short_max_bps=st.sampled_from([0, 100, 10_000]),
    trading=st.sampled_from([TradingState.ACTIVE, TradingState.REDUCING]),
    daily_loss=st.sampled_from([1e-6, 0.25]),
    var_budget=st.sampled_from([1e-6, 0.1]),
    order_rate=st.sampled_from([1, 5_000]),
    order_lots=st.sampled_from([1, 10]),
)
def test_a_position_shrinks_whenever_its_target_is_zero_or_beyond(
    is_built_in: bool,
    sides: list[int],
    against: list[float],
    opened: float,
    rebalance: bool,
    close: int,
    amounts: tuple[int, int, int],
    short_max_bps: int,
    trading: TradingState,
    daily_loss: float,
    var_budget: float,
    order_rate: int,
    order_lots: int,
) -> None:
    signals = [-side * strength for side, strength in zip(sides, against, strict=True)]
    answer = f"Targets({signals}, sizes=0.1, rebalance={rebalance})"
    if is_built_in:  # their no-trade band is part of their signal, so they start outside it
        answer, opened = "", 1.0
    agents = patch(
        "core.strategy.methods.agents.combine", return_value=Combined(np.array(signals), np.ones(2, np.uint8))
    )
    risk = {"daily_loss_fraction_max": daily_loss, "var_budget_fraction": var_budget, "order_rate_max_s": order_rate}
    with tempfile.TemporaryDirectory() as folder, agents:
        desk = Desk(Path(folder), answer, [*HISTORY, [close, close]], order_lots=order_lots, **risk)
        state, before = desk.state, [round(side * opened * 1_000) for side in sides]
        for at, lots in enumerate(before):
            state.portfolio.transfer(at, lots, -lots * 10_000, 10_000)
        order_max, position_max, gross_max = amounts
        state.limits = replace(
            state.limits,
            order_notional_max=order_max,
            position_notional_max=position_max,
            gross_exposure_max=gross_max,
            gross_exposure_soft=gross_max,
            short_max_bps=short_max_bps,
        )
        state.trading = trading
        desk.trade(len(HISTORY))
        desk.trader.close()
    for side, held, now in zip(sides, before, state.portfolio.positions.tolist(), strict=True):
        assert side * now < side * held, desk.vetoes
        assert side * now >= 0 or trading is TradingState.ACTIVE
