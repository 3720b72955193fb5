"""Random variation of waits, so that the processes of a swarm do not all act at once."""

from __future__ import annotations

from random import SystemRandom


def jitter(low: float, high: float) -> float:
    """Return a random number in this range. The global generator is left alone, because a strategy's `start` may be
    using it in another thread, with the same seed on every node."""
    return SystemRandom().uniform(low, high)
