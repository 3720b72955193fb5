"""Draws the time of every cycle, on a logarithmic axis, because the rare slow cycles matter most."""

from __future__ import annotations

from collections.abc import Sequence
from math import ceil, floor
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.records import CycleRecord
from core.model.text.plain_text import duration
from core.observe.report.layout import Picture
from core.observe.report.svg import canvas, element, stretched, text

SLICES_MAX: Final = 400
HEIGHT_PX: Final = 180
TOP_PX: Final = 18


def history_picture(cycles: Sequence[CycleRecord]) -> Picture:
    """Draw the median and the range of at least one cycle, in slices of neighbours."""
    logarithms = np.log10(np.maximum([record.wall_ms for record in cycles], 1e-6))
    bottom = floor(logarithms.min())
    top = max(ceil(logarithms.max()), bottom + 1)
    slices = np.array_split((top - logarithms) / (top - bottom) * HEIGHT_PX, min(len(cycles), SLICES_MAX))

    shapes = []
    labels = []
    for power in range(bottom, top + 1):
        y = TOP_PX + (top - power) / (top - bottom) * HEIGHT_PX
        shapes.append(element("line", x2="100%", y1=y, y2=y, class_="stroke grid"))
        labels.append(text(duration(10.0**power), y=y - 4, class_="muted halo"))
    outline = (
        _steps(np.array([each.min() for each in slices])) + _steps(np.array([each.max() for each in slices]))[::-1]
    )
    medians = _steps(np.array([np.median(each) for each in slices]))
    band = element("polygon", points=" ".join(outline), class_="accent", opacity=0.25)
    line = element("polyline", points=" ".join(medians), class_="stroke accent", stroke_width=1.5)
    shapes.append(stretched((band, line), (len(slices), HEIGHT_PX), y=TOP_PX, height=HEIGHT_PX))
    below = TOP_PX + HEIGHT_PX + 16
    labels.append(text(f"cycle {cycles[0].cycle:,}", y=below, class_="muted"))
    labels.append(text(f"{cycles[-1].cycle:,}", x="100%", y=below, text_anchor="end", class_="muted"))
    caption = "Each cycle's time, under all settings."
    if len(slices) < len(cycles):
        caption += " The line is the median of neighbouring cycles, and the band is their range."
    return Picture(canvas((*shapes, *labels), below + 4, "the time of each cycle"), caption)


def _steps(heights: NDArray[np.float64]) -> list[str]:
    """Return the corners of a line that keeps each height for one unit of width."""
    return [f"{x},{height:.0f}" for left, height in enumerate(heights.tolist()) for x in (left, left + 1)]
