"""The page's opening: the session's conclusion, and the cycle by stage at its start and at its end."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from statistics import fmean
from typing import Final

import numpy as np

from core.model.loop import UNTIMED, Loop, SpanTree, short_names
from core.model.records import CycleRecord, SwarmSnapshot
from core.model.text.plain_text import byte_count, duration, duration_change
from core.observe.analysis.conclusion import Conclusion, stage_times_ms
from core.observe.analysis.experiments.fills import fill_time_text
from core.observe.analysis.promptness import Fills
from core.observe.analysis.results.measures import Figures, Gain
from core.observe.analysis.stages import STAGES, Group, plain_name
from core.observe.report.layout import Block, Headline, Items, Note, Paragraph, Picture, ReportTable, Section, Tiles
from core.observe.report.overload import overload_of
from core.observe.report.page.pictures import Bar, Label, ranked_bars, stacked_bars
from core.observe.report.results.conclusion import conclusion_text
from core.observe.report.results.row_text import LOWER_BOUND, ResultWords

STAGES_SHOWN: Final = 9
ENLARGED_GAIN_MIN: Final = 3.0
"""Beyond this gain, the last bar is too short to show its stages, so it is drawn again at full width."""
_PROGRAM_COLOURS: Final = ("consensus", "orders", "analysis", "extra")
"""The colours of a program's largest stages. The stylesheet names its palette after the swarm's groups."""


def opening_section(conclusion: Conclusion, snapshot: SwarmSnapshot) -> Section:
    loop = snapshot.loop
    text = conclusion_text(conclusion, loop)
    total = conclusion.total
    overload = overload_warning(snapshot, total)
    if not text.bottleneck:
        return Section("", (Headline("No cycle has been timed with these settings."), *overload))
    if total is None:
        next_step = (Paragraph(text.next_step),) if text.next_step else ()
        stages = stage_picture(
            conclusion.cycles, loop.spans, f"{text.basis} Mean of the last {len(conclusion.cycles):,}."
        )
        tiles = cycle_tiles(conclusion.cycles, loop)
        return Section("", (Headline(text.bottleneck), *next_step, *overload, stages, *_with_legend(tiles)))
    findings = tuple(filter(None, (text.keys, text.bottleneck, text.next_step)))
    warnings = (Paragraph(text.warning), *overload) if text.warning else overload
    picture = start_and_end(conclusion, loop)
    return Section("", (Headline(text.total), Items(findings), *warnings, picture, *_with_legend(_gain_tiles(total))))


def overload_warning(snapshot: SwarmSnapshot, gain: Gain | None) -> tuple[Paragraph, ...]:
    """Return the warning that follows the conclusion, if one is due. `gain` may be older than the snapshot's cycles."""
    if overload := overload_of(snapshot):
        return (Paragraph(overload.sentence()),)
    if gain is not None and gain.is_overloaded:
        return (Paragraph("The machine was overloaded during this comparison, so times are inflated."),)
    return ()


def start_and_end(conclusion: Conclusion, loop: Loop) -> Picture:
    """Draw the two sides of the conclusion's total as stacked bars."""
    total = conclusion.total
    assert total is not None
    colours = _colours(total, loop)
    start_ms = _parts_ms(total.before, colours, loop)
    end_ms = _parts_ms(total.after, colours, loop)
    start = duration(total.before.cycle_ms)
    end = duration(total.after.cycle_ms)
    words = ResultWords(conclusion.table, loop)
    bars = [
        Bar(
            label=Label(text="start", note=words.short_name(conclusion.first)), value=Label(text=start), parts=start_ms
        ),
        Bar(label=Label(text="end", note=words.short_name(conclusion.last)), value=Label(text=end), parts=end_ms),
    ]
    if total.before.cycle_ms > ENLARGED_GAIN_MIN * total.after.cycle_ms > 0.0:
        scale = total.before.cycle_ms / total.after.cycle_ms
        enlarged = {name: scale * time_ms for name, time_ms in end_ms.items()}
        bars.append(Bar(label=Label(text="end, enlarged"), value=Label(text=end), parts=enlarged))
    legend = {name: duration_change(start_ms[name], end_ms[name]) for name in colours}
    caption = conclusion_text(conclusion, loop).basis
    rows = [(name, duration(start_ms[name]), duration(end_ms[name])) for name in colours]
    markdown = ReportTable(("stage", "start", "end"), (*rows, ("whole cycle", start, end)), caption)
    return Picture(stacked_bars(bars, colours, legend), caption, markdown)


