"""The time limits that the trial (`core.strategy.trial`), a node and a backtest's warnings share."""

from __future__ import annotations

from typing import Final

IMPORT_CPU_MAX_S: Final = 12.0
IMPORT_MAX_S: Final = 40.0
"""Limit on an import's elapsed time; it catches imports that sleep or block."""
START_MAX_S: Final = 120.0
"""Limit on the `start` of a strategy that is not fitted."""
