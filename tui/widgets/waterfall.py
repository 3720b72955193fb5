"""One cycle as a waterfall: what each node did when, on a common axis."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from core.analysis.statistics import OWN_PARENT
from core.model.loop import SWARM_SPANS, SpanTree
from core.runtime.plain_text import duration
from core.tracing.coordination import split_coordination
from core.tracing.cycle_trace import STAGE_NAMES, WORK_NAMES, CycleTrace, Stage, SwarmTrace, Work
from tui.figures import milliseconds, shortened
from tui.view import View
from tui.widgets.columns import DrawnColumn, drawn_only, figures, table_rows
from tui.widgets.panel import Part, Row
from tui.widgets.program.words import name_cell
from tui.widgets.table import RowKey, Table
from tui.widgets.table_panel import TablePanel

Intervals = list[tuple[int, int]]


def covered_ns(intervals: Iterable[tuple[int, int]]) -> int:
    """Return the total time covered by at least one interval."""
    total, reached = 0, -1
    for start, end in sorted(intervals):
        total += max(0, end - max(start, reached))
        reached = max(reached, end)
    return total


def lane(intervals: Iterable[tuple[int, int]], start_ns: int, end_ns: int, width: int) -> str:
    """Draw `intervals` on `width` cells from `start_ns` to `end_ns`: `█` mostly busy, `▌` partly busy, `·` idle."""
    scale = width / max(1, end_ns - start_ns)
    filled = [0.0] * width
    for a, b in intervals:
        low, high = max(0.0, (a - start_ns) * scale), min(float(width), (b - start_ns) * scale)
        for x in range(int(low), min(width, int(high) + 1)):
            filled[x] += max(0.0, min(high, x + 1.0) - max(low, float(x)))
    return "".join("█" if part >= 0.5 else "▌" if part > 0.0 else "·" for part in filled)


class Lane(NamedTuple):
    """One row of the waterfall: the intervals in which a span or another activity ran."""

    key: RowKey
    label: str
    intervals: Intervals
    style: str

    @property
    def busy_ms(self) -> float:
        return covered_ns(self.intervals) / 1e6


class WaterfallPanel(TablePanel):
    """The timeline of the last traced cycle.

    Rows show the leader's spans in starting order, then the other nodes' work, then the cycle's orders at the gateway
    and the embedded venue. A profiled program has only spans, and a second panel for its slowest cycle.
    """

    def __init__(self, *, id: str | None = None, classes: str | None = None, shows_slowest: bool = False) -> None:
        super().__init__(id=id, classes=classes)
        self._shows_slowest = shows_slowest

    def _cycle(self, trace: SwarmTrace) -> CycleTrace:
        return (
            max(trace.cycles, key=lambda each: each.end_ns - each.start_ns) if self._shows_slowest else trace.cycles[-1]
        )

    def new_table(self) -> Table[Lane]:
        return Table(lambda lane: lane.key, ())

    def heading(self, view: View) -> str:
        trace = view.trace
        if trace is None or not trace.cycles:
            return "Slowest cycle" if self._shows_slowest else "One cycle"
        cycle = self._cycle(trace)
        if view.snapshot.program is not None:
            which = "Slowest" if self._shows_slowest else "Latest"
            return f"{which} cycle, #{cycle.cycle:,}: █ busy ▌ partly"
        took = milliseconds((cycle.end_ns - cycle.start_ns) / 1e6)
        return f"Cycle {cycle.cycle:,} on node {cycle.leader}, {took} ms: █ busy ▌ partly"

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        trace = view.trace
        if trace is None or not trace.cycles:
            asking = "requesting the nodes' timelines …" if view.snapshot.program is None else "no timeline yet"
            return [(Part(view.trace_note or asking, "muted"),)]
        cycle, tree, is_swarm = self._cycle(trace), view.snapshot.loop.spans, view.snapshot.program is None
        took_ms = (cycle.end_ns - cycle.start_ns) / 1e6
        if is_swarm:
            spans, work = _spans(cycle), [*_coordination(trace, cycle), *_work(trace, cycle), *_orders(trace, cycle)]
            title, name, end = "what", 33 if width >= 100 else 26, f"{milliseconds(took_ms)} ms"
            busy: DrawnColumn[Lane] = figures("busy ms", lambda each: each.busy_ms, 8, milliseconds)
        else:
            spans, work = _spans(cycle, tree), []
            title, name, end = "stage", min(56, width * 2 // 5 + 4), duration(took_ms)
            busy = figures("busy ms", lambda each: each.busy_ms, 9, duration, title="busy")
        if not self.table.is_arranged and (is_swarm or self.table.cursor is None):
            spans = _largest(spans, max(1, height - 1 - len(work)))
        room = max(8, width - name - len(busy.heading) - 1)

        def label(each: Lane) -> list[Part]:
            if is_swarm:
                return [Part(f"{shortened(each.label, name - 1)} ")]
            return name_cell(each.key.name, name, indent=tree.depths[tree.index[each.key.name]] - 1)

        def timeline(each: Lane) -> Row:
            return Part(" "), Part(lane(each.intervals, cycle.start_ns, cycle.end_ns, room), each.style)

        columns: list[DrawnColumn[Lane]] = [
            DrawnColumn("what", lambda each: each.label.strip(), title.ljust(name), label),
            busy,
            drawn_only(f" 0 {'─' * (room - len(end) - 3)} {end}", timeline),
        ]
        return table_rows(self.table, columns, [*spans, *work], height)


def _spans(cycle: CycleTrace, tree: SpanTree = SWARM_SPANS) -> list[Lane]:
    by_span: dict[tuple[int, str], Intervals] = {}
    for span, start, end in cycle.intervals:
        if 0 < span < len(tree):  # a frozen view does not know the spans that were found later
            by_span.setdefault((tree.depths[span], tree.names[span]), []).append((start, end))
    for name, start, end in cycle.own:
        by_span.setdefault((tree.depths[tree.index[OWN_PARENT]] + 1 + name.count("/"), name), []).append((start, end))
    began = {name: min(intervals)[0] for (_, name), intervals in by_span.items()}

    def place(name: str) -> list[tuple[int, str]]:
        """Return a sort key that puts a span under its parent, and orders siblings by start time."""
        if name == tree.root:
            return []
        above = place(tree[name].parent if name in tree else name.rpartition("/")[0] or OWN_PARENT)
        return [*above, (began[name], name)] if name in began else above

    order = sorted(by_span, key=lambda span: place(span[1]))
    return [
        Lane(
            RowKey("span", name),
            " " * (depth - 1) + (name if name in tree else name.rpartition("/")[2]),
            by_span[depth, name],
            "own" if depth == 1 else "inside",
        )
        for depth, name in order
    ]


def _coordination(trace: SwarmTrace, cycle: CycleTrace) -> list[Lane]:
    return [
        Lane(RowKey("coordination", part), f"coordination: {part}", intervals, "inside")
        for part, intervals in split_coordination(trace, cycle).items()
    ]


def _within(cycle: CycleTrace, start_ns: int, end_ns: int) -> tuple[int, int]:
    return max(start_ns, cycle.start_ns), min(end_ns, cycle.end_ns)


def _work(trace: SwarmTrace, cycle: CycleTrace) -> list[Lane]:
    found: dict[tuple[int, Work], Intervals] = {}
    for each in trace.work:
        if each.end_ns >= cycle.start_ns and each.start_ns <= cycle.end_ns and each.node != cycle.leader:
            found.setdefault((each.node, each.work), []).append(_within(cycle, each.start_ns, each.end_ns))
    return [
        Lane(RowKey("work", f"{node} {work}"), f"node {node} {WORK_NAMES[work]}", intervals, "rate")
        for (node, work), intervals in sorted(found.items())
    ]


def _orders(trace: SwarmTrace, cycle: CycleTrace) -> list[Lane]:
    found: dict[int, Intervals] = {}
    shown = trace.orders_of(cycle)
    if all(each.start_ns >= cycle.end_ns for each in shown):
        # With asynchronous confirmation, gateway and venue work on the previous cycle's orders during this one.
        shown = [each for each in trace.orders if each.end_ns > cycle.start_ns and each.start_ns < cycle.end_ns]
    for each in shown:
        found.setdefault(each.stage, []).append(_within(cycle, each.start_ns, each.end_ns))
    return [
        Lane(RowKey("stage", STAGE_NAMES[Stage(stage)]), STAGE_NAMES[Stage(stage)], intervals, "rate")
        for stage, intervals in sorted(found.items())
    ]


def _largest(lanes: list[Lane], count: int) -> list[Lane]:
    """Return the `count` lanes with the most busy time, in their original order."""
    kept = sorted(range(len(lanes)), key=lambda k: -lanes[k].busy_ms)[:count]
    return [lanes[k] for k in sorted(kept)]
