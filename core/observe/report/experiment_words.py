"""Text and interval chart for a running experiment, shared by the monitor and the command line."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from math import isinf, log

from core.model.records import SwarmSnapshot
from core.model.text.plain_text import age, duration, is_plain_ms
from core.model.toggles import BASELINE, OPTIMISED, OwnSwitch, Toggles, changed_keys, with_preset, word_of
from core.observe.analysis.bootstrap import PairedRatio
from core.observe.analysis.designs import sides_of
from core.observe.analysis.direction import goes_back
from core.observe.analysis.experiment_log import ExperimentState
from core.observe.analysis.experiments.fills import FillEffect, OrderTotals, fill_time_text
from core.observe.analysis.interleaved import ContrastResult, SpeedVerdict
from core.observe.analysis.key_conditions import condition_to_try
from core.observe.analysis.overload import ProcessorUse
from core.observe.analysis.ratios import FILL_WORDS, factor_text, interval_text, ratio_text
from core.observe.analysis.results.table import Results

SEPARATED = 1.5
"""Minimum extent of the interval axis, from 1/1.5 to 1.5, so that a tight interval around 1 looks tight."""


def reach_of(ratios: Iterable[PairedRatio]) -> float:
    """Return the upper limit of a logarithmic axis that fits all `ratios`.

    The limit ignores the confidence intervals and only ever doubles. A steady axis lets the user watch the intervals
    narrow.
    """
    furthest = max((max(each.ratio, 1.0 / each.ratio) for each in ratios), default=1.0)
    reach = SEPARATED
    while reach < 1.1 * furthest:
        reach *= 2.0
    return reach


def interval_line(ratio: PairedRatio, width: int, reach: float) -> str:
    """Draw `ratio` and its interval in `width` characters, on a log axis from 1/reach to reach; `┊` or `┼` marks 1.

    An arrow shows that the interval extends beyond the axis.
    """

    def cell(value: float) -> int:
        kept = min(reach, max(1.0 / reach, value))
        return round((log(kept) / log(reach) + 1.0) / 2.0 * (width - 1))

    cells = [" "] * width
    low, high = cell(ratio.low), cell(ratio.high)
    for x in range(low, high + 1):
        cells[x] = "─"
    cells[cell(1.0)] = "┼" if low <= cell(1.0) <= high else "┊"
    cells[low] = "◀" if ratio.low < 1.0 / reach else "├"
    cells[high] = "▶" if ratio.high > reach else "┤"
    cells[cell(ratio.ratio)] = "●"
    return "".join(cells)


def setting_words(cells: Sequence[Toggles], switches: Sequence[OwnSwitch] = ()) -> tuple[str, ...]:
    """Label each setting of an experiment. Two settings get words such as `off` and `on`; more are numbered."""
    if len(cells) != 2:
        return tuple(str(number) for number in range(1, len(cells) + 1))
    first, second = cells
    keys = changed_keys(first, second)
    if len(keys) == 1:
        return word_of(first, keys[0], switches), word_of(second, keys[0], switches)
    presets = {with_preset(first, BASELINE): "all off", with_preset(first, OPTIMISED): "all on"} if keys else {}
    return presets.get(first, "first"), presets.get(second, "second")


def effect_text(effect: ContrastResult) -> str:
    """Format an effect on the cycle, as in `2.31× faster (2.25–2.38)`."""
    return ratio_text(effect.ratio, is_tight=effect.tight)


def interim_text(ratio: PairedRatio) -> str:
    """Format a running experiment's estimate that is not significant yet."""
    return f"{factor_text(ratio)} so far {interval_text(ratio)}"


def fill_harm(fills: FillEffect | None) -> str:
    """Say how a change delays or loses fills. Empty if it does neither, or if that is unknown."""
    return "" if fills is None else fills.harm


def fill_clause(verdict: str, fills: FillEffect | None) -> str:
    """Return `, but …` for a verdict's first sentence if the fills contradict the verdict on the cycle, else ""."""
    if fills is None:
        return ""
    if fills.harm:
        return "" if verdict == SpeedVerdict.SLOWER else f", but {fills.harm}"
    if fills.benefit and verdict != SpeedVerdict.FASTER:
        return f", but {fills.benefit}"
    return ""