def stage_picture(cycles: Sequence[CycleRecord], tree: SpanTree, caption: str) -> Picture:
    """Draw each stage's mean time and share."""
    times_ms = stage_times_ms(cycles, tree)
    cycle_ms = fmean(record.wall_ms for record in cycles) or 1.0
    names = {span: plain_name(span) for span in times_ms} if tree.is_swarm else short_names(tree)
    bars = []
    colours = {}
    for span, time_ms in list(times_ms.items())[:STAGES_SHOWN]:
        value = Label(text=f"{time_ms / cycle_ms:.1%}", note=duration(time_ms))
        bars.append(Bar(label=Label(text=names.get(span, span)), value=value, parts={span: time_ms}))
        colours[span] = STAGES[span].group.value if tree.is_swarm else "other" if span == UNTIMED else "consensus"
    if len(times_ms) > len(bars):
        caption += f" The {len(bars)} largest of {len(times_ms)} stages."
    rows = tuple((bar.label.text, bar.value.note, bar.value.text) for bar in bars)
    markup = ranked_bars(bars, colours, cycle_ms) if bars else ""
    return Picture(markup, caption, ReportTable(("stage", "mean", "share"), rows, caption))


def cycle_tiles(cycles: Sequence[CycleRecord], loop: Loop) -> Tiles:
    wall_ms = [record.wall_ms for record in cycles]
    p50_ms, p99_ms = np.quantile(wall_ms, (0.5, 0.99)).tolist()
    figures = [("mean cycle", duration(fmean(wall_ms))), ("median", duration(p50_ms)), ("p99", duration(p99_ms))]
    if loop.is_swarm:
        figures.append(("mean to the fill", Fills.of(cycles).text(duration)))
    else:
        figures.append(("slowest", duration(max(wall_ms))))
    return Tiles(tuple(figures))


def _with_legend(tiles: Tiles) -> tuple[Block, ...]:
    has_lower_bound = any("≥" in value for _, value in tiles.figures)
    return (tiles, Note(LOWER_BOUND)) if has_lower_bound else (tiles,)


def _named_shares(figures: Figures, loop: Loop) -> dict[str, float]:
    names = {} if loop.is_swarm else short_names(loop.spans)
    return {names.get(name, name): share for name, share in figures.shares.items()}


def _colours(gain: Gain, loop: Loop) -> dict[str, str]:
    """Return the colour of each part of the bars, in their order. The last part holds whatever the others leave."""
    if loop.is_swarm:
        return {group.value: group.value for group in Group}
    shares = [*_named_shares(gain.before, loop).items(), *_named_shares(gain.after, loop).items()]
    ranked = dict.fromkeys(name for name, _ in sorted(shares, key=lambda item: -item[1]))
    return dict(zip(ranked, _PROGRAM_COLOURS, strict=False)) | {"the rest": "other"}


def _parts_ms(figures: Figures, colours: Mapping[str, str], loop: Loop) -> dict[str, float]:
    shares = _named_shares(figures, loop)
    *named, rest = colours
    parts_ms = {name: shares.get(name, 0.0) * figures.cycle_ms for name in named}
    return parts_ms | {rest: max(0.0, figures.cycle_ms - sum(parts_ms.values()))}


def _gain_tiles(gain: Gain) -> Tiles:
    before = gain.before
    after = gain.after
    figures = []
    if before.orders is not None or after.orders is not None:
        fills = (fill_time_text(side.orders, duration) for side in (before, after))
        figures.append(("mean to the fill", " → ".join(fills)))
    if before.rounds and after.rounds:
        figures.append(("consensus rounds", f"{before.rounds} → {after.rounds}"))
    if before.bytes_on_wire and after.bytes_on_wire:
        figures.append(("leader's traffic", f"{byte_count(before.bytes_on_wire)} → {byte_count(after.bytes_on_wire)}"))
    return Tiles(tuple(figures))
