"""Draws the times of two settings as bars."""

from __future__ import annotations

from collections.abc import Sequence

from rich.cells import cell_len

from core.model.text.plain_text import duration
from tui.widgets.panel import Part, Row, fit

_TIME_CELLS = 11


def paired_bars(times_ms: Sequence[float], sides: Sequence[str], *, scale_ms: float, width: int) -> list[Row]:
    """Return a labelled bar for each of two settings, on a scale from zero to `scale_ms`."""
    label_cells = min(width // 3, max(map(cell_len, sides)))
    room = max(1, width - label_cells - _TIME_CELLS)
    rows: list[Row] = []
    for side, ms, style in zip(sides, times_ms, ("inside", "accent"), strict=True):
        bar = "▇" * round(room * ms / (scale_ms or 1.0)) or "▏"
        time = duration(ms) if ms else "did not run"
        rows.append((*fit([Part(side)], label_cells), Part(f" {bar} ", style), Part(time)))
    return rows
