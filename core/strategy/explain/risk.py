"""Measures a step's risk in the same way as the checks that limit it."""

from __future__ import annotations

from operator import mul

import numpy as np

from core.market.spec import MarketSpec
from core.model.signals import Gauge, GaugeKind
from core.model.signals.stored import VAR_LEVEL
from core.runtime.settings import Settings
from core.strategy.explain.facts import StepFacts
from core.strategy.sizing import value_at_risk_or_floor


def gauges(facts: StepFacts, spec: MarketSpec, settings: Settings) -> tuple[Gauge, ...]:
    """Return each measure of risk before the step's orders. Exposure counts open orders in the worst way."""
    books = facts.books
    limits = facts.limits
    values = list(map(mul, books.worst_lots(), books.closes))
    largest = max(values)
    symbol = spec.symbols[values.index(largest)] if largest else ""
    loss = 1.0 - books.equity / facts.day_equity_quanta if facts.day_equity_quanta > 0 else None
    of_targets = _value_at_risk(facts, facts.plan.targets)
    return (
        Gauge(GaugeKind.TARGET_VALUE_AT_RISK, of_targets, settings.target_var_fraction_max),
        Gauge(GaugeKind.VALUE_AT_RISK, _value_at_risk(facts, books.held_lots), settings.var_budget_fraction),
        Gauge(GaugeKind.EXPOSURE, sum(values) * spec.quantum, limits.gross_exposure_max * spec.quantum),
        Gauge(GaugeKind.LARGEST_POSITION, largest * spec.quantum, limits.position_notional_max * spec.quantum, symbol),
        Gauge(GaugeKind.DAILY_LOSS, loss, settings.daily_loss_fraction_max),
    )


def _value_at_risk(facts: StepFacts, lots: list[int]) -> float | None:
    books = facts.books
    if books.equity <= 0:
        return None
    weights = np.array(lots, np.float64) * np.array(books.closes, np.float64) / float(books.equity)
    return value_at_risk_or_floor(facts.prices.inputs.returns, weights, 0.0, VAR_LEVEL)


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
    return loss > value_at_risk_or_floor(returns[:-1], values, 0.0, VAR_LEVEL)
