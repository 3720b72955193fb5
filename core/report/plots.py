"""Draws the plots of a report as SVG with matplotlib, without a display. Labels stay text rather than paths."""

from __future__ import annotations

import io
import logging
import warnings
from collections.abc import Callable
from typing import Any

import numpy as np
from numpy.typing import NDArray

from core.accounting.profit import EquityCurve
from core.formats import format_amount
from core.report.layout import safe_text
from net.bounded import shorten
from net.extras import install_command

INK = "#1b1f24"
FAINT = "#c9d1d9"
ACCENT = "#2563a8"
MEASURED = "#b3541e"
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


def draw_equity(
    earned: EquityCurve, times_ns: NDArray[np.int64] | None = None, held: NDArray[np.float64] | None = None
) -> dict[str, str]:
    """Draw the equity curve, and return it as `{"earned": svg}`. Raises PlotLibraryError.

    The x axis shows `times_ns` if given, otherwise step numbers. `held` adds buy-and-hold returns for comparison.
    """
    return {"earned": drawn(4.6, _earned, earned, times_ns, held)}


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


def label_text(name: str) -> str:
    return shorten(safe_text(name), LABEL_CHARACTERS_MAX)
