"""The texts about fits that nodes write and clients recognise. Recordings store them, so they must not change."""

from __future__ import annotations

import re
from datetime import datetime, timedelta
from typing import Final

WAITING_FOR_FIT: Final = "leading, waiting for a fit"
"""The `NodeStatus.activity` of a leader that postpones a step until the model is ready."""
WAITING_FOR_START: Final = "leading, waiting for the strategy to start"
"""The corresponding activity if no strategy is fitted."""
_FITTED: Final = re.compile(r"fitted in [\d,.]+ m?s: (.{1,200}), on the [\d,]+ bars up to (.{1,60})")


def fitted_text(name: str, *, bars: int, last_bar_ns: int, duration_s: float, lap: int = 0) -> str:
    """Return the event for a successful fit of the strategy `name`, whose last bar closed at `last_bar_ns`."""
    closed = datetime(1970, 1, 1) + timedelta(microseconds=last_bar_ns // 1_000)
    end = f"{closed:%Y-%m-%d %H:%M:%S} UTC"
    if lap:  # A recording repeats its times.
        end += f", lap {lap + 1:,}"
    # The duration comes first, because a narrow panel cuts the line.
    return f"fitted in {fit_duration(duration_s)}: {name}, on the {bars:,} bars up to {end}"


def fit_duration(duration_s: float) -> str:
    return f"{duration_s:,.1f} s" if duration_s >= 1 else f"{1e3 * duration_s:.0f} ms"


def reported_fit(text: str) -> tuple[str, str] | None:
    """Return the strategy and the last bar that a `fitted_text` names; None for any other text."""
    found = _FITTED.fullmatch(text)
    return None if found is None else (found[1], found[2])
