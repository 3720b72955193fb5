"""Prepares results of releases up to 0.6, which compared median cycles, and measured some gains again by means."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from core.lab.bench.rows import Row

MEDIAN_UNIT: Final = "ms of a median cycle"
_MEDIAN_RATE_UNIT: Final = f"1,000 ÷ {MEDIAN_UNIT}"
_BY_MEDIANS: Final = re.compile(r"(all|toggle|scale)\..*")
_REPEATED: Final = re.compile(r"toggle\.(\w)\.others_on|all\.cycles_per_s\.3ms")


def with_medians_marked(rows: Sequence[Row]) -> list[Row]:
    """Return `rows` without the medians whose gain was also measured by means. The others get `MEDIAN_UNIT`."""
    keys = {row.name.partition(": ")[0] for row in rows}
    found = []
    for row in rows:
        if (repeated := _REPEATED.fullmatch(row.name)) and (repeated[1] or "9") in keys:
            continue
        if row.unit == _MEDIAN_RATE_UNIT and row.theirs:
            found.append(replace(row, unit=MEDIAN_UNIT, ours=1e3 / row.ours, theirs=1e3 / row.theirs))
        elif row.unit == "ms a cycle" and _BY_MEDIANS.fullmatch(row.name):
            found.append(replace(row, unit=MEDIAN_UNIT))
        else:
            found.append(row)
    return found
