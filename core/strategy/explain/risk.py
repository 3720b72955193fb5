"""Measures a step's risk in the same way as the checks that limit it."""

from __future__ import annotations

import math
from operator import mul

import numpy as np

from core.model.market.spec import MarketSpec
from core.model.signals import Gauge, GaugeKind
from core.model.state.limits import limit_in_money
from core.session.settings import Settings
from core.strategy.explain.facts import StepFacts
from core.strategy.planner import Wishes
from core.strategy.risk import value_at_risk_or_floor


def gauges(facts: StepFacts, spec: MarketSpec, settings: Settings) -> tuple[Gauge, ...]:
    """Return each measure of risk before the step's orders. Exposure counts open orders in the worst way."""
    books = facts.books
    limits = facts.limits
    values = list(map(mul, books.worst_lots(), books.closes))
    largest = max(values)
    symbol = spec.symbols[values.index(largest)] if largest else ""
    loss = 1.0 - books.equity / facts.day_equity_quanta if facts.day_equity_quanta > 0 else None
    of_targets = _value_at_risk(facts, facts.plan.targets)
    if isinstance(facts.intent, Wishes):
        risk_limits = facts.intent.risk_limits
    else:
        risk_limits = settings.risk_limits(are_sizes_stated=False)
    gross_max = limit_in_money("gross_exposure_max", limits.gross_exposure_max, spec.quantum)
    position_max = limit_in_money("position_notional_max", limits.position_notional_max, spec.quantum)
    return (
        Gauge(GaugeKind.TARGET_VALUE_AT_RISK, of_targets, _if_finite(risk_limits.target_var_max)),
        Gauge(GaugeKind.VALUE_AT_RISK, _value_at_risk(facts, books.held_lots), _if_finite(risk_limits.var_budget)),
        Gauge(GaugeKind.EXPOSURE, sum(values) * spec.quantum, _if_finite(gross_max)),
        Gauge(GaugeKind.LARGEST_POSITION, largest * spec.quantum, _if_finite(position_max), symbol),
        Gauge(GaugeKind.DAILY_LOSS, loss, facts.daily_loss_max),
    )


def _if_finite(limit: float) -> float | None:
    return limit if math.isfinite(limit) else None


def _value_at_risk(facts: StepFacts, lots: list[int]) -> float | None:
    books = facts.books
    if books.equity <= 0:
        return None
    weights = np.array(lots, np.float64) * np.array(books.closes, np.float64) / float(books.equity)
    return value_at_risk_or_floor(facts.prices.inputs.returns, weights, 0.0)


def is_breach(facts: StepFacts) -> bool | None:
    """Return whether the positions lost more in this step than their value at risk at the previous close.

    The value at risk comes from the earlier returns alone. Return None without a position.
    """
    books = facts.books
    if not any(books.held_lots):
        return None
    returns = facts.prices.inputs.returns
    values = np.array(books.held_lots, np.float64) * np.array(books.closes, np.float64) / (1.0 + returns[-1])
    loss = -float(returns[-1] @ values)
    return loss > value_at_risk_or_floor(returns[:-1], values, 0.0)
