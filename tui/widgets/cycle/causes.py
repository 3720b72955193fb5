"""The panel that explains one cycle by the causes of its time."""

from __future__ import annotations

from collections.abc import Iterable

from core.model.text.plain_text import duration
from core.model.traced_cycles import CycleCause
from core.observe.analysis.slow_cycles import CAUSE_NAMES, sentence, untraced_sentence
from tui.figures import clock
from tui.view import View
from tui.widgets.cycle.lanes import STYLE_CLASSES, needs_letters, symbol
from tui.widgets.cycle.selection import CycleSelection
from tui.widgets.panel import Panel, Part, Row, row_cells
from tui.widgets.program.labels import wrapped


def packed(items: Iterable[Row], width: int) -> list[Row]:
    """Put `items` on lines of `width` cells without splitting an item."""
    lines: list[Row] = [()]
    for item in items:
        if lines[-1] and row_cells((*lines[-1], *item)) > width:
            lines.append(())
        lines[-1] += (*item, Part("  "))
    return [line[:-1] for line in lines]


class ExplanationPanel(Panel):
    """Says why the shown cycle was slow or why it has no trace, and splits its critical path by cause."""

    COMPONENT_CLASSES = STYLE_CLASSES

    def __init__(self, selection: CycleSelection) -> None:
        super().__init__()
        self._selection = selection

    def heading(self, view: View) -> str:
        shown = self._selection.shown
        if shown is None or (known := shown.trace or shown.record) is None:
            return "No cycle yet"
        if self._selection.is_selected:
            which = "Selected cycle"
        elif shown.trace is None:
            which = "Latest cycle"
        else:
            which = "Latest slow cycle" if shown.trace.verdict else "A usual cycle (no completed slow one to show)"
        skipped = shown.trace.skipped if shown.trace else 0
        missing = f"; {skipped:,} slow before it not traced" if skipped else ""
        return f"{which}, at {clock(known.started_ns)}{missing}"

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        if (shown := self._selection.shown) is None:
            return []
        figures: list[Row] = []
        if (trace := shown.trace) is not None:
            text, excess_ms = sentence(trace), trace.verdict.excess_ms if trace.verdict else {}
            figures.append((Part("critical path:", "muted"),))
            for cause, ms in sorted(trace.parts_ms.items(), key=lambda each: -each[1]):
                more = f" (+{duration(excess_ms[cause])})" if excess_ms.get(cause, 0.0) >= 0.05 * trace.ms else ""
                name = Part(f" {CAUSE_NAMES[cause]} {duration(ms)}")
                figures.append(
                    (symbol(cause, has_letters=needs_letters(self)), name, Part(more * (width >= 100), "warning"))
                )
        else:
            record = shown.record
            assert record is not None
            text = untraced_sentence(record, view.snapshot)
            times_ms = {"CPU time": record.cpu_ms, CAUSE_NAMES[CycleCause.CPU_QUEUE]: record.run_queue_ms}
            figures += [(Part(f"{name} {duration(ms)}"),) for name, ms in times_ms.items() if ms is not None]
            if record.tree.is_swarm:
                counts = f"rounds {record.rounds:,}  messages {record.messages:,}  orders {record.orders_sent:,}"
                figures.append((Part(f"leader node {record.leader}  {counts}"),))
        limits = self._limit_rows(width)
        height -= len(limits)
        lines = wrapped(text, width, "strong")[: max(1, height - 1)]
        rest, room = packed(figures, width), max(1, height - len(lines))
        if len(rest) > room:  # the panel truncates this line with an ellipsis
            rest[room - 1] += (Part("  "), *rest[room])
        return [*lines, *rest[:room], *limits]

    def _limit_rows(self, width: int) -> list[Row]:
        """Return the causes that cannot be detected: one sentence per row if they fit, otherwise as a paragraph."""
        texts = self._selection.limits
        if any(len(text) > width for text in texts):
            texts = [" ".join(texts)]
        return [row for text in texts for row in wrapped(text, width, "warning")]
