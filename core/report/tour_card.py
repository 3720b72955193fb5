"""Formats the result of a guided tour, one row per step, as text, Markdown and an SVG picture."""

from __future__ import annotations

import re
import textwrap
from html import escape
from pathlib import Path
from typing import Final, NamedTuple

from core.analysis.captions import CaptionKind
from core.analysis.stages import Group
from core.analysis.tour import StepResult, Tour
from core.client.profile_snapshot import new_export_folder
from core.runtime.plain_text import byte_count, duration, plain

TITLE: Final = "What each optimisation did"
_COLOURS: Final = dict(zip(Group, ("#4fc3b0", "#5b9bd5", "#e6af50", "#526070"), strict=True))
_BAR_PX, _ROW_PX, _WIDTH_PX = 420, 34, 960


class Stair(NamedTuple):
    """One row of the guided tour's result table, formatted for display."""

    name: str
    time: str
    rounds: str
    bytes_on_wire: str


def stair(result: StepResult) -> Stair:
    cycle = result.cycle
    return Stair(
        result.step.name,
        f"{'≈ ' * _is_noise(result)}{duration(cycle.wall_ms)}",
        f"{cycle.rounds:,}",
        byte_count(cycle.bytes_on_wire),
    )


def _is_noise(result: StepResult) -> bool:
    return result.change is not None and not result.change.is_sure


def summary(tour: Tour) -> list[str]:
    """Return sentences on the overall gain, and on how long trading paused when the leader was killed."""
    first, *_, last = (each.cycle for each in tour.results if not each.step.kills_leader)
    ratio, before, after = first.wall_ms / last.wall_ms, duration(first.wall_ms), duration(last.wall_ms)
    lines = [f"All on, with Raft, a cycle took {after} instead of {before}: {ratio:.1f}× as fast."]
    if tour.pause_s is not None:
        lines.append(f"Killing the leader paused trading for {tour.pause_s:.1f} s.")
    return lines


def footnotes(tour: Tour) -> list[str]:
    """Return the notes shown below the tour's result table: caveats, measurement method and conditions."""
    counts = [each.cycle.cycles for each in tour.results]
    method = f"Medians of {min(counts)} to {max(counts)} cycles per step; bytes are the leader's."
    # A caveat already mentions uncompiled kernels.
    captions = [each for each in tour.captions if CaptionKind.of(each) is not CaptionKind.NUMPY_KERNELS]
    conditions = [f"Conditions: {plain(', '.join(captions))}."] if captions else []
    noise = ["≈ The machine's noise could explain the difference from the step above."] * any(
        map(_is_noise, tour.results)
    )
    return [*tour.caveats, *noise, method, *conditions]


def _speed(result: StepResult) -> str:
    if result.change is None or (interval := result.change.interval) is None:
        return ""
    return f"{interval.ratio:.2f}× ({interval.low:.2f}–{interval.high:.2f})"


def as_markdown(tour: Tour) -> str:
    head = "| step | cycle time | rounds | bytes | speed against the previous step (95 % interval) |"
    rows = [f"| {' | '.join((*stair(each), _speed(each)))} |" for each in tour.results]
    notes = [re.sub(r"([\\`*_\[\]<>|])", r"\\\1", note) for note in footnotes(tour)]
    table = "\n".join((head, "|---|--:|--:|--:|---|", *rows))
    return "\n\n".join((f"# {TITLE}", " ".join(summary(tour)), table, *notes)) + "\n"


def as_svg(tour: Tour) -> str:
    def text(x: int, y: int, words: str, more: str = "") -> str:
        return f'<text x="{x}" y="{y}" {more}>{escape(words)}</text>'

    def columns(y: int, cells: Stair, more: str = "") -> list[str]:
        ends = zip((290, 370, 460), cells[1:], strict=True)
        return [text(24, y, cells.name, more), *(text(x, y, cell, f'text-anchor="end" {more}') for x, cell in ends)]

    muted, longest_ms = 'fill="#93a1b1"', max(each.cycle.wall_ms for each in tour.results)
    shapes = [text(24, 40, f"tradetui: {TITLE.lower()}", 'font-size="22" font-weight="bold"')]
    shapes += columns(80, Stair("step", "cycle time", "rounds", "bytes"), muted)
    shapes += [text(490 + 115 * at, 80, f"■ {group}", f'fill="{_COLOURS[group]}"') for at, group in enumerate(Group)]
    y = 80
    for result in tour.results:
        y, x = y + _ROW_PX, 490.0
        shapes += columns(y, stair(result))
        for group, share in result.cycle.shares.items():
            width = _BAR_PX * share * result.cycle.wall_ms / longest_ms
            shapes.append(f'<rect x="{x:.1f}" y="{y - 17}" width="{width:.1f}" height="22" fill="{_COLOURS[group]}"/>')
            x += width
    y += 16
    for line, more in (*((each, "") for each in summary(tour)), *((each, muted) for each in footnotes(tour))):
        for part in textwrap.wrap(line, 110):
            y += 24
            shapes.append(text(24, y, part, more))
    size = f'width="{_WIDTH_PX}" height="{y + 24}"'
    opening = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="15" fill="#d5dbe3">'
    return "\n".join((opening, f'<rect {size} rx="10" fill="#0f1419"/>', *shapes, "</svg>", ""))


def save(tour: Tour, directory: Path) -> Path:
    """Write `tour.svg` and `tour.md` to a new folder below `directory`, and return it. Raises OSError."""
    folder = new_export_folder(directory, "tour")
    (folder / "tour.svg").write_text(as_svg(tour), encoding="utf-8")
    (folder / "tour.md").write_text(as_markdown(tour), encoding="utf-8")
    return folder
