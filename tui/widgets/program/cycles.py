"""A program's cycles one by one: the slowest with their own breakdown, and their times as a curve."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from core.model.loop import function_of
from core.model.records import CycleRecord
from core.model.text.plain_text import duration
from core.observe.analysis.statistics import cycle_parts
from tui.figures import clock, percent
from tui.view import View
from tui.widgets.panel import Part, Row, row_of
from tui.widgets.profile.heat import HeatPanel
from tui.widgets.program.labels import label, running_for
from tui.widgets.table import Column, RowKey, Table
from tui.widgets.table_panel import TablePanel
from tui.widgets.throughput import ThroughputPanel, curve_rows, span_times_by_column

PART_SHARE_MIN: Final = 0.02


class SlowestPanel(TablePanel):
    """Lists the current cycle if it is taking long, and the slowest cycles since the monitor opened."""

    def new_table(self) -> Table[CycleRecord]:
        return Table(
            lambda record: RowKey("cycle", str(record.cycle)),
            (
                Column("cycle", lambda record: record.cycle),
                Column("started", lambda record: clock(record.started_ns)),
                Column("ms", lambda record: record.wall_ms),
                Column("largest stage", lambda record: next((name for name, _ in cycle_parts(record)), None)),
            ),
        )

    def heading(self, view: View) -> str:
        if view.heavy is None:
            return "Slowest cycles"
        return (
            f"Slowest cycles: 1 in {view.heavy.period:,} is heavy; those take {percent(view.heavy.share)} of the time"
        )

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        out = running_rows(view, width)
        cells = max((len(f"{record.cycle:,}") for record in view.slowest), default=0)
        for record in self.table.show(view.slowest, len(out), height - len(out)):
            head = f"#{record.cycle:<{cells},} {clock(record.started_ns)}"
            parts = [Part(head, "muted"), Part(f"{duration(record.wall_ms):>9}", "strong")]
            out.append((*parts, *_breakdown(record, width - len(head) - 9)))
        return out


def running_rows(view: View, width: int) -> list[Row]:
    """Return a row that says how long the current cycle and its innermost slow stage have been running. Return an empty
    list if no cycle has been running for at least `RUNNING_MIN_S`."""
    running = list(running_for(view.snapshot).items())
    if not running:
        return []
    text = f"▶ a cycle has been running for {running[0][1]}"
    if len(running) > 1:
        name, since = running[-1]
        text += f", {since} in "
        text += label(name, width - len(text))
    return [(Part(text, "warning"),)]


def _breakdown(record: CycleRecord, width: int) -> list[Part]:
    """Return the largest stages by own time, as many as fit."""
    parts: list[Part] = []
    for name, own_ms in cycle_parts(record):
        share = f"  {percent(own_ms / record.wall_ms):>3} "
        text = function_of(label(name, 999))
        if parts and (own_ms < PART_SHARE_MIN * record.wall_ms or len(share + text) > width):
            break
        text = text if parts else function_of(label(name, width - len(share)))
        parts += [Part(share, "muted" if parts else "largest"), Part(text, "muted" if parts else "plain")]
        width -= len(share + text)
    return parts


def curve(cycles: Sequence[CycleRecord], name: str, width: int, height: int) -> tuple[list[Row], str]:
    """Return a chart of the time of span `name` in each cycle, and its caption. A column that covers several cycles
    shows their maximum, so that no peak is lost."""
    if len(cycles) < 2 or width < 1:  # a past view keeps only its last cycle
        return [], ""
    groups = span_times_by_column(cycles, name, width)
    columns, each = [max(group) for group in groups], len(groups[-1])
    several = f"; slowest of {each} per column" if each > 1 else ""
    period_ms = (cycles[-1].started_ns - cycles[0].started_ns) / 1e6 + cycles[-1].wall_ms
    caption = f"last {duration(period_ms)}, up to {duration(max(columns))}{several}"
    return curve_rows(columns, width, height, "time"), caption


def rate_words(per_s: float) -> str:
    """Return `a cycle every 5.00 s`, `58.2 cycles/s` or `100,000 cycles/s`; empty if the rate is unknown."""
    if per_s < 1.0:
        return f"a cycle every {duration(1e3 / per_s)}" if per_s else ""
    return f"{per_s:,.{1 if per_s < 99.95 else 0}f} cycles/s"


class PacePanel(ThroughputPanel):
    """Shows the loop's rate and cycle time above a chart with one column per recent cycle."""

    def heading(self, view: View) -> str:
        return "Cycle time"

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        table = view.table
        figures: list[Part] = []
        if table.cycles:
            times = {"mean": table.wall_ms / table.cycles, "p50": table.root.p50_ms, "p99": table.root.p99_ms}
            for name, value_ms in times.items():
                figures += [Part(f"{name} ", "muted"), Part(f"{duration(value_ms)}  ", "strong")]
        program = view.snapshot.program
        is_stalled = program is not None and program.open_hang is not None and program.open_hang.is_pause
        rate = (Part("no cycles now", "warning") if is_stalled else Part(rate_words(view.cycles_per_s)),)
        texts = [row_of(figures, rate, width)] if height < 4 else [tuple(figures), rate]
        lines, _ = curve(view.snapshot.cycles[-width:], table.tree.root, width, max(1, height - len(texts)))
        return [*texts, *lines]


class StageCurvePanel(HeatPanel):
    """Charts the selected stage's time per cycle. Unlike the per-second heat map, this also works for slow loops."""

    def heading(self, view: View) -> str:
        return f"{label(view.chosen_span, self.size.width - 16)} per cycle"

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        keys = (Part(" [ ", "key", "app.choose(-1)"), Part(" ] ", "key", "app.choose(1)"), Part(" stage  ", "muted"))
        lines, caption = curve(view.snapshot.cycles, view.chosen_span, width, max(1, height - 1))
        return [*lines, (*keys, Part(caption or "a curve needs two cycles, and a past view keeps one", "muted"))]
