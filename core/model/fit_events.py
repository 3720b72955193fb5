"""The texts about fits that nodes write and clients recognise. Recordings store them, so they must not change."""

from __future__ import annotations

import re
from typing import Final

WAITING_FOR_FIT: Final = "leading, waiting for a fit"
"""The `NodeStatus.activity` of a leader that postpones a step until the model is ready."""
_FITTED: Final = re.compile(r"fitted in [\d,.]+ m?s: (.{1,200}), on the [\d,]+ bars before step (-?[\d,]{1,30})")


def fitted_text(name: str, *, bars: int, first_step: int, duration_s: float) -> str:
    """Return the event for a successful fit of the strategy `name`, whose model serves from `first_step` on."""
    # The duration comes first, because a narrow panel cuts the line.
    return f"fitted in {fit_duration(duration_s)}: {name}, on the {bars:,} bars before step {first_step:,}"


def fit_duration(duration_s: float) -> str:
    return f"{duration_s:,.1f} s" if duration_s >= 1 else f"{1e3 * duration_s:.0f} ms"


def reported_fit(text: str) -> tuple[str, str] | None:
    """Return the strategy and the step that a `fitted_text` names; None for any other text."""
    found = _FITTED.fullmatch(text)
    return None if found is None else (found[1], found[2])
