"""After a change of weights that no limit cuts, each position is within a lot of its weight, and the fees are paid."""

from __future__ import annotations

import math
from dataclasses import replace

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from core.model.market.spec import Instrument
from core.model.state.limits import limits_for_equity
from core.model.state.portfolio import Fill, Portfolio
from core.model.state.position_tracks import PositionTracks
from core.session.settings import Settings
from core.strategy.api import Weights
from core.strategy.ensemble import Said
from core.strategy.plan.books import books_at
from core.strategy.planner import Planner
from core.strategy.user.answers import checked_answer
from tests.support.state.machine import SPEC
from tests.support.tiers import sized

pytestmark = pytest.mark.slow

N = 4
SYMBOLS = tuple(f"S{at}" for at in range(N))


def each(values: st.SearchStrategy[int]) -> st.SearchStrategy[list[int]]:
    return st.lists(values, min_size=N, max_size=N)


@settings(max_examples=sized(50, full=150), deadline=None)
@given(
    steps=st.lists(st.tuples(each(st.integers(-9, 9)), each(st.integers(90, 110))), min_size=1, max_size=6),
    prices=each(st.integers(1, 500)),
    order_lots=each(st.sampled_from([1, 7, 100])),
    cash=st.integers(10**6, 10**11),
    fee_bps=st.sampled_from([0, 10, 100]),
    is_spot=st.booleans(),
)
def test_each_position_is_within_a_lot_of_its_weight(
    steps: list[tuple[list[int], list[int]]],
    prices: list[int],
    order_lots: list[int],
    cash: int,
    fee_bps: int,
    is_spot: bool,
) -> None:
    spec = replace(SPEC, instruments=tuple(map(Instrument, range(N), SYMBOLS)), order_lots=tuple(order_lots))
    planner = Planner(spec, Settings(venue_fee_bps=fee_bps, venue_spread_bps=0))
    planner.cash.at_close = True
    limits = replace(limits_for_equity(10**14), short_max_bps=0 if is_spot else 10_000)
    portfolio = Portfolio(N, cash)
    tracks = PositionTracks(N)
    previous = np.zeros(N)
    for step, (parts, moves) in enumerate(steps):
        weights = (np.abs(parts) if is_spot else np.array(parts)) / max(sum(map(abs, parts)), 10)
        closes = np.multiply(prices, moves)
        answer = checked_answer(Weights(weights), SYMBOLS, is_spot=is_spot)
        said = Said(answer.signals[:, None], np.ones(1), answer.sizes[:, None], None, False, answer.options)
        books = books_at(step, closes.tolist(), portfolio, tracks)
        plan = planner.plan(books, said, limits, np.ones((N, 30)))
        tracks.decided(plan.proposals, books.closes, books.held_lots)
        for order in plan.orders:
            at = order.instrument
            lots = order.quantity
            fee = math.floor(lots * books.closes[at] * fee_bps / 10_000)
            portfolio.apply([Fill(f"{step}-{at}", step + 1, at, order.side, lots, books.closes[at], fee, step)])
        if (weights == previous).all():
            assert not any(side and held for side, held in zip(plan.sides, books.held_lots, strict=True))
            continue
        previous = weights
        lot_values = closes * order_lots
        # Rounding to lots changes the fees, and with them the equity that the weights refer to.
        slack = lot_values.sum() * fee_bps / 10_000 + N
        errors = np.abs(portfolio.positions * closes - weights * portfolio.equity(closes))
        assert (errors <= lot_values + slack).all()
        assert portfolio.cash >= 0 or weights.min() < 0
