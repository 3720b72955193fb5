"""Draws series against time as inline SVG: axes with round labels, and lines that are thinned to the page's width."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

from core.observe.report.layout import escape
from core.observe.report.svg import element, percent, stretched, text

Values: TypeAlias = NDArray[np.float64]

COLUMNS: Final = 450
"""How many columns a series is thinned to. Each keeps its lowest and its highest point."""
AXIS_PX: Final = 22
"""The height of the labels of a horizontal axis."""
_UNITS: Final = 1_800
"""A plot's width and height in the integer coordinates of its paths."""
_GAPS_MAX: Final = 4.6
"""How many gaps between labels fit across a phone."""
_EDGE_PER_CHARACTER: Final = 0.007
"""How far from the left a label must be centred, as a share of the width, to stay on a phone's screen."""
_TIME_STEPS: Final = (
    ("s", (1, 2, 5, 10, 15, 30), "%H:%M:%S"),
    ("m", (1, 2, 5, 10, 15, 30), "%H:%M"),
    ("h", (1, 2, 3, 6, 12), "%H:%M"),
    ("D", (1, 2, 4, 7, 14), "%d %b"),
    ("M", (1, 2, 3, 6), "%b %Y"),
    ("Y", (1, 2, 5, 10, 20, 50, 200), "%Y"),
)
"""numpy's unit, its round multiples, and the format of a label; the finest first."""
_UNIT_S: Final = {"s": 1, "m": 60, "h": 3_600, "D": 86_400, "M": 2_629_746, "Y": 31_556_952}


@dataclass(frozen=True, slots=True)
class Scale:
    """A range of values, with a label at some of them."""

    low: float
    high: float
    labels: Mapping[float, str]

    @classmethod
    def around(cls, low: float, high: float, gaps_max: float, label: Callable[[float, int], str]) -> Scale:
        """Return a scale with labels at round values. `label` gets a value and the decimals that tell them apart."""
        if low == high:
            margin = abs(low) / 100 or 1.0
            low -= margin
            high += margin
        power = math.floor(math.log10((high - low) / gaps_max))
        step = next(each * 10.0**power for each in (1, 2, 5, 10) if (high - low) / (each * 10.0**power) <= gaps_max)
        decimals = max(0, -math.floor(math.log10(step)))
        values = [count * step for count in range(math.ceil(low / step), math.floor(high / step) + 1)]
        return cls(low, high, {value: label(value, decimals) for value in values})

    @classmethod
    def of_counts(cls, first: int, last: int) -> Scale:
        """Return a horizontal scale for whole numbers."""
        last = max(last, first + 1)
        return cls.around(first, last, min(_GAPS_MAX, last - first), lambda value, _: f"{value:,.0f}")

    @classmethod
    def of_times(cls, first_ns: int, last_ns: int) -> Scale:
        """Return a horizontal scale for Unix times in nanoseconds, with labels at round UTC times."""
        last_ns = max(last_ns, first_ns + 1)
        ends = np.array([first_ns, last_ns], "datetime64[ns]")
        span_s = (last_ns - first_ns) / 1e9
        unit, count, form = next(
            (unit, count, form)
            for unit, counts, form in _TIME_STEPS
            for count in counts
            if span_s <= _GAPS_MAX * count * _UNIT_S[unit]
        )
        first, last = ends.astype(f"datetime64[{unit}]").astype(np.int64).tolist()
        since_1970 = 1970 % count if unit == "Y" else 0
        steps = np.arange(first - (first + since_1970) % count, last + 1, count)
        labels = {}
        for seconds in steps.astype(f"datetime64[{unit}]").astype("datetime64[s]").astype(np.int64).tolist():
            is_midnight = unit in "hm" and seconds % _UNIT_S["D"] == 0
            if seconds * 10**9 >= first_ns:
                labels[seconds * 1e9] = time.strftime("%d %b" if is_midnight else form, time.gmtime(seconds))
        return cls(first_ns, last_ns, labels)

    def shares(self, values: Values | NDArray[np.int64] | float) -> Values:
        """Return where `values` lie, from 0 at `low` to 1 at `high`."""
        return np.asarray((values - self.low) / (self.high - self.low), np.float64)


