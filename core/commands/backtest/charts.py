"""Draws what only a backtest shows: prices with fills, and the heat map of a parameter search."""

from __future__ import annotations

from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.commands.backtest.grid import Search
from core.commands.backtest.outcome import BacktestOutcome
from core.observe.report.layout import Picture
from core.observe.report.svg import element, percent, text
from core.observe.report.trading.plot import Plot, Scale, legend, picture
from net.bounded import shorten

INSTRUMENTS_SHOWN: Final = 4
SYMBOL_CHARACTERS_MAX: Final = 24
LABELS_MAX: Final = 9
"""How many columns of a heat map have room for a label on a phone."""
_ROW_PX: Final = 34
_MAP_PX_MAX: Final = 16 * _ROW_PX
_LABEL_PX: Final = 16


def fills_picture(outcome: BacktestOutcome) -> Picture:
    """Draw the closes and fills of the instruments with the largest turnover."""
    turnover = np.bincount(outcome.orders["instrument"], outcome.orders["value_quanta"], 1)
    shown = np.argsort(-turnover, kind="stable")[: np.clip(np.count_nonzero(turnover), 1, INSTRUMENTS_SHOWN)]
    spec = outcome.data.spec
    times_ns = outcome.times_ns
    across = Scale.of_times(times_ns.item(0), times_ns.item(-1))
    all_closes = outcome.data.events.closes(outcome.period.first, outcome.period.stop)
    parts = []
    plots: list[Plot] = []
    for at in shown.tolist():
        steps = np.flatnonzero(outcome.has_bar(np.arange(len(all_closes)), at))
        closes = all_closes[steps, at] * spec.tick_sizes[at]
        filled = np.flatnonzero((outcome.orders["instrument"] == at) & (outcome.orders["filled_lots"] > 0))
        filled = filled[np.argsort(outcome.fill_times_ns[filled], kind="stable")]
        fills = outcome.orders[filled]
        prices = fills["value_quanta"] / fills["filled_lots"] * spec.tick_sizes[at]
        every_price = np.append(closes, prices) if len(steps) else np.append(prices, 0.0)
        scale = Scale.around(every_price.min(), every_price.max(), 4, lambda price, places: f"{price:,.{places}f}")
        plot = Plot(x=across, y=scale, top_px=plots[-1].bottom_px + 38 if plots else 26, height_px=120)
        title = shorten(spec.symbols[at], SYMBOL_CHARACTERS_MAX)
        parts.append(legend([(title, ""), ("● buy", "accent"), ("● sell", "orders")], y_px=plot.top_px - 10))
        parts += [plot.grid(), plot.line(times_ns[steps], closes, "other")]
        for side, colour in ((1, "accent"), (-1, "orders")):
            chosen = fills["side"] == side
            parts.append(plot.dots(outcome.fill_times_ns[filled[chosen]], prices[chosen], colour))
        plots.append(plot)
    caption = (
        f"Closes and fills of up to {INSTRUMENTS_SHOWN} instruments, by largest turnover; times are UTC. Where fills"
        " would overlap, the highest and the lowest are drawn."
    )
    return Picture(picture([*parts, plots[-1].axis()], plots, "closes and fills over time"), caption)


def heat_map(search: Search) -> Picture:
    """Draw the Sharpe ratio for each pair of values of the first two parameters that vary."""
    (across, columns), (down, rows), *_ = search.varied.items()
    sharpe = np.full((len(rows), len(columns)), np.nan)
    is_estimate = np.zeros(sharpe.shape, np.bool_)
    for trial in reversed(search.trials):  # The best trial of a cell comes last.
        cell = rows.index(trial.parameters[down]), columns.index(trial.parameters[across])
        sharpe[cell] = np.nan if trial.sharpe is None else trial.sharpe
        is_estimate[cell] = trial.is_estimate
    best = search.trials[0].parameters
    row_px = min(_ROW_PX, _MAP_PX_MAX / len(rows))
    top_px = 3 * _LABEL_PX
    parts = [legend([(f"{across} →", ""), (f"{down} ↓", "")], y_px=14)]
    for at in range(0, len(columns), -(-len(columns) // LABELS_MAX)):
        x = percent((at + 0.5) / len(columns))
        parts.append(text(f"{columns[at]:g}", x=x, y=top_px - 8, text_anchor="middle", class_="muted"))
    for at in range(0, len(rows), int(np.ceil(_LABEL_PX / row_px))):
        y = top_px + (at + 0.5) * row_px + 4
        parts.append(text(f"{rows[at]:g}", x=-8, y=y, text_anchor="end", class_="muted"))
    chosen = rows.index(best[down]), columns.index(best[across])
    parts += _cells(sharpe, is_estimate, chosen=chosen, top_px=top_px, row_px=row_px)
    margin = f"{max(len(f'{value:g}') for value in rows) + 2}ch"
    markup = element(
        "svg",
        "".join(parts),
        style=f"margin-left: {margin}; width: min(100% - {margin}, {7 * len(columns)}rem)",
        height=top_px + row_px * len(rows) + 2,
        role="img",
        aria_label="the Sharpe ratio of each combination",
    )
    caption = (
        "Sharpe ratio on the training period, from red for losses to green for gains; the chosen combination is"
        " framed. Grey ones failed, went bankrupt or sent no order. If more than two parameters vary, each cell shows"
        " its best combination."
    )
    if is_estimate.any():
        caption += " Cells with ≈ or a dot are only estimated, because they could not be among the best."
    return Picture(markup, caption)


def _cells(
    sharpe: NDArray[np.float64],
    is_estimate: NDArray[np.bool_],
    *,
    chosen: tuple[int, int],
    top_px: float,
    row_px: float,
) -> list[str]:
    """Draw a cell for each value of `sharpe`, which is float64[rows, columns], and frame the `chosen` one."""
    columns = sharpe.shape[1]
    most = np.nanmax(np.abs(sharpe), initial=0.01)
    has_labels = columns <= LABELS_MAX and row_px == _ROW_PX

    def box(row: int, column: int, **attributes: str | float) -> str:
        size: dict[str, str | float] = {"width": percent(1 / columns), "height": row_px}
        return element("rect", "", x=percent(column / columns), y=top_px + row * row_px, **size, **attributes)

    parts = []
    for (row, column), value in np.ndenumerate(sharpe):
        if np.isnan(value):
            parts.append(box(row, column, class_="grid", stroke="var(--paper)"))
        else:
            colour = "good" if value > 0.0 else "bad"
            opacity = 0.06 + 0.54 * abs(value) / most
            parts.append(box(row, column, class_=colour, fill_opacity=opacity, stroke="var(--paper)"))
        x = percent((column + 0.5) / columns)
        y = top_px + (row + 0.5) * row_px
        if has_labels and not np.isnan(value):
            mark = "≈" if is_estimate[row, column] else ""
            parts.append(text(f"{mark}{value:.2f}", x=x, y=y + 4, text_anchor="middle"))
        elif is_estimate[row, column]:
            parts.append(element("circle", "", cx=x, cy=y, r=1, class_="muted"))
    return [*parts, box(*chosen, class_="stroke", stroke_width=2)]
