"""The README's table of what each key gains, and under which condition."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from core.bench.published.page import is_gain, is_loss
from core.bench.rows import Row


@dataclass(frozen=True, slots=True)
class Gain:
    """One line of the table."""

    row: str
    """The name of the row of `tradetui bench toggles`, which holds the key and the measured condition."""
    title: str
    condition: str
    figure: str = ""
    """What was timed, unless it is the mean cycle."""
    median_row: str = ""
    """A row that compares median cycles under the condition. It is shown, labelled, if the results lack `row`."""


GAINS: Final = (
    Gain("b: cycle, 20 instruments", "batching", "many proposals (20 instruments)", median_row="toggle.b.others_on"),
    Gain("s: cycle, 500 instruments", "Cap'n Proto", "large batches (500 instruments)"),
    Gain("m: cycle, link delay 4 ms", "auto mode instead of Byzantine", "nodes that you trust (4 ms apart)"),
    Gain("o: cycle, link delay 4 ms", "optimistic execution", "distant nodes (4 ms apart)"),
    Gain("p: cycle, venue latency 20 ms", "parallel orders", "a slow venue (20 ms)"),
    Gain(
        row="c: cycle, venue latency 3 ms",
        title="asynchronous confirmation",
        condition="a venue that takes time (3 ms)",
        median_row="toggle.c.others_on",
    ),
    Gain("d: cycle, 40,000 patterns", "pruned DTW search", "a large library (40,000 patterns)"),
    Gain(
        row="x: p99 of a round, 200 rounds/s, delay=20ms,loss=1%",
        title="stream multiplexing",
        condition="packet loss (1 %, 20 ms apart, 200 rounds per second)",
        figure="p99 of a round",
    ),
    Gain(
        row="z: first response after a restart, delay=20ms",
        title="0-RTT",
        condition="reconnects (20 ms apart)",
        figure="median time to reconnect",
    ),
    Gain(
        row="9: cycle, venue latency 3 ms",
        title="all on, against all off",
        condition="nodes that you trust (20 instruments, venue 3 ms)",
        median_row="all.cycles_per_s.3ms",
    ),
)
_HEADER: Final = ("| key | gain (95 % interval) | pays with |", "|---|---|---|")
_INTRODUCTION: Final = (
    "A gain is the speed-up of the mean cycle, which the monitor also compares, unless its row names another figure. "
    "Each key is measured with the other optimisations on, except `x` and `z`, which are measured on bare links. "
    "The last column gives the measured condition, without which a key may gain nothing or even lose a little."
)


def gains_of(rows: Mapping[str, Row]) -> list[str]:
    """Return the introduction and the table as Markdown paragraphs, or nothing if `rows` has none of the gains."""
    lines = []
    for gain in GAINS:
        row = rows.get(gain.row) or rows.get(gain.median_row)
        if row is None or row.ratio_lo is None:
            continue
        key = gain.row.partition(":")[0]
        figure = gain.figure if row.name == gain.row else "median cycle"
        label = f", {figure}" if figure else ""
        lines.append(f"| `{key}` {gain.title} | {_speed_up(row)}{label} | {gain.condition} |")
    return [_INTRODUCTION, "\n".join((*_HEADER, *lines))] if lines else []


def _speed_up(row: Row) -> str:
    digits = 2 if (row.ratio or 0.0) < 2.0 else 1  # One digit would show 1.04 (1.02–1.07) as 1.0 (1.0–1.1).
    ratio = f"{row.ratio:.{digits}f}×"
    interval = f"({row.ratio_lo:.{digits}f}–{row.ratio_hi:.{digits}f})"
    if is_gain(row):
        return f"**{ratio}** {interval}"
    verdict = "a loss" if is_loss(row) else "no clear difference"
    return f"{verdict}: {ratio} {interval}"
