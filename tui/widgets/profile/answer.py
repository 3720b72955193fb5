"""The sentences above the flame graph, which say what the profile found."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from core.model.text.plain_text import counted
from core.observe.client.profile_snapshot import PairDiff
from tui.figures import milliseconds
from tui.flame_graph import Box, FlameGraph, qualified_name
from tui.widgets.panel import Part, Row, first_fitting

LISTED_MAX: Final = 4
SAVING_MIN_MS: Final = 0.01


def answer_rows(graph: FlameGraph, width: int) -> list[Row]:
    """Return the slowest stage, process and causes, or how two profiles differ, and who was not sampled."""
    summary = graph.summary
    if summary is not None and not summary.cycles:
        rows = [_strong("No cycle ran while sampling. profile.html has what each process did.")]
    elif not graph.folded.total_us:
        rows = [_strong("No work was sampled: the loop was waiting all the time.")]
    elif graph.pair is not None:
        rows = _difference(graph, graph.pair, width)
    elif summary is not None:
        rows = _slowest(graph, width)
    else:
        hottest = graph.functions[0]
        rows = [_strong(f"Hottest function: {qualified_name(hottest.name)}, {graph.share(hottest.self_us)}.")]
    warnings = [text for each in (graph.first_summary, summary) if each is not None for text in each.warnings()]
    rows += [(Part(f"{text}.", "warning"),) for text in dict.fromkeys(warnings)]
    return rows


def _slowest(graph: FlameGraph, width: int) -> list[Row]:
    stage = graph.folded.below[0]
    process = stage.below[0]
    of_stage = f"{stage.names[0]}, {graph.share(stage.total_us)}"
    of_process = f"{process.names[0]}, {graph.share(process.total_us)} of the cycle."
    first = first_fitting(
        width,
        _strong(f"Slowest stage: {of_stage}. Its main process: {of_process}"),
        _strong(f"Slowest stage: {of_stage}. Mainly {of_process}"),
        _strong(f"Slowest: {of_stage}. Mainly {of_process}"),
    )
    causes = [f"{_name(box)} {graph.share(box.total_us)}" for box in process.below]
    causes[0] += " of the cycle"
    if (core := _core(process.below[0])) is not process.below[0]:
        causes[0] += f" ({_name(core)} {graph.share(core.total_us)})"
    return [first, _listing("Largest causes there:", causes, width)]


def _name(box: Box) -> str:
    return qualified_name(box.name).strip("[]")


def _core(top: Box) -> Box:
    """Return the deepest box that has at least half of the time of `top`."""
    box = top
    while box.below and 2 * box.below[0].total_us >= top.total_us:
        box = box.below[0]
    return box


def _difference(graph: FlameGraph, pair: PairDiff, width: int) -> list[Row]:
    first = graph.first_summary
    second = graph.summary
    if first is None or second is None:
        first_us, second_us = pair.total_us
        return [_strong(f"A decision takes {first_us:,.0f} µs in A and {second_us:,.0f} µs in B.")]
    first_ms = milliseconds(graph.folded.first_us / first.cycles / 1e3)
    second_ms = milliseconds(graph.folded.total_us / second.cycles / 1e3)
    whole = _strong(f"A cycle takes {first_ms} ms in A and {second_ms} ms in B (other cycles than on screen 2).")
    if graph.has_too_few_cycles:
        counts = f"{counted(first.cycles, 'cycle')} of A and {second.cycles} of B"
        return [whole, (Part(f"Sampled {counts}: too few to compare below the stages.", "warning"),)]
    savings_ms = {
        each.name: (each.first_self_us / first.cycles - each.self_us / second.cycles) / 1e3 for each in graph.functions
    }
    removed = [
        f"{qualified_name(name).strip('[]')} {milliseconds(savings_ms[name])} ms"
        for name in sorted(savings_ms, key=lambda name: -savings_ms[name])[:LISTED_MAX]
        if savings_ms[name] >= SAVING_MIN_MS
    ]
    return [whole, _listing("B removes from the path:", removed or ["nothing"], width)]


def times_text(graph: FlameGraph) -> str:
    """Return the cycle's time with and without sampling; for a pair, of both profiles. Empty for a program."""
    first = graph.first_summary
    second = graph.summary
    if second is None:
        return ""
    if first is None:
        return f"{second.describe()}."
    sampled = f"{milliseconds(first.sampled_ms)} → {milliseconds(second.sampled_ms)} ms sampled"
    if first.unsampled_ms is None or second.unsampled_ms is None:
        return f"Cycle: {sampled}."
    return f"Cycle: {milliseconds(first.unsampled_ms)} → {milliseconds(second.unsampled_ms)} ms, {sampled}."


def _listing(title: str, items: Sequence[str], width: int) -> Row:
    """Return `title` with as many of the first `items` as fit, the first one stressed."""
    rests = ("".join(f", {item}" for item in items[1:count]) for count in range(LISTED_MAX, 0, -1))
    return first_fitting(width, *((Part(f"{title} "), Part(items[0], "strong"), Part(f"{rest}.")) for rest in rests))


def _strong(text: str) -> Row:
    return (Part(text, "strong"),)
