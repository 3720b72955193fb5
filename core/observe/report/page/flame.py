"""Draws the flame graph of a swarm's cycle: its stages, below each the processes, and below those their work."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from core.observe.analysis.stages import STAGES, Group, plain_name
from core.observe.report.layout import Picture, ReportTable, escape, safe_text
from core.observe.report.svg import element, percent
from core.timing.stacks import FlameFrame

LEVELS: Final = 5
WORK_LEVEL: Final = 2
"""The level below the stages and the processes. Its boxes are kinds of work or waits, and deeper ones are functions."""
LEVEL_PX: Final = 24
DRAWN_SHARE_MIN: Final = 0.005
NAMED_SHARE_MIN: Final = 0.04
WRAPPER_SHARE: Final = 0.9
"""A function is drawn in place of its caller if it has this share of the caller's time."""
TABLE_ROWS: Final = 5
_GROUP_OF_STAGE: Final = {plain_name(span): stage.group for span, stage in STAGES.items()}


class _Box(NamedTuple):
    path: tuple[str, ...]
    """The names of the boxes above this one, and last its own."""
    left: float
    share: float

    @property
    def level(self) -> int:
        return len(self.path) - 1


def flame_picture(profile: FlameFrame, caption: str) -> Picture:
    """Draw a profile that has some time. Markdown gets the largest kinds of work instead."""
    boxes = list(_boxes_below(profile, (), 0.0, profile.total_us))
    height_px = LEVEL_PX * (1 + max((box.level for box in boxes), default=0))
    work = sorted((box for box in boxes if box.level == WORK_LEVEL), key=lambda box: -box.share)
    rows = tuple((*box.path, f"{box.share:.1%}") for box in work[:TABLE_ROWS])
    markdown = ReportTable(("stage", "process", "work or wait", "share"), rows, caption, text_columns=3)
    markup = element("div", "".join(map(_draw, boxes)), class_="flame", style=f"height: {height_px}px")
    return Picture(markup, f"Stages, then processes, then their work; pale boxes are waits. {caption}", markdown)


def _boxes_below(frame: FlameFrame, path: tuple[str, ...], left: float, whole_us: int) -> Iterator[_Box]:
    for callee in frame.below:
        share = callee.total_us / whole_us
        if share >= DRAWN_SHARE_MIN:
            shown = _without_wrappers(callee) if len(path) > WORK_LEVEL else callee
            box = _Box((*path, shown.name), left, share)
            yield box
            if len(box.path) < LEVELS:
                yield from _boxes_below(shown, box.path, left, whole_us)
        left += share


def _without_wrappers(frame: FlameFrame) -> FlameFrame:
    total_us = frame.total_us
    while frame.below and frame.below[0].total_us >= WRAPPER_SHARE * total_us:
        frame = frame.below[0]
    return frame


def _draw(box: _Box) -> str:
    """Draw a box in HTML, which unlike SVG marks a name that it has to cut."""
    name = box.path[-1]
    is_wait = name.startswith("[")
    label = ""
    if box.share >= NAMED_SHARE_MIN:
        shown = name.strip("[]") if is_wait or box.level <= WORK_LEVEL else name.partition(" ")[0]
        label = escape(f"{shown} {box.share:.0%}")
    group = _GROUP_OF_STAGE.get(box.path[0], Group.OTHER)
    place = f"left: {percent(box.left)}; width: {percent(box.share)}; top: {box.level * LEVEL_PX}px"
    return element(
        "span",
        label,
        class_="wait" if is_wait else "work",
        style=f"{place}; --stage: var(--{group.value})",
        title=safe_text(f"{name} {box.share:.1%}"),
    )
