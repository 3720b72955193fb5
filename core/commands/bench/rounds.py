"""Validation of `--rounds`, shared by the benchmarks."""

from __future__ import annotations

from core.runtime.settings import ConfigError


def check_rounds(rounds: int) -> None:
    """Raise ConfigError if there are too few rounds for a confidence interval."""
    from core.bench.rows import ROUNDS_MIN

    if rounds < ROUNDS_MIN:
        raise ConfigError(f"--rounds {rounds}: must be at least {ROUNDS_MIN} to compute a 95 % interval")
