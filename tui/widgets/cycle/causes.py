"""Draws causes of time: their symbols, a lane of the timeline, and the panel that explains one cycle."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import groupby
from typing import Final

from core.analysis.slow_cycles import CAUSE_NAMES, sentence, untraced_sentence
from core.model.traced_cycles import CycleCause, Segment
from core.runtime.plain_text import duration
from tui.figures import clock
from tui.view import View
from tui.widgets.cycle.selection import CycleSelection
from tui.widgets.panel import Panel, Part, Row, row_cells
from tui.widgets.program.words import wrapped

SYMBOLS: Final = {
    CycleCause.COMPUTING: "▇▂",
    CycleCause.GARBAGE_COLLECTION: "Gg",
    CycleCause.GIL: "Tt",
    CycleCause.EVENT_LOOP: "Ee",
    CycleCause.CPU_QUEUE: "Qq",
    CycleCause.DISK: "Dd",
    CycleCause.NETWORK: "Nn",
    CycleCause.LOCK_OR_SLEEP: "Ll",
    CycleCause.STOPPED: "Ff",
    CycleCause.UNKNOWN: "Uu",
}
"""Each cause's character on the critical path, and off it."""
STYLE_CLASSES: Final = {f"line--{cause}{form}" for cause in CycleCause for form in ("", "-path")}
PATH_SHARE_MIN: Final = 0.25
"""A cell is drawn as part of the critical path if the path covers this share of it."""


def symbol(cause: CycleCause, cells: int = 1, *, is_on_path: bool = True) -> Part:
    return Part(SYMBOLS[cause][not is_on_path] * cells, f"{cause}-path" if is_on_path else str(cause))


def _shares(segments: Iterable[Segment], window: tuple[int, int], width: int) -> list[dict[CycleCause, float]]:
    """Return, for each of `width` cells across `window`, the share of the cell that each cause covers."""
    cells: list[dict[CycleCause, float]] = [defaultdict(float) for _ in range(width)]
    scale = width / (window[1] - window[0])
    for each in segments:
        low, high = max(0.0, (each.start_ns - window[0]) * scale), min(width, (each.end_ns - window[0]) * scale)
        for x in range(int(low), min(width, int(high) + 1)):
            if (share := min(high, x + 1) - max(low, x)) > 1e-9:
                cells[x][each.cause] += share
    return cells


def cause_lane(path: Sequence[Segment], others: Sequence[Segment], window: tuple[int, int], width: int) -> Row:
    """Draw segments on and off the critical path on `width` cells. Each cell shows its largest cause, and a long run
    of waiting on the path is labelled."""
    cells: list[tuple[CycleCause | None, bool]] = []
    for on, off in zip(_shares(path, window, width), _shares(others, window, width), strict=True):
        is_on_path = sum(on.values()) >= PATH_SHARE_MIN or bool(on and not off)
        shares = on if is_on_path else off
        cells.append((max(shares, key=shares.__getitem__, default=None), is_on_path))
    parts = []
    for (cause, is_on_path), run in groupby(cells):
        length = len(list(run))
        part = Part("·" * length, "time-below") if cause is None else symbol(cause, length, is_on_path=is_on_path)
        if is_on_path and cause not in (None, CycleCause.COMPUTING) and length >= len(CAUSE_NAMES[cause]) + 4:
            part = part._replace(text=f"{part.text[0]}{CAUSE_NAMES[cause].center(length - 2)}{part.text[0]}")
        parts.append(part)
    return tuple(parts)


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
            which = "Latest slow cycle" if shown.trace.verdict else "No slow cycle is kept. A usual cycle"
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
                figures.append((symbol(cause), name, Part(more * (width >= 100), "warning")))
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
