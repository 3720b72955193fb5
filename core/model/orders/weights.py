"""How a proposal records the weight to which a strategy's `Weights` rebalance an instrument.

The weight's sign is the proposal's reason, and its size takes the place of the confidence. The nodes thus sign it with
the proposal, and a new leader learns from the log whether the weights have changed.
"""

from __future__ import annotations

from typing import Final

from core.model.proposals import Reason

PPM: Final = 1_000_000
"""Weights are recorded in millionths of equity."""
REBALANCE_REASONS: Final = frozenset((Reason.LONG_WEIGHT.value, Reason.SHORT_WEIGHT.value))
WEIGHT_REASONS: Final = REBALANCE_REASONS | {Reason.KEPT_WEIGHT.value}
_FULL_PPM: Final = 1 << 24
"""The weight of a confidence of 1. A float32 holds every smaller number of millionths exactly."""


def reason_of(weight: float) -> int:
    return (Reason.SHORT_WEIGHT if weight < 0 else Reason.LONG_WEIGHT).value


def confidence_of(weight: float) -> float:
    return round(abs(weight) * PPM) / _FULL_PPM


def recorded_weight_ppm(reason: int, confidence: float) -> int:
    """Return the signed weight of a proposal with one of `REBALANCE_REASONS`; 0 if its confidence is invalid."""
    size_ppm = round(confidence * _FULL_PPM) if 0.0 <= confidence <= 1.0 else 0
    return -size_ppm if reason == Reason.SHORT_WEIGHT else size_ppm