def harm_of_keeping(state: ExperimentState, toggles: Toggles) -> str:
    """Say how `toggles`, one of an experiment's two settings, delay or lose fills. Empty if they do neither."""
    if state.result is None or (fills := state.result.main.fills) is None:
        return ""
    return fill_harm(fills if toggles == state.cells[1] else fills.turned())


def fill_words(fills: FillEffect | None) -> str:
    """Describe the mean time to the fill, as in `12.0× later (11.1–14.3), 590 ms → ≥7.07 s; expired 0 → …`."""
    if fills is None:
        return "not recorded"
    sides = (fills.first, fills.second)
    if not any(side.orders for side in sides):
        return "no orders"
    text = " → ".join(fill_time_text(side, duration) for side in sides)
    if (ratio := fills.ratio) is None or isinf(ratio.high):
        text += ", too little data for an interval"
    else:
        text = f"{ratio_text(ratio, FILL_WORDS)}, {text}"
    return text + missing_fills(fills.first, fills.second)


def missing_fills(first: OrderTotals, second: OrderTotals) -> str:
    """Return a clause such as `; expired 0 → 332 of 191 → 561 orders`, or "" if every order filled."""
    found = []
    for kind in ("expired", "waiting", "unfilled"):
        before = getattr(first, kind)
        after = getattr(second, kind)
        if before or after:
            found.append(f"{kind} {before:,} → {after:,}")
    return f"; {', '.join(found)} of {first.orders:,} → {second.orders:,} orders" if found else ""


def condition_hint(state: ExperimentState, snapshot: SwarmSnapshot, results: Results | None = None) -> str:
    """Name the condition to try for each toggle that showed no gain in `state`, which must read from off to on."""
    if state.running or state.failure or state.result is None:
        return ""
    hints = []
    for each in state.result.main_effects:
        key = each.contrast.name
        if key not in state.keys:
            continue
        turned_off = len(state.cells) > 2 and goes_back(*sides_of(state.cells, key))
        gain = SpeedVerdict.SLOWER if turned_off else SpeedVerdict.FASTER
        tried = () if results is None else results.conditions_tried(key)
        if each.verdict is not gain and (hint := condition_to_try(key, snapshot, tried)):
            hints.append(hint if len(state.keys) == 1 else f"{key}: {hint}")
    return " ".join(hints) if state.condition == snapshot.condition else ""


def processor_words(use: ProcessorUse) -> tuple[str, ...]:
    """Return phrases such as `CPU time 1.56× less (1.50–1.61)`, `9.31 → 5.97 ms` and `run queue 2 → 3 %`."""
    shares = [f"{100 * share:.0f}" for share in use.waiting_share]
    if use.cpu_ratio is None:
        return (f"run queue up to {100 * max(use.waiting_share):.0f} %" if shares else "run queue unknown",)
    return (
        f"CPU time {ratio_text(use.cpu_ratio, ('less', 'more'))}",
        " → ".join(f"{ms:.2f}" for ms in use.cpu_ms) + " ms"
        if is_plain_ms(*use.cpu_ms)
        else " → ".join(map(duration, use.cpu_ms)),
        f"run queue {' → '.join(shares)} %" if shares else "run queue unknown",
    )


def how_long(state: ExperimentState, now_ns: int) -> str:
    """Describe an experiment's progress, such as `5 of about 14 replicates, 20 s left`."""
    left_s = state.remaining_s(now_ns)
    done = f"{state.replicates} of about {state.replicates_expected} replicates"
    return done if left_s is None else f"{done}, {age(left_s)} left"


def progress_lines(state: ExperimentState, now_ns: int, switches: Sequence[OwnSwitch] = ()) -> list[str]:
    """Return the terminal lines for a running experiment: current setting, time left and the ratio so far."""
    lines = [state.label, how_long(state, now_ns)]
    if state.place is not None:
        runs = state.place.visits[state.place.block]
        lines[0] += f": {setting_words(state.cells, switches)[runs]} runs"
    if state.result is not None and len(state.cells) == 2:
        main = state.result.main
        if main.ratio.excludes_one:
            lines.append(effect_text(main) + fill_clause(main.verdict, main.fills))
        else:
            lines.append(interim_text(main.ratio))
        lines.append(interval_line(main.ratio, 41, reach_of([main.ratio])))
    if state.overload_warning:
        lines.append(state.overload_warning)
    return lines
