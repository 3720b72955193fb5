"""Text and interval chart for a running experiment, shared by the monitor and the command line."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from math import isinf, log

from core.analysis.before_after import changed_keys
from core.analysis.bootstrap import PairedRatio
from core.analysis.experiment_log import ExperimentState
from core.analysis.interleaved import ContrastResult, SpeedVerdict
from core.analysis.overload import ProcessorUse
from core.model.toggles import BASELINE, OPTIMISED, OwnSwitch, Toggles, with_preset, word_of
from core.runtime.plain_text import age, duration, is_plain_ms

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


def ratio_words(each: ContrastResult) -> tuple[str, str, str]:
    """Return the ratio, verdict and interval as text, such as `2.31×`, `faster` and `(2.25–2.38)`."""
    ratio = each.ratio
    digits = 3 if ratio.ratio < 1.995 else 2
    interval = "(no interval yet)" if isinf(ratio.high) else f"({ratio.low:.{digits}f}–{ratio.high:.{digits}f})"
    word = "as fast" if each.verdict is SpeedVerdict.SLOWER else str(each.verdict)
    return f"{ratio.ratio:.{digits}f}×", word, interval


def processor_words(use: ProcessorUse) -> tuple[str, ...]:
    """Return phrases such as `CPU time 1.56× (1.50–1.61)`, `9.31 → 5.97 ms` and `run queue 2 → 3 %`."""
    shares = [f"{100 * share:.0f}" for share in use.waiting_share]
    if use.cpu_ratio is None:
        return (f"run queue up to {100 * max(use.waiting_share):.0f} %" if shares else "run queue unknown",)
    ratio = use.cpu_ratio
    interval = "" if isinf(ratio.high) else f" ({ratio.low:.2f}–{ratio.high:.2f})"
    return (
        f"CPU time {ratio.ratio:.2f}×{interval}",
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
        figure, word, interval = ratio_words(main)
        lines.append(f"{figure} {word if main.ratio.excludes_one else 'so far'} {interval}")
        lines.append(interval_line(main.ratio, 41, reach_of([main.ratio])))
    if state.overload_warning:
        lines.append(state.overload_warning)
    return lines
