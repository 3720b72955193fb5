"""The limits on risk that are in force: those that the user has set, and the defaults for the others."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Final

STRATEGY_DEFAULTS: Final = {"account": "spot", "default_limits": "none"}
"""The values that replace the usual defaults if the user has a strategy."""


@dataclass(frozen=True, slots=True)
class RiskLimits:
    """Limits as fractions of the current equity; infinite where there is none."""

    target_gross_max: float = math.inf
    """Largest sum of the absolute targets."""
    target_var_max: float = math.inf
    """Largest value at risk of the targets."""
    var_budget: float = math.inf
    """Value at risk of the positions beyond which orders are vetoed."""


CAUTIOUS: Final = RiskLimits(target_gross_max=1.5, target_var_max=0.03, var_budget=0.10)
UNLIMITED: Final = RiskLimits()
