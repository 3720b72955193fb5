"""Each node's recent history: messages per second, and its lag behind the leader."""

from __future__ import annotations

from collections.abc import Callable

from tui.figures import rate
from tui.view import View
from tui.widgets.panel import Panel, Part, Row
from tui.widgets.throughput import curve_rows

LABEL_CELLS = 9
FIGURE_CELLS = 7


class NodeHistoryPanel(Panel):
    """Two sparklines per node with one column per second, the newest on the right; blank while it was unreachable."""

    HEADING = "Recent history: messages per second, and entries behind"

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        nodes = [node.node for node in view.snapshot.nodes]
        half = (width - LABEL_CELLS) // 2 - FIGURE_CELLS - 2
        if not nodes or half < 8:
            return []
        lines = max(1, height // len(nodes) - 1)
        apart = height >= len(nodes) * (lines + 1) - 1
        out: list[Row] = []
        for node in nodes[:height]:
            seconds = [second.get(node) for second in view.node_seconds[-half:]]
            messages = [second.messages if second else None for second in seconds]
            lags = [None if second is None or second.lag_entries is None else float(second.lag_entries)
                    for second in seconds]  # fmt: skip
            drawn = zip(curve_rows(messages, half, lines, "rate"), curve_rows(lags, half, lines, "time"), strict=True)
            for i, (left, right) in enumerate(drawn):
                last = i == lines - 1
                label = f"node {node}" if last else ""
                out.append(
                    (
                        Part(f"{label:<{LABEL_CELLS}}", "strong" if node == view.snapshot.leader else "plain"),
                        *left,
                        Part(f" {_last(messages) if last else '':<{FIGURE_CELLS}}  "),
                        *right,
                        Part(f" {_last(lags, '{:,.0f}'.format) if last else '':<{FIGURE_CELLS}}"),
                    )
                )
            if apart:
                out.append(())
        return out[:height]


def _last(values: list[float | None], written: Callable[[float], str] = rate) -> str:
    return "–" if not values or values[-1] is None else written(values[-1])
