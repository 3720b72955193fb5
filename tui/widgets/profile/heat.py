"""A heat map of one span's latency, one column per second, one row per latency range, darker for more cycles."""

from __future__ import annotations

import numpy as np

from core.observe.analysis.percentiles import BUCKETS, SpanHeat, bucket_ms
from core.observe.analysis.stages import plain_name
from tui.figures import milliseconds
from tui.view import View
from tui.widgets.panel import EMPTY, Panel, Part, Row, row_of

SHADES = " ░▒▓█"
"""Shades for the share of one second's cycles: none, up to 10 %, 25 %, 50 %, more. Readable without colour."""
_SHARES = np.array([0.0, 0.1, 0.25, 0.5])
LABEL_CELLS = 9


class HeatPanel(Panel):
    """The latency heat map of one span. `[` and `]` select the previous and next span."""

    def heading(self, view: View) -> str:
        span = view.chosen_span if view.heat is None else view.heat.span
        name = span if view.is_unfolded else f"“{plain_name(span)}”"
        return f"Duration of {name} over time"

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        keys = (
            Part(" [ ", "key", "app.choose(-1)"),
            Part(" ] ", "key", "app.choose(1)"),
            Part(" other part  ", "muted"),
        )
        heat = view.heat
        seconds = max(0, width - LABEL_CELLS)
        if heat is None or not heat.counts[-seconds:].any():
            return [keys, (Part("this part has not run yet", "muted"),)]
        lines = heat_lines(heat, seconds, max(1, height - 2))
        out = [EMPTY] * (height - 2 - len(lines))
        for label, cells in lines:
            out.append((Part(f"{label} ms ".rjust(LABEL_CELLS), "muted"), Part(cells, "time")))
        shown = min(seconds, heat.counts.shape[0])
        oldest = Part(" " * (width - shown) + f"{shown} s ago", "muted")
        legend = Part("░ ▒ ▓ █ up to 10, 25, 50, 100% of a second's cycles", "muted")
        return [*out, row_of((oldest,), (Part("now", "muted"),), width), (*keys, legend)]


def heat_lines(heat: SpanHeat, seconds: int, height: int) -> list[tuple[str, str]]:
    """Return at most `height` lines, slowest first, each as (lower bound of its latency range, one cell per second).

    The lines run from the slowest to the fastest occupied bucket. Adjacent buckets are merged if there are too many.
    """
    counts = heat.counts[-seconds:].astype(np.int64)
    used = np.flatnonzero(counts.any(axis=0))
    first, last = int(used[0]), int(used[-1])
    together = -(-(last - first + 1) // height)
    edges = list(range(first, last + 1, together))
    totals = np.maximum(1, counts.sum(axis=1))
    lines = []
    for edge in edges:
        share = counts[:, edge : min(edge + together, BUCKETS)].sum(axis=1) / totals
        cells = "".join(SHADES[k] for k in np.searchsorted(_SHARES, share, side="left"))
        lines.append((milliseconds(bucket_ms(edge)), cells.rjust(seconds)))
    return lines[::-1]
