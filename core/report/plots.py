"""Draws the plots of a report as SVG with matplotlib, without a display. Labels stay text rather than paths."""

from __future__ import annotations

import io
import logging
import warnings
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import numpy as np
from numpy.typing import NDArray

from core.accounting.profit import EquityCurve
from core.formats import format_amount
from core.model.spans import ROOT
from core.report.layout import safe_text
from core.runtime.plain_text import duration
from net.bounded import shorten
from net.extras import install_command

if TYPE_CHECKING:  # these load the swarm's client, which a backtest does not need
    from core.report.profile import RankedSpan
    from core.report.program.findings import ProgramReport
    from core.report.report import Report

INK = "#1b1f24"
FAINT = "#c9d1d9"
ACCENT = "#2563a8"
MEASURED = "#b3541e"
COLOURS = {
    "CRITICAL": "#a4262c",
    "HIGH": "#c8641d",
    "MEDIUM": "#b8901f",
    "ACCEPTABLE": "#4a7d4f",
    "NEGLIGIBLE": "#8a929b",
}
SPANS_SHOWN = 14
SLICES_MAX = 2_000
"""Maximum number of slices into which a plotted series is reduced; more points than pixels only enlarge the file."""
LABEL_CHARACTERS_MAX = 60
STYLE: dict[Any, Any] = {
    # Never parse labels as formulas, whatever the user's matplotlibrc sets.
    "text.parse_math": False,
    "text.usetex": False,
    "axes.formatter.use_mathtext": False,
    "svg.fonttype": "none",
    "svg.hashsalt": "tradetui",
    "font.family": "sans-serif",
    "font.size": 9,
    "date.converter": "concise",
    "text.color": INK,
    "axes.edgecolor": FAINT,
    "axes.labelcolor": INK,
    "axes.spines.top": False,
    "axes.spines.right": False,
    "xtick.color": INK,
    "ytick.color": INK,
}


class PlotLibraryError(RuntimeError):
    """matplotlib is not installed. The message gives the install command."""


def draw(report: Report) -> dict[str, str]:
    """Draw every plot that the report has data for, as an `<svg>` element by name. Raises PlotLibraryError."""
    plots = {"cycles": (2.5, _cycles), "ranking": (4.0, _ranking), "trace": (2.6, _trace)}
    if report.optimisations:
        plots["projections"] = (1.0 + 0.42 * len(report.optimisations), _projections)
    found = {name: drawn(height, plot, report) for name, (height, plot) in plots.items()}
    return found if report.earned is None else found | draw_equity(report.earned)


def draw_equity(
    earned: EquityCurve, times_ns: NDArray[np.int64] | None = None, held: NDArray[np.float64] | None = None
) -> dict[str, str]:
    """Draw the equity curve, and return it as `{"earned": svg}`. Raises PlotLibraryError.

    The x axis shows `times_ns` if given, otherwise step numbers. `held` adds buy-and-hold returns for comparison.
    """
    return {"earned": drawn(4.6, _earned, earned, times_ns, held)}


def draw_program(report: ProgramReport, names: Mapping[str, str]) -> dict[str, str]:
    """Draw the plots of a program's report, with the stages labelled by `names`. Raises PlotLibraryError."""
    stages = [replace(row, name=names[row.name]) for row in report.ranking if row.exclusive_ms][:SPANS_SHOWN]
    if not report.has_intervals:
        stages = [replace(row, low=row.exclusive_share, high=row.exclusive_share) for row in stages]
    return {"ranking": drawn(1.0 + 0.22 * len(stages), _shares, stages), "cycles": drawn(2.5, _every_cycle, report)}


def _every_cycle(figure: Any, report: ProgramReport) -> None:
    """Plot every cycle's time on a logarithmic axis without clipping, because the rare slow cycles matter most."""
    wall = np.array([record.wall_ms for record in report.cycles])
    rows = extremes(wall)
    axes = figure.subplots()
    axes.semilogy(
        [report.cycles[row].cycle for row in rows], np.maximum(wall[rows], 1e-6), ".", color=ACCENT, markersize=3
    )
    axes.yaxis.set_major_formatter(lambda value, _: duration(value))
    is_narrow = wall.max() < 10 * wall.min()
    axes.yaxis.set_minor_formatter(lambda value, _: duration(value) if is_narrow else "")
    axes.set_xlabel("cycle")