@dataclass(frozen=True, slots=True, kw_only=True)
class Plot:
    """One panel of a picture. The methods take x, which ascends, and y in the units of the scales, and return SVG."""

    x: Scale
    y: Scale
    top_px: float
    height_px: float

    @property
    def bottom_px(self) -> float:
        return self.top_px + self.height_px

    def grid(self) -> str:
        """Draw a line at each label of both scales, and the labels of y in the right margin."""
        parts = []
        for value in self.x.labels:
            x = percent(float(self.x.shares(value)))
            parts.append(element("line", x1=x, x2=x, y1=self.top_px, y2=self.bottom_px, class_="grid stroke"))
        for value, label in self.y.labels.items():
            y = self.bottom_px - self.height_px * float(self.y.shares(value))
            parts.append(
                element("line", x1=0, x2="100%", y1=y, y2=y, class_="grid stroke" if value else "other stroke")
            )
            parts.append(text(label, x="100%", dx=8, y=y + 4, class_="muted"))
        return "".join(parts)

    def axis(self) -> str:
        """Draw the labels of x below the panel."""
        parts = []
        for value, label in self.x.labels.items():
            share = float(self.x.shares(value))
            if share >= _EDGE_PER_CHARACTER * len(label):
                parts.append(text(label, x=percent(share), y=self.bottom_px + 17, text_anchor="middle", class_="muted"))
        return "".join(parts)

    def line(self, x: NDArray[np.int64], y: Values, colour: str, width_px: float = 1.25) -> str:
        points = " ".join(f"{across} {down}" for across, down in self._points(x, y))
        return self._path(f"M{points}", class_=f"{colour} stroke", stroke_width=width_px) if points else ""

    def area(self, x: NDArray[np.int64], y: Values, colour: str, opacity: float) -> str:
        """Fill the area between the series and 0."""
        points = self._points(x, y)
        zero = self._zero()
        outline = " ".join(f"{across} {down}" for across, down in points)
        return self._path(f"M{points[0][0]} {zero} {outline}V{zero}Z", class_=colour, opacity=opacity)

    def dots(self, x: NDArray[np.int64], y: Values, colour: str) -> str:
        # A round cap of a line without length stays a circle when the panel is stretched.
        path = "".join(f"M{across} {down}h0" for across, down in self._points(x, y))
        return self._path(path, class_=f"{colour} stroke", stroke_width=5.5, stroke_linecap="round", opacity=0.85)

    def bars(self, x: NDArray[np.int64], y: Values, colour: str) -> str:
        """Draw a bar from 0 at each whole number of `x`. Every bar is wide enough to be seen."""
        half = max(2, round(0.36 * _UNITS / (self.x.high - self.x.low)))
        zero = self._zero()
        path = "".join(f"M{across - half} {zero}V{down}h{2 * half}V{zero}Z" for across, down in self._points(x, y))
        return self._path(path, class_=colour)

    def _zero(self) -> int:
        return round(_UNITS * (1.0 - float(self.y.shares(0.0))))

    def _points(self, x: NDArray[np.int64], y: Values) -> list[tuple[int, int]]:
        shares = self.x.shares(x)
        kept = extremes(shares, y)
        across = np.rint(_UNITS * shares[kept]).astype(int)
        down = np.rint(_UNITS * (1.0 - self.y.shares(y[kept]))).astype(int)
        return list(zip(across.tolist(), down.tolist(), strict=True))

    def _path(self, path: str, **attributes: str | float) -> str:
        drawn = element("path", "", d=path, **attributes)
        return stretched([drawn], (_UNITS, _UNITS), y=self.top_px, height=self.height_px)


def extremes(shares: Values, values: Values) -> list[int]:
    """Return the indices to draw: both ends, and each column's lowest and highest value. `shares` ascend to 1."""
    edges = np.searchsorted(shares, np.arange(1, COLUMNS) / COLUMNS).tolist()
    kept = {0, len(values) - 1} if len(values) else set()
    for first, stop in zip([0, *edges], [*edges, len(values)], strict=True):
        if first < stop:
            column = values[first:stop]
            kept.update((first + int(column.argmin()), first + int(column.argmax())))
    return sorted(kept)


def legend(entries: Iterable[tuple[str, str]], y_px: float) -> str:
    """Write a line of labels, each given with its colour. The labels may be untrusted."""
    spans = [
        element("tspan", escape(label), class_=colour, dx=16 if at else 0) for at, (label, colour) in enumerate(entries)
    ]
    return element("text", "".join(spans), y=y_px, font_weight=600, font_size=13)


def picture(parts: Iterable[str], plots: Iterable[Plot], description: str) -> str:
    """Return the `<svg>` around the `parts` of `plots`, with a margin for their labels and room for one axis."""
    plots = list(plots)
    characters = max((len(label) for plot in plots for label in plot.y.labels.values()), default=0)
    return element(
        "svg",
        "".join(parts),
        style=f"width: calc(100% - {max(characters, 5) + 2}ch)",
        height=plots[-1].bottom_px + AXIS_PX,
        role="img",
        aria_label=description,
    )
