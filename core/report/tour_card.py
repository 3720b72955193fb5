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
from core.analysis.verdict.means import Timing
from core.client.profile_snapshot import new_export_folder
from core.runtime.plain_text import byte_count, duration, plain

TITLE: Final = "What each optimisation did"
_COLOURS: Final = dict(zip(Group, ("#4fc3b0", "#5b9bd5", "#e6af50", "#526070"), strict=True))
_BAR_PX = 420
_ROW_PX = 34
_WIDTH_PX = 1080


class Stair(NamedTuple):
    """One row of the guided tour's result table, formatted for display."""

    name: str
    time: str
    fill: str
    rounds: str
    bytes_on_wire: str


def stair(result: StepResult) -> Stair:
    cycle = result.cycle
    cycle_time, fill_time = _timings(result)
    return Stair(
        name=result.step.name,
        time=_marked(duration(cycle.wall_ms), cycle_time),
        fill=_marked(result.fills.text(duration), fill_time),
        rounds=f"{cycle.rounds:,}",
        bytes_on_wire=byte_count(cycle.bytes_on_wire),
    )


def _timings(result: StepResult) -> tuple[Timing | None, Timing | None]:
    """Return the comparisons of a step's cycle time and of its time to the fill with those of the previous step."""
    if result.change is None:
        return None, None
    return result.change.cycle_time, result.change.fill_time


def _is_noise(found: Timing | None) -> bool:
    return found is not None and not found.is_sure


def _marked(time: str, found: Timing | None) -> str:
    return f"≈ {time}" if _is_noise(found) else time


def summary(tour: Tour) -> list[str]:
    """Return sentences on the overall gain, on steps that harmed fills, and on the pause after the leader's death."""
    if tour.overall is None:
        lines = ["There is no overall result, because the condition changed during the tour."]
    else:
        verdict = tour.overall.sentence.lower() or "the tour cannot tell a change from noise."
        lines = [f"All on, with Raft, {verdict}"]
    for result in tour.results:
        if result.change is not None and result.change.harm:
            lines.append(f"At “{result.step.name}”, {result.change.sentence.lower()}")
    if tour.pause_s is not None:
        lines.append(f"Killing the leader paused trading for {tour.pause_s:.1f} s.")
    return lines


def footnotes(tour: Tour) -> list[str]:
    """Return the notes shown below the tour's result table: caveats, measurement method and conditions."""
    counts = [each.cycle.cycles for each in tour.results]
    method = f"Mean times of {min(counts)} to {max(counts)} cycles per step; bytes are the leader's."
    # A caveat already mentions uncompiled kernels.
    captions = [each for each in tour.captions if CaptionKind.of(each) is not CaptionKind.NUMPY_KERNELS]
    conditions = [f"Conditions: {plain(', '.join(captions))}."] if captions else []
    marks = []
    if any(_is_noise(found) for result in tour.results for found in _timings(result)):
        marks.append("≈ Noise could explain the difference from the step above. To settle it, press its key, then A.")
    if any(result.fills.summary and result.fills.summary.lost for result in tour.results):
        marks.append("≥ Some orders expired or were overdue, so the time is a lower bound.")
    return [*tour.caveats, *marks, method, *conditions]


def _speed(found: Timing | None) -> str:
    if found is None:
        return ""
    if (interval := found.interval) is None:
        return "too few cycles"
    return f"{interval.ratio:.2f}× ({interval.low:.2f}–{interval.high:.2f})"


def _markdown_row(result: StepResult) -> str:
    cells = stair(result)
    cycle_speed, fill_speed = map(_speed, _timings(result))
    columns = (cells.name, cells.time, cells.rounds, cells.bytes_on_wire, cycle_speed, cells.fill, fill_speed)
    return f"| {' | '.join(columns)} |"


def as_markdown(tour: Tour) -> str:
    head = (
        "| step | cycle time | rounds | bytes | speed against the previous step (95 % interval) "
        "| time to the fill | speed of fills (95 % interval) |"
    )
    rows = map(_markdown_row, tour.results)
    notes = [re.sub(r"([\\`*_\[\]<>|])", r"\\\1", note) for note in footnotes(tour)]
    table = "\n".join((head, "|---|--:|--:|--:|---|--:|---|", *rows))
    return "\n\n".join((f"# {TITLE}", " ".join(summary(tour)), table, *notes)) + "\n"


def as_svg(tour: Tour) -> str:
    def text(x: int, y: int, words: str, more: str = "") -> str:
        return f'<text x="{x}" y="{y}" {more}>{escape(words)}</text>'

    def columns(y: int, cells: Stair, more: str = "") -> list[str]:
        ends = zip((290, 410, 490, 580), cells[1:], strict=True)
        return [text(24, y, cells.name, more), *(text(x, y, cell, f'text-anchor="end" {more}') for x, cell in ends)]

    muted = 'fill="#93a1b1"'
    longest_ms = max(each.cycle.wall_ms for each in tour.results)
    shapes = [text(24, 40, f"tradetui: {TITLE.lower()}", 'font-size="22" font-weight="bold"')]
    shapes += columns(80, Stair("step", "cycle time", "to the fill", "rounds", "bytes"), muted)
    shapes += [text(610 + 115 * at, 80, f"■ {group}", f'fill="{_COLOURS[group]}"') for at, group in enumerate(Group)]
    y = 80
    for result in tour.results:
        y += _ROW_PX
        x = 610.0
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
