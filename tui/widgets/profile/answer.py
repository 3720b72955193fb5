"""The sentences above the flame graph, which say what the profile found."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from tui.figures import milliseconds
from tui.flame_graph import Box, FlameGraph, qualified_name
from tui.widgets.panel import Part, Row, first_fitting

LISTED_MAX: Final = 4


def answer_rows(graph: FlameGraph, width: int) -> list[Row]:
    """Return the slowest stage, process and causes, or how two profiles differ, and who was not sampled."""
    summary = graph.summary
    if summary is not None and not summary.cycles:
        rows = [_strong("No cycle ran while sampling. processes.html has what each process did.")]
    elif not graph.folded.total_us:
        rows = [_strong("No work was sampled: the loop was waiting all the time.")]
    elif graph.pair is not None:
        rows = _difference(graph, graph.pair.first_decisions, graph.pair.second_decisions, width)
    elif summary is not None:
        rows = _slowest(graph, width)
    else:
        hottest = graph.functions[0]
        rows = [_strong(f"Hottest function: {qualified_name(hottest.name)}, {graph.share(hottest.self_us)}.")]
    if summary is not None and summary.not_sampled:
        rows.append((Part(f"{summary.describe_missing()}.", "warning"),))
    return rows


def _slowest(graph: FlameGraph, width: int) -> list[Row]:
    stage = graph.folded.below[0]
    process = stage.below[0]
    of_stage = f"{stage.names[0]}, {graph.share(stage.total_us)}"
    of_process = f"{process.names[0]}, {graph.share(process.total_us)}."
    first = first_fitting(
        width,
        _strong(f"Slowest stage: {of_stage} of the cycle. Its main process: {of_process}"),
        _strong(f"Slowest stage: {of_stage}. Main process: {of_process}"),
        _strong(f"Slowest: {of_stage}. Main process: {of_process}"),
    )
    causes = [f"{_name(box)} {graph.share(box.total_us)}" for box in process.below]
    if (core := _core(process.below[0])) is not process.below[0]:
        causes[0] += f" ({_name(core)} {graph.share(core.total_us)})"
    return [first, _listing("Largest causes there:", causes, width)]


def _name(box: Box) -> str:
    return qualified_name(box.names[-1]).strip("[]")


def _core(top: Box) -> Box:
    """Return the deepest box that has at least half of the time of `top`."""
    box = top
    while box.below and 2 * box.below[0].total_us >= top.total_us:
        box = box.below[0]
    return box


def _difference(graph: FlameGraph, first_decisions: int, second_decisions: int, width: int) -> list[Row]:
    first_us = graph.folded.first_us / first_decisions
    second_us = graph.folded.total_us / second_decisions
    whole = f"Per decision, the cycle takes {first_us:,.0f} µs in A and {second_us:,.0f} µs in B."
    savings_us = {
        each.name: each.first_self_us / first_decisions - each.self_us / second_decisions for each in graph.functions
    }
    removed = [
        f"{qualified_name(name).strip('[]')} {savings_us[name]:,.0f} µs"
        for name in sorted(savings_us, key=lambda name: -savings_us[name])[:LISTED_MAX]
        if savings_us[name] >= 1
    ]
    return [_strong(whole), _listing("B removes from the path:", removed or ["nothing"], width)]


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
