"""Kernels that weight the agents' votes by similar past trades, and form a combined signal or a node's opinions."""

from __future__ import annotations

from typing import Any, Final

import numpy as np

from kernels.step.declare import FLOAT, INTEGER, fills, kernel, reads
from kernels.step.market import LEAST, clipped

_TRADES: Final = reads(2, np.float32), reads(3, np.float32), reads(2, np.int8), reads(2, np.float32)
"""The types of the similarity, agents' votes, side and outcome of k similar past trades per instrument.

Each array is [instruments, k]; the votes have a third axis for the agents.
"""


@kernel("weighing", *_TRADES, FLOAT, FLOAT, FLOAT, FLOAT, fills(2))
def rate_agents(
    similarity: Any,
    votes: Any,
    sides: Any,
    outcomes: Any,
    strength: float,
    prior: float,
    low: float,
    high: float,
    multipliers: Any,
) -> None:
    """Fill `multipliers` [instruments, agents] with a weight for how well each agent voted in similar past trades."""
    n, k, agents = votes.shape
    for at in range(n):
        for agent in range(agents):
            right = spoken = 0.0
            for j in range(k):
                vote = np.float64(similarity[at, j]) * np.float64(votes[at, j, agent])
                right += vote * np.float64(sides[at, j]) * np.float64(outcomes[at, j])
                spoken += abs(vote)
            multipliers[at, agent] = clipped(1.0 + strength * right / (spoken + prior), low, high)


@kernel("weighing", reads(2, np.float32), reads(2, np.int8), reads(2, np.float32), reads(1, np.int8), fills(2))
def rate_side(similarity: Any, sides: Any, outcomes: Any, side: Any, record: Any) -> None:
    """Rate each instrument's `side` by the similar past trades on that side.

    Row 0 of `record` receives their similarity-weighted mean outcome, and row 1 their summed similarity.
    """
    n, k = similarity.shape
    for at in range(n):
        total = evidence = 0.0
        for j in range(k):
            if sides[at, j] == side[at]:
                total += np.float64(similarity[at, j]) * np.float64(outcomes[at, j])
                evidence += np.float64(similarity[at, j])
        record[0, at], record[1, at] = total / max(evidence, 1e-9), evidence


@kernel("weighing", reads(2), reads(2), reads(1), reads(1, np.uint8), fills(1), fills(1, np.uint8))
def combine_votes(votes: Any, multipliers: Any, base: Any, reasons: Any, signal: Any, reason: Any) -> None:
    """Fill `signal` with each instrument's weighted mean vote, and `reason` with the top contributor's reason code.

    `votes` and `multipliers` are [instruments, agents]. An agent's weight is its `base` times its multiplier. `base`
    and `reasons` repeat if they are shorter than the number of agents.
    """
    n, k = votes.shape
    for at in range(n):
        total = weights = most = least = 0.0
        buyer = seller = 0
        for agent in range(k):
            weight = base[agent % len(base)] * multipliers[at, agent]
            say = weight * votes[at, agent]
            total, weights = total + say, weights + weight
            if say > most:
                most, buyer = say, agent
            elif say < least:
                least, seller = say, agent
        signal[at] = total / max(weights, LEAST)
        reason[at] = reasons[(buyer if total > 0.0 else seller) % len(reasons)] if total != 0.0 else 0


_OPINIONS: Final = fills(1, np.int8), fills(1, np.float32), fills(1, np.uint8)


@kernel("weighing", reads(1), reads(1, np.bool_), FLOAT, FLOAT, INTEGER, *_OPINIONS)
def form_opinions(
    signal: Any, is_fresh: Any, hold_below: float, full: float, stale: int, side: Any, confidence: Any, veto: Any
) -> None:
    """Derive each instrument's `side` and `confidence` from its `signal`.

    An instrument for which `is_fresh` is false gets only the `veto` code `stale`.
    """
    for at in range(len(signal)):
        if not is_fresh[at]:
            veto[at] = stale
            continue
        strength = abs(signal[at])
        if strength >= hold_below and strength > 0.0:
            side[at] = 1 if signal[at] > 0.0 else -1
        confidence[at] = min(strength / full, 1.0)
