"""`tradetui compare`: compares two sessions by the time of each span, or by profit."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from dataclasses import asdict
from functools import partial
from typing import Any, Final

import numpy as np
from rich.console import Console
from rich.table import Table

from core.model.conditions import Condition
from core.model.errors import SessionError
from core.model.loop import SpanTree
from core.model.text.formats import format_amount
from core.model.text.plain_text import duration, is_plain_ms
from core.model.toggles import SWITCH_OF_KEY, Toggles, in_words, listed, parse_toggles
from core.observe.analysis.bootstrap import PairedRatio
from core.observe.analysis.changed_spans import enclosing_spans
from core.observe.analysis.ratios import ratio_text
from core.observe.analysis.stages import plain_name
from core.observe.ledger.profit import ProfitVerdict, equity_curve, profit_difference
from core.observe.report.comparison import (
    MATERIAL_SHARE,
    Overall,
    ProfileSeries,
    Regression,
    SpanChange,
    compare_series,
    load_series,
    load_warning,
    may_load_explain_slowdown,
    overall,
    save_series,
    unknown_rows,
)
from core.observe.report.experiment_words import fill_harm, fill_words
from core.session.process.consoles import remarks
from core.session.process.output_file import write_json
from core.session.settings import ConfigError
from core.session.store import find_session

WORSE: Final = 1
CANNOT_TELL: Final = 3
"""Exit codes. A script must not take an unclear comparison for "not slower"."""
SEED = 1
MOST_MOVED = 3
RANGE_NOTE = "a range allows for the drift within each session; ?: that drift could explain the change"
MACHINE_KEYS = ("processor", "cores", "python", "system")
NOT_COMPARED = frozenset(("toggles", "cycles", "recording_mb_max"))
"""Settings whose differences are not reported. Two do not affect a cycle; toggles are read from the cycles instead."""


def run_compare(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.by == "profit":
        return _compare_profit(arguments, console)
    if arguments.after is None and arguments.keep is None:
        raise ConfigError("compare needs two sessions or profiles, or one session and --keep FILE to save its profile")
    wanted = toggles_of(arguments.toggles)
    sides = [load_series(path) for path in (arguments.before, arguments.after) if path is not None]
    if len({series.tree.is_swarm for side in sides for series in side.values()}) > 1:
        raise SessionError("cannot compare a swarm with a profiled program; name two sessions of the same kind")
    chosen = choose(sides, wanted)
    if arguments.keep is not None:
        save_series(chosen[-1], arguments.keep)
        said = f"{arguments.keep}: {len(chosen[-1].times_ms)} cycles of {chosen[-1].name}"
        remarks(console).print(said)
    if arguments.after is None:
        return 0
    before, after = chosen
    try:
        found = compare_series(before, after, SEED, arguments.threshold / 100.0)
    except ValueError as error:
        raise SessionError(str(error)) from None
    for line in differences(before, after):
        console.print(line, style="yellow")
    if None in (before.facts.waiting_share, after.facts.waiting_share):
        console.print("the waits for a CPU were not recorded in both sessions", style="dim")
    means = overall(before, after)
    console.print(table_of(found, before, after))
    console.print(where_it_went(found, after.tree))
    if found.absorbing:
        names = listed([plain_name(name, after.tree) for name in found.absorbing])
        console.print(f"not counted as slower: {names}; the growth only fills time that faster stages have freed")
    for line in _overall_lines(means, before, after):
        console.print(line)
    console.print(_whole_verdict(found, means, after.tree), style="bold")
    is_slower = means.is_slower(found.threshold) or any(each.exceeds_drift for each in found.material_slowdowns)
    is_surely_slower = is_slower and not may_load_explain_slowdown(before, after)
    exit_code = 0
    if is_surely_slower:
        exit_code = WORSE
    elif doubt := _doubt(found, before, after):
        exit_code = CANNOT_TELL
        console.print(doubt, style="yellow")
    elif found.slowdowns:
        share = f"{MATERIAL_SHARE:.0%}"
        console.print(f"this does not count: each of these spans takes less than {share} of the cycle", style="yellow")
    if arguments.json is not None:
        document = {
            "before": before.name,
            "after": after.name,
            "toggles": before.toggles.as_dict(),
            "threshold": found.threshold,
            "cycles": [found.before_cycles, found.after_cycles],
            "differences": differences(before, after),
            "spans": [asdict(change) | {"exceeds_drift": change.exceeds_drift} for change in found.changes],
            "conditions": [str(side.facts.condition) for side in chosen],
            "run_queue_share": [side.facts.waiting_share for side in chosen],
            **_overall_values(means, found.threshold),
        }
        write_json(arguments.json, document)
    return 0 if arguments.print_only else exit_code


def _doubt(found: Regression, before: ProfileSeries, after: ProfileSeries) -> str:
    """Return why a comparison that shows no sure slowdown may be wrong; otherwise an empty string."""
    if load_warning(before, after):
        return "cannot tell the code's effect from the load's: repeat both on an idle machine"
    if found.material_slowdowns:
        return "cannot tell this from drift: the speed varied as much within the sessions"
    return ""


def _overall_lines(means: Overall, before: ProfileSeries, after: ProfileSeries) -> list[str]:
    cycle = f"{duration(means.before_ms)} → {duration(means.after_ms)}"
    if (ratio := means.ratio) is not None:
        subject = f"{after.name} is " if ratio.excludes_one else ""
        cycle = f"{subject}{ratio_text(ratio)}, {cycle}"
    lines = [f"mean cycle time: {cycle}"]
    if before.tree.is_swarm:
        lines.append(f"mean time to the fill: {fill_words(means.fills)}")
    if before.facts.condition is after.facts.condition is not Condition.NONE:
        lines.append(f"injected condition: {before.facts.condition}")
    return lines


def _whole_verdict(found: Regression, means: Overall, tree: SpanTree) -> str:
    """Return the verdict on the spans, with what their medians hide: rare heavy cycles, and late or lost fills."""
    hidden = []
    if means.is_slower(found.threshold) and not found.changes[0].slowdown:
        hidden.append(f"the mean cycle takes {means.after_ms / means.before_ms:.2f}× as long")
    if harm := fill_harm(means.fills):
        hidden.append(harm)
    if not hidden:
        return verdict(found, tree)
    return f"{verdict(found, tree)}, {'and' if found.slowdowns else 'but'} {' and '.join(hidden)}"


def _overall_values(means: Overall, threshold: float) -> dict[str, Any]:
    """Return `means` for the JSON result. Like those of the spans, the ratios are after ÷ before."""

    def bounds(ratio: PairedRatio | None) -> dict[str, float | None]:
        return dict.fromkeys(("ratio", "low", "high")) if ratio is None else asdict(ratio.inverse())

    cycle = {"before_ms": means.before_ms, "after_ms": means.after_ms, **bounds(means.ratio)}
    values: dict[str, Any] = {"mean_cycle": cycle | {"slowdown": means.is_slower(threshold)}, "fills": None}
    if (fills := means.fills) is not None:
        values["fills"] = {"before": asdict(fills.first), "after": asdict(fills.second), **bounds(fills.ratio)}
    return values


def _compare_profit(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.after is None or arguments.keep is not None:
        raise ConfigError("--by profit needs two sessions, and cannot be used with --keep")
    sessions = [find_session(path) for path in (arguments.before, arguments.after)]
    if any(session.is_program for session in sessions):
        raise ConfigError("--by profit needs two swarms: a profiled program's trades are not recorded")
    first, second = map(equity_curve, sessions)
    if first.steps[-1] != second.steps[-1]:
        # A curve's last value uses the previous step's prices, so it has no counterpart in the longer curve.
        first, second = first.at(first.steps[:-1]), second.at(second.steps[:-1])
    found = profit_difference(first, second)
    common = np.intersect1d(first.steps, second.steps)
    first, second = first.at(common), second.at(common)
    table = Table(show_edge=False, pad_edge=False)
    table.add_column("quote currency", no_wrap=True)
    for curve in (first, second):
        table.add_column(curve.name, justify="right")
    account = float(min(first.equity[0], second.equity[0]))
    table.add_row("profit", format_amount(found.first, account), format_amount(found.second, account))
    for name in ("fees", "turnover"):
        table.add_row(name, *(format_amount(getattr(curve, name)[-1], account) for curve in (first, second)))
    table.add_row("largest drawdown", *(f"{curve.drawdown.max():.2%}" for curve in (first, second)))
    table.add_row("Sharpe ratio", first.sharpe_ratio_told, second.sharpe_ratio_told)
    console.print(table)
    signed = partial(format_amount, account=account, signed=True)
    interval = f"{signed(found.difference)} ({signed(found.low)} to {signed(found.high)})"
    console.print(f"profit of the second session minus the first: {interval}: {found.verdict}", style="bold")
    remarks(console).print(
        f"paired comparison over the {found.steps:,} market steps that both sessions traded; the 95 % interval comes "
        "from resampling blocks of steps",
        style="dim",
    )
    if arguments.json is not None:
        difference = {"difference": found.difference, "verdict": str(found.verdict)}
        write_json(arguments.json, {"sessions": [first.name, second.name], **asdict(found), **difference})
    exit_codes = {ProfitVerdict.FIRST: WORSE, ProfitVerdict.SECOND: 0, ProfitVerdict.CANNOT_TELL: CANNOT_TELL}
    return 0 if arguments.print_only else exit_codes[found.verdict]


def toggles_of(text: str | None) -> Toggles | None:
    """Parse `--toggles`. Raises ConfigError, listing the allowed values, if `text` is invalid."""
    try:
        return None if text is None else parse_toggles(text)
    except ValueError as error:
        raise ConfigError(str(error)) from None


def choose(sides: list[dict[Toggles, ProfileSeries]], wanted: Toggles | None) -> list[ProfileSeries]:
    """Pick a profile from each session, all taken under the same toggles.

    `sides` has each session's profiles by toggles. Unless `wanted` is given, the shared toggles with the most cycles
    are used. Raises SessionError if the sessions have no toggles in common.
    """
    common = [toggles for toggles in sides[0] if all(toggles in side for side in sides)]
    if wanted is not None:
        common = [toggles for toggles in common if toggles == wanted]
    if not common:
        ran = "; ".join(", ".join(map(_setting, side.values())) or "too few cycles" for side in sides)
        raise SessionError(
            "no combination of toggles ran for enough cycles in both sessions to compare them; the combinations in "
            f"each session: {ran}"
        )
    best = max(common, key=lambda toggles: min(len(side[toggles].times_ms) for side in sides))
    return [side[best] for side in sides]


def _setting(series: ProfileSeries) -> str:
    if series.tree.is_swarm:
        return series.toggles.label()
    on = [key for key in SWITCH_OF_KEY if series.toggles.is_on(key)]
    return f"{listed(on)} on" if on else "the original code"


def differences(before: ProfileSeries, after: ProfileSeries) -> list[str]:
    """Describe the differences in machine, load, settings, captions and spans, which may explain a change."""
    found = [
        f"not the same {name}: {before.machine.get(name, 'unknown')}, then {after.machine.get(name, 'unknown')}"
        for name in MACHINE_KEYS
        if before.machine.get(name) != after.machine.get(name)
    ]
    if warning := load_warning(before, after):
        found.append(warning)
    if before.facts.condition is not after.facts.condition:
        found.append(f"not the same injected condition: {before.facts.condition}, then {after.facts.condition}")
    names = {*before.settings, *after.settings} - NOT_COMPARED
    found += [
        f"not the same {name}: {before.settings.get(name)!r}, then {after.settings.get(name)!r}"
        for name in sorted(names)
        if before.settings.get(name) != after.settings.get(name)
    ]
    if before.captions != after.captions:
        found.append(f"not the same captions: {', '.join(before.captions)}; then {', '.join(after.captions)}")
    if before.tree.root != after.tree.root:
        found.append(f"not the same cycle: {before.tree.root}, then {after.tree.root}")
    for side, other in ((before, after), (after, before)):
        if only := [name for name in side.tree.names[1:] if name not in other.tree]:
            found.append(f"timed only in {side.name}, and counted with the stage around each: {', '.join(only)}")
        if side.facts.has_own_times:
            found.append(f"{side.name} is from release 1.0, and lacks the times of overlapping stages; save it again")
    if unknown := [plain_name(name, after.tree) for name in unknown_rows(before, after)]:
        found.append(f"not compared, because they overlap other stages: {', '.join(unknown)}")
    return found


def table_of(found: Regression, before: ProfileSeries, after: ProfileSeries) -> Table:
    title = f"{before.name} → {after.name}, {found.before_cycles} and {found.after_cycles} cycles"
    if not before.tree.is_swarm:
        return _table_of_stages(found, title=title, setting=_setting(before), after=after)
    note = (
        f"{in_words(before.toggles)}; median time per cycle, with nested stages; ratio: before ÷ after, above 1 means"
        f" that {after.name} is faster; spans absent from most cycles show means and their difference;"
        f" {RANGE_NOTE}"
    )
    table = Table(title=title, caption=note, show_edge=False, pad_edge=False)
    table.add_column("stage", no_wrap=True)
    for column in ("ms before", "ms after", "ratio", "range", ""):
        table.add_column(column, justify="right", no_wrap=bool(column))
    has_strategy = bool(before.own_names or after.own_names)
    for change in found.changes:
        if has_strategy and not _has_run(change):  # the built-in agents' spans
            continue
        times = (f"{change.before_ms:.4f}", f"{change.after_ms:.4f}")
        table.add_row(_indented(change.name, after.tree), *times, *size(change), word(change), style=_style(change))
    return table


def _table_of_stages(found: Regression, *, title: str, setting: str, after: ProfileSeries) -> Table:
    """Return the comparison table for a profiled program. It allows long span names and times of any magnitude."""
    note = (
        f"{setting}; mean time per cycle, with nested stages; ratio: before ÷ after, above 1 means that {after.name}"
        f" is faster; {RANGE_NOTE}"
    )
    table = Table(title=title, caption=note, show_edge=False, pad_edge=False)
    table.add_column("stage", overflow="fold")
    for column in ("before", "after", "ratio (range)"):
        table.add_column(column, justify="right", no_wrap=True)
    table.add_column("", max_width=9)
    for change in found.changes:
        figure = ""
        if change.ratio is not None and change.low is not None and change.high is not None:
            figure = f"{1 / change.ratio:.2f} ({1 / change.high:.2f}–{1 / change.low:.2f})"
        times = (duration(change.before_ms), duration(change.after_ms))
        table.add_row(_indented(change.name, after.tree), *times, figure, word(change), style=_style(change))
    return table


def _indented(span: str, tree: SpanTree) -> str:
    depth = tree.depths[tree.index[span]] if span in tree else 1
    return " " * depth + plain_name(span, tree)


def _signed(value_ms: float, cycle_ms: float) -> str:
    return f"{value_ms:+.2f} ms" if is_plain_ms(cycle_ms) else f"{'+' * (value_ms >= 0)}{duration(value_ms)}"


def size(change: SpanChange) -> tuple[str, str]:
    """Format a span's change and its range: as the ratio before ÷ after if there is one, else in ms."""
    if change.ratio is not None and change.low is not None and change.high is not None:
        return f"{1 / change.ratio:.3f}", f"{1 / change.high:.3f}–{1 / change.low:.3f}"
    if change.difference_ms is not None:
        return f"{change.difference_ms:+.4f} ms", f"{change.difference_low_ms:+.4f} to {change.difference_high_ms:+.4f}"
    return "", ""


