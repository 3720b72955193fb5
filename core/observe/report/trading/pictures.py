"""The pictures of a trading result: equity against buy and hold with its drawdown, and the profit of each trade."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.equity import drawdowns
from core.observe.report.layout import Picture
from core.observe.report.trading.plot import COLUMNS, Plot, Scale, Values, legend, picture

LOGARITHMIC_FROM: Final = 10.0
"""The ratio of the highest to the lowest equity from which a linear axis would flatten most of the curves."""
_TITLE_PX: Final = 34
"""The space between two panels, which holds the lower one's title."""


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Curves:
    """An account through time. All arrays have one value per close, and at least one."""

    times_ns: NDArray[np.int64]
    """Unix times. They fall back where recorded prices start again."""
    growth: Values
    """The equity as a multiple of the first. Transfers do not change it."""
    held: Values | None
    """The same for buy and hold; None if that is unknown."""
    invested: Values
    """The value of all positions, long and short, as a fraction of equity."""


def equity_picture(curves: Curves) -> Picture:
    """Draw the return of the strategy and of buy and hold, and below them the drawdown and the share invested."""
    is_chronological = bool((np.diff(curves.times_ns) >= 0).all())
    x = curves.times_ns if is_chronological else np.arange(len(curves.growth))
    across = Scale.of_times(x.item(0), x.item(-1)) if is_chronological else Scale.of_counts(0, len(x) - 1)
    series = [curves.growth] if curves.held is None else [curves.growth, curves.held]
    lowest = min(1.0, *(float(each.min()) for each in series))
    highest = max(1.0, *(float(each.max()) for each in series))
    is_logarithmic = 0.0 < LOGARITHMIC_FROM * lowest < highest
    if is_logarithmic:
        scale = _multiples(lowest, highest)
        strategy, *held = (np.log10(each) for each in series)
    else:
        scale = Scale.around(100 * (lowest - 1.0), 100 * (highest - 1.0), 7, _signed_percent)
        strategy, *held = (100 * (each - 1.0) for each in series)
    falls = -100 * drawdowns(curves.growth)
    invested = 100 * curves.invested

    top = Plot(x=across, y=scale, top_px=28, height_px=250)
    fall_scale = Scale.around(float(falls.min()) or -1.0, 0.0, 3, _signed_percent)
    middle = Plot(x=across, y=fall_scale, top_px=top.bottom_px + _TITLE_PX, height_px=70)
    invested_scale = Scale.around(0.0, max(100.0, float(invested.max())), 1.99, _percent)
    bottom = Plot(x=across, y=invested_scale, top_px=middle.bottom_px + _TITLE_PX, height_px=40)
    parts = [
        legend([("● strategy", "accent"), *(("● buy and hold", "muted") for _ in held)], y_px=14),
        top.grid(),
        top.area(x, strategy, "accent", opacity=0.1),
        *(top.line(x, each, "other") for each in held),
        top.line(x, strategy, "accent", width_px=2),
        legend([("drawdown", "bad")], y_px=middle.top_px - 8),
        middle.grid(),
        middle.area(x, falls, "bad", opacity=0.22),
        middle.line(x, falls, "bad", width_px=1),
        legend([("share invested", "muted")], y_px=bottom.top_px - 8),
        bottom.grid(),
        bottom.area(x, invested, "other", opacity=0.4),
        bottom.axis(),
    ]
    caption = "Equity as a multiple of the first, on a logarithmic axis" if is_logarithmic else "Return on the equity"
    caption += ", after fees; times are UTC." if is_chronological else ", after fees, by market step."
    if held:
        caption += " Buy and hold invests equally in all instruments at the start, without fees or limits."
    return Picture(picture(parts, (top, middle, bottom), "equity, drawdown and share invested over time"), caption)


def trades_picture(profits: Values) -> Picture:
    """Draw the profit of each round trip, of which there is at least one, in the order of their exits."""
    count = len(profits)
    numbers = np.arange(1, count + 1)
    # A few trades get narrow bars at the left, rather than blocks that fill the page.
    labels = {at: label for at, label in Scale.of_counts(0, count).labels.items() if at}
    across = Scale(0.5, max(count, 10) + 0.5, labels)
    scale = Scale.around(min(0.0, float(profits.min())), max(0.0, float(profits.max())), 5, _signed)
    plot = Plot(x=across, y=scale, top_px=8, height_px=130)
    is_win = profits > 0.0
    parts = [
        plot.grid(),
        plot.bars(numbers[is_win], profits[is_win], "good"),
        plot.bars(numbers[~is_win], profits[~is_win], "bad"),
        plot.axis(),
    ]
    caption = "The profit of each round trip (one position from entry to exit), after fees."
    if count > COLUMNS:
        caption += " Of overlapping bars, the longest are drawn."
    return Picture(picture(parts, (plot,), "the profit of each round trip"), caption)


def _multiples(lowest: float, highest: float) -> Scale:
    """Return a logarithmic scale, whose values are the logarithms of multiples."""
    low = math.log10(lowest)
    high = math.log10(highest)
    leading = (1, 2, 5) if high - low <= 2.5 else (1,)
    powers = range(math.floor(low), math.floor(high) + 1, math.ceil((high - low) / 8))
    multiples = [digit * 10.0**power for power in powers for digit in leading]
    return Scale(low, high, {math.log10(each): f"{each:,g}×" for each in multiples if lowest <= each <= highest})


def _signed(value: float, decimals: int) -> str:
    return f"{value:+,.{decimals}f}" if value else "0"


def _signed_percent(value: float, decimals: int) -> str:
    return f"{_signed(value, decimals)}%"


def _percent(value: float, decimals: int) -> str:
    return f"{value:,.{decimals}f}%"
