"""Draws the plots of a backtest: equity, prices with fills, and the heat map of a parameter search."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

import numpy as np

from core.backtest.grid import Search
from core.backtest.outcome import BacktestOutcome
from core.report.layout import Figure
from core.report.plots import ACCENT, INK, MEASURED, draw_equity, drawn, extremes, label_text

INSTRUMENTS_SHOWN: Final = 4
FILLS_SHOWN: Final = 300
LABELS_MAX: Final = 15
"""Maximum number of labelled rows or columns of a heat map."""
EQUITY: Final = Figure(
    "earned",
    "Equity in the quote currency, drawdown from its peak, and the value of all positions. Buy and hold spends"
    " the starting equity on equal amounts of all instruments at the first close, without fees or limits.",
)
FILLS: Final = Figure("fills", f"Closes and fills of up to {INSTRUMENTS_SHOWN} instruments, by largest turnover.")
HEAT_MAP: Final = Figure(
    "search",
    "Sharpe ratio on the training period; the chosen combination is framed. Grey ones failed, went bankrupt or"
    " sent no order. If more than two parameters vary, each cell shows its best combination.",
)


def prepare(outcome: BacktestOutcome, search: Search | None) -> dict[str, Callable[[], str]]:
    """Return, by name, a function that draws each plot as `<svg>` or raises PlotLibraryError.

    The functions keep only what they draw, so that results in a notebook do not each hold the market data.
    """
    equity = partial(draw_equity, outcome.curve, outcome.times_ns, outcome.buy_and_hold())
    turnover = np.bincount(outcome.orders["instrument"], outcome.orders["value_quanta"], 1)
    shown = np.argsort(-turnover, kind="stable")[: np.clip(np.count_nonzero(turnover), 1, INSTRUMENTS_SHOWN)]
    fills = partial(drawn, 1.4 + 1.6 * len(shown), _fills, [_points(outcome, at) for at in shown.tolist()])
    plots: dict[str, Callable[[], str]] = {EQUITY.plot: lambda: equity()[EQUITY.plot], FILLS.plot: fills}
    if search is not None and len(search.varied) > 1:
        plots[HEAT_MAP.plot] = partial(drawn, 4.0, _heat_map, search)
    return plots


def _points(outcome: BacktestOutcome, at: int) -> tuple[Any, ...]:
    """Return an instrument's title, and the (times, prices) to plot for its closes, purchases and sales."""
    spec, orders, times = outcome.data.spec, outcome.orders, outcome.times_ns.view("datetime64[ns]")
    closes = outcome.data.events.closes(outcome.period.first, outcome.period.stop)[:, at] * spec.tick_sizes[at]
    steps = extremes(closes)
    points = [(times[steps], np.where(outcome.has_bar(steps, at), closes[steps], np.nan))]
    fills = orders[(orders["instrument"] == at) & (orders["filled_lots"] > 0)]
    every = -(-len(fills) // FILLS_SHOWN) or 1
    for side in (1, -1):
        part = fills[fills["side"] == side][::every]
        points.append((times[part["fill_step"]], part["value_quanta"] / part["filled_lots"] * spec.tick_sizes[at]))
    thinned = f" (one in {every:,} of {len(fills):,} fills)" if every > 1 else ""
    return label_text(spec.symbols[at]) + thinned, *points


def _fills(figure: Any, instruments: list[tuple[Any, ...]]) -> None:
    figure.subplots(len(instruments), sharex=True)
    for axes, (title, closes, buys, sells) in zip(figure.axes, instruments, strict=True):
        axes.plot(*closes, color=INK, linewidth=0.6)
        axes.plot(*buys, "^", color=ACCENT, markersize=5, label="buy")
        axes.plot(*sells, "v", color=MEASURED, markersize=5, label="sell")
        axes.set_title(title, loc="left", fontsize=9)
    figure.axes[0].legend(frameon=False, loc="lower right", bbox_to_anchor=(1.0, 1.0), ncols=2, borderaxespad=0)
    figure.axes[-1].set_xlabel("market time, UTC")


def _heat_map(figure: Any, search: Search) -> None:
    (across, columns), (up, rows), *_ = search.varied.items()
    sharpe = np.full((len(rows), len(columns)), np.nan)
    for trial in reversed(search.trials):  # the best trial of a cell comes last, and the chosen one last of all
        y, x = rows.index(trial.parameters[up]), columns.index(trial.parameters[across])
        if trial.figures.get("orders") and not trial.figures["bankrupt"]:
            sharpe[y, x] = trial.figures["sharpe"]
    axes, most = figure.subplots(subplot_kw={"facecolor": "darkgrey"}), np.nanmax(np.abs(sharpe), initial=0.01)
    scale = figure.colorbar(axes.pcolormesh(sharpe, cmap="RdBu", vmin=-most, vmax=most), label="Sharpe ratio")
    scale.solids.set(rasterized=False, edgecolor="face")  # the page's security policy blocks images
    axes.bar(x + 0.5, 1, 1, y, fill=False, edgecolor="gold", linewidth=2.5, clip_on=False, zorder=3)
    for axis, name, values in ((axes.xaxis, across, columns), (axes.yaxis, up, rows)):
        ticks = np.arange(0, len(values), -(-len(values) // LABELS_MAX))
        axis.set_ticks(ticks + 0.5, [f"{values[at]:g}" for at in ticks])
        axis.set_label_text(label_text(name))
    for y, x in np.argwhere(~np.isnan(sharpe)) if max(sharpe.shape) <= LABELS_MAX else ():
        colour = "white" if abs(sharpe[y, x]) > 0.6 * most else INK
        axes.text(x + 0.5, y + 0.5, f"{sharpe[y, x]:.2f}", ha="center", va="center", color=colour, fontsize=8)
