"""A node's texts about fits. Their types give the telemetry the facts, so that no client reads the wording."""

from __future__ import annotations

from datetime import datetime, timedelta
from enum import StrEnum
from typing import NamedTuple, Self


class Waiting(StrEnum):
    """The activity of a leader that postpones a step until its strategy is ready. Each begins with its `Duty`."""

    FOR_FIT = "leading, waiting for a fit"
    FOR_START = "leading, waiting for the strategy to start"


class FitId(NamedTuple):
    """Identifies the same fit on every node."""

    strategy: str
    last_bar_ns: int
    lap: int


class FittedText(str):
    """The text of the event that reports `fit`."""

    fit: FitId

    def __new__(cls, text: str, fit: FitId) -> Self:
        self = super().__new__(cls, text)
        self.fit = fit
        return self


def fitted_text(name: str, *, bars: int, last_bar_ns: int, duration_s: float, lap: int = 0) -> FittedText:
    """Return the event for a successful fit of the strategy `name`, whose last bar closed at `last_bar_ns`."""
    closed = datetime(1970, 1, 1) + timedelta(microseconds=last_bar_ns // 1_000)
    end = f"{closed:%Y-%m-%d %H:%M:%S} UTC"
    if lap:  # A recording repeats its times.
        end += f", lap {lap + 1:,}"
    # The duration comes first, because a narrow panel cuts the line.
    text = f"fitted in {fit_duration(duration_s)}: {name}, on the {bars:,} bars up to {end}"
    return FittedText(text, FitId(name, last_bar_ns, lap))


def fit_duration(duration_s: float) -> str:
    return f"{duration_s:,.1f} s" if duration_s >= 1 else f"{1e3 * duration_s:.0f} ms"
