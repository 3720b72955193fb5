"""The page's opening: the bottleneck, and the cycle by stage before and after the change that gained most."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import isclose
from statistics import fmean
from typing import Final

import numpy as np

from core.model.loop import UNTIMED, Loop, SpanTree, short_names
from core.model.records import CycleRecord, SwarmSnapshot
from core.model.text.plain_text import byte_count, counted, duration, duration_change
from core.model.toggles import BASELINE, Toggles
from core.observe.analysis.experiments.fills import fill_time_text
from core.observe.analysis.promptness import Fills
from core.observe.analysis.ratios import change_text
from core.observe.analysis.results.change import UNDISTURBED
from core.observe.analysis.results.measures import Figures, Gain
from core.observe.analysis.results.ranking import rank_rows
from core.observe.analysis.results.table import ResultRow, ResultTable
from core.observe.analysis.stages import STAGES, Group, mean_stage_times_ms, plain_name
from core.observe.analysis.statistics import span_table
from core.observe.report.evidence import CYCLES_MIN
from core.observe.report.layout import Block, Headline, Note, Paragraph, Picture, ReportTable, Section, Tiles
from core.observe.report.overload import overload_of
from core.observe.report.page.pictures import Bar, Label, ranked_bars, stacked_bars
from core.observe.report.periods import mixed_periods_text
from core.observe.report.results.row_text import LOWER_BOUND, ResultWords, context_text

STAGES_SHOWN: Final = 9
_PROGRAM_COLOURS: Final = ("consensus", "orders", "analysis", "extra")
"""The colours of a program's largest stages. The stylesheet names its palette after the swarm's groups."""


def opening_section(
    cycles: Sequence[CycleRecord], table: ResultTable, snapshot: SwarmSnapshot, *, around: Toggles | None = None
) -> Section:
    """Return the opening for the largest clear gain in `table`, or else for `cycles`, which share one setting.

    If `around` is given, only a comparison with that setting counts.
    """
    loop = snapshot.loop
    row = largest_gain(table, around)
    overload = overload_warning(snapshot, None if row is None else row.gain)
    if row is None or row.gain is None:
        verdict, *figures = _one_setting(_cycles_of_row(cycles, table), table, loop)
        return Section("", (verdict, *overload, *figures))
    picture = before_and_after(row, table, loop)
    words = ResultWords(table, loop)
    before = words.start(row)
    after = words.setting(row)
    was, was_share = _largest(row.gain.before, loop)
    now, now_share = _largest(row.gain.after, loop)
    headline = Headline(f"The bottleneck was {was}: {was_share:.0%} of the cycle.")
    largest = f"still {now}" if now == was else now
    start = "all optimisations off" if loop.is_swarm and row.reference == BASELINE else before
    sentence = f"That is with {start}. With {after}, the largest part is {largest}, at {now_share:.0%}."
    return Section("", (headline, Paragraph(sentence), *overload, picture, *_with_legend(_gain_tiles(row.gain, loop))))


def overload_warning(snapshot: SwarmSnapshot, gain: Gain | None) -> tuple[Paragraph, ...]:
    """Return the warning that follows the bottleneck, if one is due. `gain` may be older than the snapshot's cycles."""
    if overload := overload_of(snapshot):
        return (Paragraph(overload.sentence()),)
    if gain is not None and gain.is_overloaded:
        return (Paragraph("The machine was overloaded during this comparison, so times are inflated."),)
    return ()


def relation_to_row(cycles: Sequence[CycleRecord], table: ResultTable) -> str:
    """Return a sentence that relates `cycles` to their setting's row in `table`; empty if they have none."""
    row = _row_of(cycles, table)
    if row is None or row.figures is None:
        return ""
    if _are_cycles_of(row.figures, cycles):
        return f"They are those of row {row.number} of the keys."
    return f"Row {row.number} of the keys has {duration(row.figures.cycle_ms)}: it counts only the cycles it compares."


def _row_of(cycles: Sequence[CycleRecord], table: ResultTable) -> ResultRow | None:
    """Return the first row that shows a time for the setting of `cycles`. A table of one row is not shown."""
    if not cycles or len(table.rows) < 2:
        return None
    return next((row for row in table.rows if row.toggles == cycles[-1].toggles and row.figures is not None), None)


def _are_cycles_of(figures: Figures, cycles: Sequence[CycleRecord]) -> bool:
    return len(cycles) == figures.cycles and isclose(fmean(record.wall_ms for record in cycles), figures.cycle_ms)


def _cycles_of_row(cycles: Sequence[CycleRecord], table: ResultTable) -> Sequence[CycleRecord]:
    """Return those of `cycles` that their setting's row counts, so that both show one mean.

    Return all of them if the row's cycles are a small minority, or are not all among them.
    """
    row = _row_of(cycles, table)
    figures = None if row is None else row.figures
    if figures is None or figures.first_cycle is None or figures.last_cycle is None:
        return cycles
    shared = [record for record in cycles if figures.first_cycle <= record.cycle <= figures.last_cycle]
    is_enough = len(shared) >= min(CYCLES_MIN, len(cycles) / 2)
    return shared if is_enough and _are_cycles_of(figures, shared) else cycles