def drawn(height_inches: float, plot: Callable[..., None], *arguments: object) -> str:
    # Without a writable home, matplotlib puts its cache in a temporary folder and logs a long warning.
    logging.getLogger("matplotlib").setLevel(logging.ERROR)
    try:
        import matplotlib as mpl
        from matplotlib.figure import Figure
    except ImportError:
        raise PlotLibraryError(f"the plots of an HTML report need matplotlib: {install_command('report')}") from None
    with mpl.rc_context(STYLE), warnings.catch_warnings():
        warnings.filterwarnings("ignore", "Glyph .* missing")  # the browser draws the text, with its own fonts
        figure = Figure(figsize=(8.6, height_inches), layout="constrained")
        plot(figure, *arguments)
        return _svg(figure)


def _svg(figure: Any) -> str:
    """Return the figure as an `<svg>` element for embedding, without the XML prologue or metadata with URLs."""
    buffer = io.StringIO()
    figure.savefig(buffer, format="svg", metadata={"Date": None, "Creator": None, "Format": None, "Type": None})
    text = buffer.getvalue()
    return text[text.index("<svg") :].strip()


def _cycles(figure: Any, report: Report) -> None:
    wall = np.array([record.wall_ms for record in report.evidence.cycles])
    left, right = figure.subplots(1, 2, width_ratios=(2, 1))
    left.plot(wall, ".", color=ACCENT, markersize=2, alpha=0.5, rasterized=False)
    width = max(1, len(wall) // 50)
    if width > 1:
        middle = np.array([np.median(wall[max(0, k - width) : k + width]) for k in range(len(wall))])
        left.plot(middle, color=INK, linewidth=1.2, label="running median")
        left.legend(frameon=False, loc="upper right")
    left.set_ylim(0, float(np.quantile(wall, 0.995)) * 1.15)
    left.set_xlabel("cycle, in order")
    left.set_ylabel("ms")
    ordered = np.sort(wall)
    right.plot(ordered, np.arange(1, len(wall) + 1) / len(wall), color=ACCENT)
    for rank in (0.5, 0.95, 0.99):
        right.axhline(rank, color=FAINT, linewidth=0.8)
    right.set_yticks((0.0, 0.5, 0.95, 0.99), ("0", "p50", "p95", ""))
    right.text(1.0, 0.99, " p99", va="bottom", transform=right.get_yaxis_transform(), fontsize=9)
    right.set_xlim(0, float(np.quantile(wall, 0.995)) * 1.15)
    right.set_xlabel("ms")
    right.set_ylabel("of cycles")


def _earned(
    figure: Any, earned: EquityCurve, times_ns: NDArray[np.int64] | None, held: NDArray[np.float64] | None
) -> None:
    rows = extremes(earned.equity) if held is None else np.union1d(extremes(earned.equity), extremes(held))
    x = earned.steps[rows] if times_ns is None else times_ns[rows].astype("datetime64[ns]")
    values = earned.equity[rows]
    equity, drawdown, exposure = figure.subplots(3, 1, sharex=True, height_ratios=(3, 1, 1))
    equity.plot(x, values, color=ACCENT, label="strategy")
    if held is not None:
        equity.plot(x, values[0] * (1.0 + held[rows]), ":", color=INK, linewidth=0.9, label="buy and hold")
        equity.legend(frameon=False)
        if 0 < 10 * values.min() < values[0] * (1.0 + held.max()):  # a linear axis would flatten the strategy
            equity.set_yscale("log")
            equity.yaxis.set_minor_formatter("")
    equity.axhline(values[0], color=FAINT, linewidth=0.8)
    equity.yaxis.set_major_formatter(lambda value, _: format_amount(value, values[0], brief=True))
    equity.set_ylabel("equity")
    drawdown.fill_between(x, -100 * earned.drawdown[rows], color=MEASURED)
    drawdown.set_ylabel("drawdown, %")
    exposure.plot(x, 100 * earned.exposure[rows] / np.where(values > 0, values, np.nan), color=ACCENT, linewidth=0.8)
    exposure.set_ylim(bottom=0)
    exposure.set_ylabel("exposure, %")
    exposure.set_xlabel("market step" if times_ns is None else "market time, UTC")


def extremes(values: NDArray[np.floating[Any]]) -> NDArray[np.int64]:
    """Return the indices to plot: both ends, and the lowest and highest value of each of `SLICES_MAX` slices."""
    width = -(-len(values) // SLICES_MAX)
    slices = [(first, values[first : first + width]) for first in range(0, len(values), width)]
    found = [first + int(at) for first, part in slices for at in (part.argmin(), part.argmax())]
    return np.unique([0, *found, len(values) - 1])


def _ranking(figure: Any, report: Report) -> None:
    _shares(figure, [row for row in report.profile.ranking if row.name != ROOT][:SPANS_SHOWN])


def _shares(figure: Any, ranked: Sequence[RankedSpan]) -> None:
    rows = ranked[::-1]
    axes = figure.subplots()
    share = np.array([row.exclusive_share for row in rows]) * 100
    low = np.maximum(share - np.array([row.low for row in rows]) * 100, 0.0)
    high = np.maximum(np.array([row.high for row in rows]) * 100 - share, 0.0)
    axes.barh(
        range(len(rows)),
        share,
        tick_label=[label_text(row.name) for row in rows],
        xerr=(low, high),
        color=[COLOURS[row.verdict] for row in rows],
        error_kw={"ecolor": INK, "elinewidth": 0.9, "capsize": 2},
    )
    for k, row in enumerate(rows):
        _beside(axes, row.high * 100, k, f"{row.exclusive_share:.1%}")
    axes.set_xlabel("exclusive share of wall time, %")
    axes.margins(x=0.12)


def label_text(name: str) -> str:
    return shorten(safe_text(name), LABEL_CHARACTERS_MAX)


def _beside(axes: Any, x: float, y: float, text: str) -> None:
    """Draw `text` a few points to the right of a bar's end at (x, y)."""
    axes.annotate(text, (x, y), xytext=(6, 0), textcoords="offset points", va="center", fontsize=8)


def _trace(figure: Any, report: Report) -> None:
    steps = report.profile.steps
    axes = figure.subplots()
    at = 0.0
    for k, step in enumerate(steps):
        colour = FAINT if step.name == "untimed" else ACCENT
        axes.barh(k, step.ms, left=at, color=colour)
        _beside(axes, at + step.ms, k, f"{step.ms:.2f} ms")
        at += step.ms
    axes.set_yticks(range(len(steps)), [label_text(step.name) for step in steps])
    axes.invert_yaxis()
    axes.set_xlabel("ms of the mean cycle")
    axes.margins(x=0.12)


def _projections(figure: Any, report: Report) -> None:
    rows = report.optimisations[::-1]
    axes = figure.subplots()
    for k, each in enumerate(rows):
        if each.projected is not None:
            axes.plot(each.projected, k, "|", color=ACCENT, markersize=14, markeredgewidth=2.5)
        if each.measured is not None:
            m = each.measured
            axes.plot((m.low, m.high), (k, k), color=MEASURED, linewidth=1.5)
            axes.plot(m.ratio, k, "o", color=MEASURED, markersize=5)
    axes.axvline(1.0, color=FAINT, linewidth=1)
    axes.set_yticks(range(len(rows)), [label_text(each.name) for each in rows])
    axes.set_xscale("log")
    ticks = [
        tick
        for tick in (0.5, 0.8, 1, 1.25, 1.5, 2, 3, 5, 10, 20, 50)
        if axes.get_xlim()[0] <= tick <= axes.get_xlim()[1]
    ]
    axes.set_xticks(ticks, [f"{tick:g}" for tick in ticks])
    axes.minorticks_off()
    axes.set_xlabel("times as fast (logarithmic); 1: no change")
    axes.plot([], [], "|", color=ACCENT, markersize=10, markeredgewidth=2.5, label="at most (Amdahl)")
    axes.plot([], [], "o-", color=MEASURED, markersize=5, label="measured, 95 %")
    axes.legend(frameon=False, loc="lower right", bbox_to_anchor=(1.0, 1.0), ncols=2)
