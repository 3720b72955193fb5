"""Combines the agents' votes into one proposal per instrument."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.orders.rules import OrderGrid
from core.model.proposals import Reason
from core.model.state.limits import Limits
from core.model.state.portfolio import Portfolio
from core.model.state.shortfalls import Shortfall
from core.strategy.agents import AGENTS
from core.strategy.plan.books import books_at
from core.strategy.plan.orders import HEADROOM, Orders, Plan
from core.strategy.risk import Sizing
from kernels.step.weighing import combine_votes


@dataclass(frozen=True, slots=True)
class DecisionConfig:
    base_weights: tuple[float, ...] = (0.25, 0.25, 0.10, 0.10, 0.20, 0.10)
    """Agent weights in the order of `AGENTS`, before the memory's multipliers are applied."""
    full_signal: float = 0.45
    """Weighted vote at which a position has its full size."""
    gross_max: float = 1.5
    """Maximum sum of the absolute target weights, as a fraction of equity."""
    rebalance_fraction: float = 0.15
    """Half-width of the no-trade band around the target, as a fraction of the instrument's full size.

    Outside the band, a trade goes to the nearer edge rather than to the target. This is optimal under proportional
    costs (Davis and Norman 1990, Portfolio selection with transaction costs).
    """
    order_fraction_min: float = 0.02
    """Smallest order, a fraction of the instrument's full size."""
    limit_offset_bps: float = 20.0
    """Distance of the limit price from the close: enough to cross the spread while still limiting slippage.
    `Limits.price_band_bps` caps it."""
    closing_offset_bps: float = 60.0
    """Replaces `limit_offset_bps` for the orders that close all positions at the end of a recording."""
    limit_offset_ticks_min: int = 2
    """Minimum distance of the limit price from the close; at low prices a few basis points are less than a tick."""
    reasons: tuple[Reason, ...] = AGENTS
    """The agent that each column of votes belongs to; the tuple repeats if there are more columns."""
    zero_is_flat: bool = False
    """Whether a signal of exactly 0 closes the whole position, ignoring the no-trade band."""

    def __post_init__(self) -> None:
        if min(self.base_weights) < 0 or sum(self.base_weights) <= 0:
            raise ValueError(
                f"invalid agent weights base_weights = {self.base_weights}: none may be negative, and at least one "
                "must be positive"
            )
        if self.full_signal <= 0 or self.gross_max <= 0 or not 0 <= self.rebalance_fraction <= 1:
            raise ValueError(
                f"invalid {self}: full_signal and gross_max must be positive, and rebalance_fraction must be 0 to 1"
            )
        if not self.reasons:
            raise ValueError(f"invalid {self}: reasons must name at least one agent")
        if self.limit_offset_bps < 0 or self.closing_offset_bps < 0 or self.limit_offset_ticks_min < 0:
            raise ValueError(f"invalid {self}: the price offsets must not be negative")


@dataclass(frozen=True, slots=True)
class Combined:
    """The agents' combined signal for n instruments."""

    signal: NDArray[np.float64]
    """Each instrument's weighted vote, in [-1, 1]."""
    reason: NDArray[np.uint8]
    """For each instrument, the `Reason` of the agent that contributes most in the signal's direction, or NONE."""


def combine(
    votes: NDArray[np.float64], multipliers: NDArray[np.float64], config: DecisionConfig | None = None
) -> Combined:
    """Return the weighted mean of `votes`. The memory's `multipliers` scale the weights; both are [instruments,
    agents]."""
    chosen = config or DecisionConfig()
    votes, multipliers = np.asarray(votes, np.float64), np.asarray(multipliers, np.float64)
    base, reasons = np.array(chosen.base_weights, np.float64), np.frombuffer(bytes(chosen.reasons), np.uint8)
    if multipliers.shape != votes.shape or len(base) not in (1, votes.shape[1]):
        votes, multipliers, _ = np.broadcast_arrays(votes, multipliers, base)
        votes, multipliers = votes.copy(), multipliers.copy()
    signal, reason = np.empty(len(votes)), np.empty(len(votes), np.uint8)
    combine_votes(votes, multipliers, base, reasons, signal, reason)
    return Combined(signal, reason)


_USUAL_GROSS: Final = DecisionConfig().gross_max

OWN_DECISION: Final = DecisionConfig(base_weights=(1.0,), full_signal=1.0, reasons=(Reason.OWN,), zero_is_flat=True)
"""The configuration for user strategies. A full position needs a signal of 1, unlike with the built-in agents, whose
combined vote seldom gets that high."""


def target_weights(combined: Combined, sizing: Sizing, config: DecisionConfig | None = None) -> NDArray[np.float64]:
    """Return each target position as a signed fraction of equity, float64[n].
    A target is signal times size, scaled down to meet the gross exposure and value-at-risk limits."""
    chosen = config or DecisionConfig()
    weights, _, gross_scale = _wanted(combined, sizing, chosen)
    return weights * (sizing.scale * gross_scale)


def _wanted(combined: Combined, sizing: Sizing, config: DecisionConfig) -> tuple[NDArray[np.float64], float, float]:
    """Return the unscaled target weights, their gross sum, and the factor that brings that sum within `gross_max`."""
    weights = np.minimum(np.maximum(combined.signal / config.full_signal, -1.0), 1.0) * sizing.weight
    gross = float(np.add.reduce(np.abs(weights)))
    return weights, gross, min(1.0, config.gross_max / gross) if gross > 0.0 else 1.0


def plan_of_agents(
    step: int,
    marks: NDArray[np.int64],
    combined: Combined,
    sizing: Sizing,
    portfolio: Portfolio,
    limits: Limits,
    last_of_lap: bool,
    config: DecisionConfig | None = None,
    order_lots: Sequence[int] = (1,),
    grids: Sequence[OrderGrid] = (),
    *,
    shortfalls: Mapping[int, Shortfall] | None = None,
) -> Plan:
    """Plan the orders of the built-in agents; `core.strategy.planner` does that for a user's strategy.

    An order moves the position, with orders in flight counted as filled, to the edge of the no-trade band around its
    target. Within the band the row is a HOLD. The last step of a recording closes all positions.

    `marks` are this step's closes in ticks. Quantities are multiples of each instrument's `order_lots`. `grids` are the
    venue's order rules, if known.
    """
    chosen = config or DecisionConfig()
    steps = list(order_lots) * (len(marks) // len(order_lots))
    books = books_at(step, marks.tolist(), portfolio, with_history=False, order_lots=steps)
    if shortfalls:
        books = replace(books, shortfalls=shortfalls)
    orders = Orders(books, limits, chosen, steps, grids)
    weights, gross, gross_scale = _wanted(combined, sizing, chosen)
    # The limits are fixed amounts, so positions must stop growing with equity once they reach them.
    gross = min(chosen.gross_max, max(gross, _USUAL_GROSS))
    orders.set_scale(sizing.scale, gross_scale, HEADROOM * limits.gross_exposure_max / gross)
    instruments, signals = range(len(marks)), combined.signal.tolist()
    if last_of_lap:
        for at in instruments:
            orders.reach(at, 0)
    else:
        sizes = np.where(combined.signal != 0.0, sizing.weight, 0.0) if chosen.zero_is_flat else sizing.weight
        orders.aim(instruments, weights.tolist())
        orders.rebalance(instruments, sizes.tolist(), signals)
    orders.fit_cash()
    confidences = (combined.signal / chosen.full_signal).tolist()
    return orders.plan(confidences, combined.reason.tolist(), last_of_lap=last_of_lap)