def largest_gain(table: ResultTable, around: Toggles | None = None) -> ResultRow | None:
    """Return the row with the largest clear gain whose two sides are known by stage."""
    for row in rank_rows(table).measured:
        is_known_by_stage = row.gain is not None and row.gain.before.shares and row.gain.after.shares
        if row.clear_ratio > 1.0 and is_known_by_stage and around in (None, row.reference, row.toggles):
            return row
    return None


def before_and_after(row: ResultRow, table: ResultTable, loop: Loop) -> Picture:
    """Draw the two sides of a row's gain as stacked bars. The gain must be known by stage."""
    assert row.gain is not None
    sides = (row.gain.before, row.gain.after)
    colours = _colours(row.gain, loop)
    before_ms, after_ms = (_parts_ms(figures, colours, loop) for figures in sides)
    words = ResultWords(table, loop)
    before = words.start(row)
    after = words.setting(row)
    bars = (
        Bar(label=Label(text="before", note=before), value=Label(text=duration(sides[0].cycle_ms)), parts=before_ms),
        Bar(label=Label(text="after", note=after), value=Label(text=duration(sides[1].cycle_ms)), parts=after_ms),
    )
    legend = {name: duration_change(before_ms[name], after_ms[name]) for name in colours}
    caption = f"The mean cycle, over {sides[0].cycles:,} cycles before and {sides[1].cycles:,} after{_under(table)}."
    rows = [(name, duration(before_ms[name]), duration(after_ms[name])) for name in colours]
    rows.append(("whole cycle", duration(sides[0].cycle_ms), duration(sides[1].cycle_ms)))
    markdown = ReportTable(("stage", "before", "after"), tuple(rows), caption)
    return Picture(stacked_bars(bars, colours, legend), caption, markdown)


def stage_times_ms(cycles: Sequence[CycleRecord], tree: SpanTree) -> dict[str, float]:
    """Return the mean time of each stage by span: a swarm's in their order, a program's own times largest first."""
    if tree.is_swarm:
        return mean_stage_times_ms(cycles)
    rows = sorted(span_table(cycles, tree).rows, key=lambda row: -row.exclusive_ms)
    return {row.name: row.exclusive_ms / len(cycles) for row in rows if row.exclusive_ms}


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


def _one_setting(cycles: Sequence[CycleRecord], table: ResultTable, loop: Loop) -> tuple[Block, ...]:
    times_ms = stage_times_ms(cycles, loop.spans) if cycles else {}
    if not times_ms:
        return (Headline("No cycle has been timed with these settings."),)
    span = max(times_ms, key=times_ms.__getitem__)
    name = STAGES[span].name if loop.is_swarm else short_names(loop.spans).get(span, span)
    if span == UNTIMED:
        name = "code outside the timed stages"
    share = times_ms[span] / (fmean(record.wall_ms for record in cycles) or 1.0)
    headline = f"The bottleneck is {name}: {share:.0%} of the cycle."
    setting = f" with {loop.in_words(cycles[-1].toggles)}" if loop.keys else ""
    footing = f"Mean of {counted(len(cycles), 'cycle')}{setting}{_under(table)}."
    caption = " ".join(filter(None, (footing, relation_to_row(cycles, table), mixed_periods_text(cycles))))
    return Headline(headline), stage_picture(cycles, loop.spans, caption), *_with_legend(cycle_tiles(cycles, loop))


def _with_legend(tiles: Tiles) -> tuple[Block, ...]:
    has_lower_bound = any("≥" in value for _, value in tiles.figures)
    return (tiles, Note(LOWER_BOUND)) if has_lower_bound else (tiles,)


def _under(table: ResultTable) -> str:
    return "" if table.context == UNDISTURBED else f", {context_text(table.context)}"


def _named_shares(figures: Figures, loop: Loop) -> dict[str, float]:
    names = {} if loop.is_swarm else short_names(loop.spans)
    return {names.get(name, name): share for name, share in figures.shares.items()}


def _largest(figures: Figures, loop: Loop) -> tuple[str, float]:
    return max(_named_shares(figures, loop).items(), key=lambda item: item[1])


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


def _gain_tiles(gain: Gain, loop: Loop) -> Tiles:
    assert gain.interval is not None
    figures = [("mean cycle", change_text(gain.interval))]
    before = gain.before
    after = gain.after
    if loop.is_swarm and (before.orders is not None or after.orders is not None):
        fills = (fill_time_text(side.orders, duration) for side in (before, after))
        figures.append(("mean to the fill", " → ".join(fills)))
    if loop.is_swarm:
        figures.append(("consensus rounds", f"{before.rounds} → {after.rounds}"))
    if loop.is_swarm and before.bytes_on_wire is not None and after.bytes_on_wire is not None:
        figures.append(("leader's traffic", f"{byte_count(before.bytes_on_wire)} → {byte_count(after.bytes_on_wire)}"))
    return Tiles(tuple(figures))
