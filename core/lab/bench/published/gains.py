"""The README's table of what each key gains, and under which condition."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from core.lab.bench.published.page import speed_up_text
from core.lab.bench.published.plan import VENUE_LATENCY_MS
from core.lab.bench.rows import Row


@dataclass(frozen=True, slots=True)
class Gain:
    """One line of the table."""

    title: str
    row: str
    """The name of the row that was measured under the condition."""
    condition: str
    figure: str = ""
    """What that row timed, unless it is the cycle."""


GAINS: Final = {
    "b": Gain("batching", "b: cycle, 20 instruments", "many proposals (20 instruments)"),
    "s": Gain("Cap'n Proto", "s: cycle, link rate 1 Mbit/s", "a narrow link (1 Mbit/s)"),
    "m": Gain("Raft, or auto with the others on", "m: cycle, link delay 4 ms", "nodes that you trust (4 ms apart)"),
    "o": Gain("optimistic execution", "o: cycle, link delay 4 ms", "distant nodes (4 ms apart)"),
    "p": Gain("parallel orders", "p: cycle, venue latency 20 ms", "a slow venue (20 ms)"),
    "c": Gain("asynchronous confirmation", "c: cycle, venue latency 3 ms", "a venue that takes time (3 ms)"),
    "d": Gain("pruned DTW search", "d: cycle, 40,000 patterns", "a large library (40,000 patterns)"),
    "x": Gain(
        "stream multiplexing",
        "x: p99 of a round, 200 rounds/s, delay=20ms,loss=1%",
        "packet loss (1 %, 20 ms apart, 200 rounds/s)",
        figure="p99 of a round",
    ),
    "z": Gain(
        "0-RTT",
        "z: first response after a restart, delay=20ms",
        "reconnects (20 ms apart)",
        figure="median time to reconnect",
    ),
}
_ALL_ON_ROWS: Final = ("all.cycles_per_s.3ms", "9: cycle, venue latency 3 ms")
_HEADER: Final = ("| key | from all off | with the others on | and under this condition |", "|---|---|---|---|")
_INTRODUCTION: Final = (
    "Each gain compares mean cycles, as the monitor does, unless it names another figure; parentheses hold its 95 % "
    f"interval. From all off, the swarm trades 20 instruments at a venue with a latency of {VENUE_LATENCY_MS:g} ms. "
    "With the others on, each key has the condition that it is designed for, without which it may gain nothing. There, "
    "`x` and `z` are measured on bare links."
)


def gains_of(rows: Mapping[str, Row]) -> list[str]:
    """Return the introduction and the table as Markdown paragraphs, or nothing if `rows` has none of the gains."""
    lines = []
    for key, gain in GAINS.items():
        alone = rows.get(f"toggle.{key}")
        with_others = rows.get(gain.row)
        if alone or with_others:
            cells = _cell(alone), _cell(with_others, gain.figure), gain.condition if with_others else ""
            lines.append(f"| `{key}` {gain.title} | {' | '.join(cells)} |")
    if all_on := next(filter(None, map(rows.get, _ALL_ON_ROWS)), None):
        lines.append(f"| `9` all on, for nodes that you trust | {_cell(all_on)} | | |")
    return [_INTRODUCTION, "\n".join((*_HEADER, *lines))] if lines else []


def _cell(row: Row | None, figure: str = "") -> str:
    if row is None:
        return "not measured"
    return f"{speed_up_text(row)}, {figure}" if figure else speed_up_text(row)
