"""Whatever the prices, costs and liquidity, a backtest on a spot account never borrows cash or shares."""

from __future__ import annotations

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from core.strategy.api import Market, Targets
from tests.support.market.backtests import HISTORY, run, strategy_of
from tests.support.market.spot import WHOLE_SPOT_ACCOUNT, write_market
from tests.support.tiers import sized

BARS = 70
INSTRUMENTS = 4


@pytest.mark.slow
@settings(max_examples=sized(20, full=60), deadline=None)
@given(
    seed=st.integers(0, 2**32),
    fill=st.sampled_from(["close", "next-open"]),
    form=st.sampled_from(["band", "no band", "limit prices"]),
    cash=st.sampled_from([1_000, 1_000_000]),
    fee_bps=st.sampled_from([0, 7.5, 1_000]),
    spread_bps=st.sampled_from([0, 2, 30]),
    depth_fraction=st.sampled_from([0.03, 100]),
    halts=st.sampled_from(["", "A:5-20"]),
)
def test_spot_cash_is_never_negative(
    tmp_path_factory: pytest.TempPathFactory,
    seed: int,
    fill: str,
    form: str,
    cash: int,
    fee_bps: float,
    spread_bps: float,
    depth_fraction: float,
    halts: str,
) -> None:
    random = np.random.default_rng(seed)
    prices = 20 * np.exp(random.normal(0, 0.06, (2 * BARS, INSTRUMENTS)).cumsum(axis=0))
    closes = prices[1::2].copy()
    closes[HISTORY + 10 : HISTORY + 13, 1] = np.nan
    data = write_market(tmp_path_factory.mktemp("spot") / "prices.csv", closes, opens=prices[::2])
    signals = random.integers(-1, 2, (BARS, INSTRUMENTS))
    offsets = random.uniform(0.99, 1.01, (BARS, INSTRUMENTS))

    def wish(market: Market):
        limits = market.closes[:, -1] * offsets[market.step] if form == "limit prices" else None
        return Targets(signals[market.step // 2], sizes=0.9, rebalance=form == "band", limit_prices=limits)

    flags = WHOLE_SPOT_ACCOUNT | {
        "starting_cash": cash,
        "venue_fee_bps": fee_bps,
        "venue_spread_bps": spread_bps,
        "venue_depth_notional": depth_fraction * cash,
        "venue_halts": halts,
    }
    outcome = run(strategy_of(wish), data, fill, **flags)
    orders = outcome.orders
    assert orders["filled_lots"].any()
    spent = (orders["side"] * orders["value_quanta"] + orders["fee_quanta"]).cumsum()
    assert spent.max() <= round(cash / outcome.data.spec.quantum)
    for instrument in range(INSTRUMENTS):
        own = orders[orders["instrument"] == instrument]
        assert ((own["side"] * own["filled_lots"]).cumsum() >= 0).all()
