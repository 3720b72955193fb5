"""Draws the page's pictures. Each is a list of rows: a label, an SVG track and a value, which wrap on a phone."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from math import log
from typing import Final

from core.observe.analysis.bootstrap import PairedRatio
from core.observe.report.layout import escape
from core.observe.report.svg import canvas, element, percent, text

LABELLED_SHARE_MIN: Final = 0.25
"""The share of the track from which a part of a stacked bar has room for its name, even on a phone."""
_FACTOR_TICKS: Final = ((1.1, 1.25, 1.5, 2.0), (1.5, 2.0, 3.0, 5.0), (2.0, 5.0, 10.0, 20.0), (3.0, 10.0, 30.0, 100.0))
"""The ticks of the gains' axis, for ever wider ranges."""
_TICK_DISTANCE_MIN: Final = 0.1
_FACTOR_SHOWN_MAX: Final = 1_000.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Label:
    """The text on one side of a track, with a smaller line below it."""

    text: str
    note: str = ""
    key: str = ""
    """A keyboard key, shown before the text."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Bar:
    label: Label
    value: Label
    parts: Mapping[str, float]
    """The length of each part by name, from left to right."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GainMark:
    label: Label
    value: Label
    interval: PairedRatio | None
    colour: str


def stacked_bars(bars: Sequence[Bar], colours: Mapping[str, str], legend: Mapping[str, str]) -> str:
    """Draw thick bars on one scale, and below them each part's colour with its text in `legend`."""
    longest = max(sum(bar.parts.values()) for bar in bars) or 1.0
    rows = [_row(bar.label, _stack(bar, colours, longest, is_thick=True), bar.value) for bar in bars]
    entries = ""
    for name, words in legend.items():
        swatch = element("svg", element("circle", cx=5, cy=5, r=5, class_=colours[name]), width=10, height=10)
        entries += element("span", f"{swatch} {escape(name)} {element('small', escape(words))}")
    return element("div", "".join(rows), class_="rows thick") + element("div", entries, class_="legend")


def ranked_bars(bars: Sequence[Bar], colours: Mapping[str, str], whole: float) -> str:
    """Draw thin bars, each on a track of the length `whole`."""
    rows = [_row(bar.label, _stack(bar, colours, whole, is_thick=False), bar.value) for bar in bars]
    return element("div", "".join(rows), class_="rows thin")


def _stack(bar: Bar, colours: Mapping[str, str], longest: float, *, is_thick: bool) -> str:
    height = 38 if is_thick else 12
    shapes = [element("rect", width="100%", height=height, class_="track")]
    left = 0.0
    for name, length in bar.parts.items():
        share = length / longest
        shapes.append(element("rect", x=percent(left), width=percent(share), height=height, class_=colours[name]))
        if is_thick and share >= LABELLED_SHARE_MIN:
            inscription = text(name, x=10, y=24, class_="inscription")
            shapes.append(element("svg", inscription, x=percent(left), width=percent(share)))  # clips a long name
        left += share
    return canvas(shapes, height, f"{bar.label.text}: {bar.value.text}")


def gain_plot(marks: Sequence[GainMark]) -> str:
    """Draw each gain as a bar from 1×, with its interval as a whisker, on one logarithmic axis."""
    axis = _FactorAxis([mark.interval for mark in marks if mark.interval is not None])
    rows = [_row(mark.label, _gain_track(mark, axis), mark.value) for mark in marks]
    ticks = [text(words, x=percent(at), y=14, text_anchor="middle", class_="muted") for at, words in axis.ticks()]
    rows.append(element("div", canvas(ticks, 18, "times as fast"), class_="axis"))
    return element("div", "".join(rows), class_="rows gains")


class _FactorAxis:
    """A logarithmic axis of speed-ups that holds 1 and all of some intervals."""

    def __init__(self, intervals: Sequence[PairedRatio]) -> None:
        self._low = max(min((1.0, *(each.low for each in intervals))), 1 / _FACTOR_SHOWN_MAX)
        self._high = min(max((1.3, *(each.high for each in intervals))), _FACTOR_SHOWN_MAX)

    def position(self, factor: float) -> float:
        """Return the factor's distance from the left, 0 to 1. Both ends have a margin for their ticks."""
        shown = min(max(factor, self._low), self._high)
        return 0.04 + 0.92 * log(shown / self._low) / log(self._high / self._low)

    def ticks(self) -> list[tuple[float, str]]:
        """Return the position and text of each tick. `÷2` is half as fast."""
        reach = max(self._high, 1 / self._low)
        factors = next((each for each in _FACTOR_TICKS if reach <= 1.5 * each[-1]), _FACTOR_TICKS[-1])
        candidates = {each: f"{each:g}×" for each in factors} | {1 / each: f"÷{each:g}" for each in factors}
        found = [(self.position(1.0), "1×")]
        for factor, words in candidates.items():
            at = self.position(factor)
            if self._low <= factor <= self._high and all(abs(at - other) >= _TICK_DISTANCE_MIN for other, _ in found):
                found.append((at, words))
        return found


def _gain_track(mark: GainMark, axis: _FactorAxis) -> str:
    def upright(at: float, top: str | float, bottom: str | float, colour: str) -> str:
        return element("line", x1=percent(at), x2=percent(at), y1=top, y2=bottom, class_=f"stroke {colour}")

    one = axis.position(1.0)
    shapes = [upright(at, 0, "100%", "muted" if at == one else "grid") for at, _ in axis.ticks()]
    if mark.interval is not None:
        at = axis.position(mark.interval.ratio)
        low = axis.position(mark.interval.low)
        high = axis.position(mark.interval.high)
        bar = element("rect", x=percent(min(one, at)), width=percent(abs(at - one)), y=-8, height=16, opacity=0.22)
        whisker = element("line", x1=percent(low), x2=percent(high), class_="stroke")
        ends = upright(low, -5, 5, "") + upright(high, -5, 5, "")
        dot = element("circle", cx=percent(at), r=5)
        drawn = bar + whisker + ends + dot
        shapes.append(element("svg", drawn, y="50%", overflow="visible", stroke_width=2, class_=mark.colour))
    return canvas(shapes, 26, f"{mark.label.text}: {mark.value.text}")


def _row(label: Label, track: str, value: Label) -> str:
    return element("div", _label(label, "label") + track + _label(value, "value"), class_="line")


def _label(label: Label, side: str) -> str:
    key = element("kbd", escape(label.key)) + " " if label.key else ""
    note = " " + element("small", escape(label.note)) if label.note else ""
    return element("span", key + escape(label.text) + note, class_=side)