def word(change: SpanChange) -> str:
    """Return the verdict shown for a span, such as "faster"; empty if the change is not significant."""
    if not _has_run(change):
        return "no time"  # it may still have run after the cycle
    doubt = "" if change.exceeds_drift else "?"
    if change.slowdown:
        return f"SLOWER{doubt}"
    if not change.significant:
        return ""
    return f"faster{doubt}" if _is_faster(change) else f"slower, below threshold{doubt}"


def _has_run(change: SpanChange) -> bool:
    return change.ratio is not None or change.difference_ms is not None


def _is_faster(change: SpanChange) -> bool:
    return change.ratio < 1.0 if change.ratio is not None else (change.difference_ms or 0.0) < 0.0


def _style(change: SpanChange) -> str:
    if not change.exceeds_drift:
        return "yellow" if change.slowdown else ""
    return "bold red" if change.slowdown else "green" if change.significant and _is_faster(change) else ""


def _innermost(changes: Sequence[SpanChange], tree: SpanTree) -> list[SpanChange]:
    """Leave out each stage of which one nested stage explains most of the change. The whole cycle stays."""

    def is_explained(outer: SpanChange) -> bool:
        nested = (each for each in changes if outer.name in enclosing_spans(each.name, tree))
        return bool(outer.growth_ms) and any(each.growth_ms / outer.growth_ms >= 0.5 for each in nested)

    return [each for each in changes if each.name == tree.root or not is_explained(each)]


def where_it_went(found: Regression, tree: SpanTree) -> str:
    """Return a sentence with the change in cycle time and the spans that changed by the most milliseconds."""
    cycle, *spans = _innermost(found.changes, tree)
    moved = sorted(spans, key=lambda change: -abs(change.growth_ms))[:MOST_MOVED]
    said = [f"{plain_name(each.name, tree)} {_signed(each.growth_ms, cycle.before_ms)}" for each in moved]
    whole = f"cycle time {_signed(cycle.growth_ms, cycle.before_ms)}"
    return f"{whole}; the largest changes are {listed(said)}" if said else whole


def verdict(found: Regression, tree: SpanTree) -> str:
    if not found.slowdowns:
        return f"no span is significantly slower by {found.threshold:.0%} or more"
    return f"slower by {found.threshold:.0%} or more: " + ", ".join(
        f"{plain_name(change.name, tree)} {1 / change.ratio:.2f}× as fast"
        if change.ratio is not None
        else f"{plain_name(change.name, tree)} {change.before_ms:.3f} → {change.after_ms:.3f} ms"
        for change in _innermost(found.slowdowns, tree)
    )
