"""Draws a lane of the timeline: what a process did or waited for, as stretches that are long enough to read."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from textual.widget import Widget

from core.model.traced_cycles import CycleCause, Segment
from core.observe.analysis.slow_cycles import CAUSE_NAMES
from tui.widgets.panel import Part, Row

SYMBOLS: Final = {
    CycleCause.COMPUTING: "▇▂",
    CycleCause.GARBAGE_COLLECTION: "Gg",
    CycleCause.GIL: "Tt",
    CycleCause.EVENT_LOOP: "Ee",
    CycleCause.CPU_QUEUE: "Qq",
    CycleCause.DISK: "Dd",
    CycleCause.NETWORK: "Nn",
    CycleCause.LOCK_OR_SLEEP: "Ll",
    CycleCause.STOPPED: "Ff",
    CycleCause.UNKNOWN: "Uu",
    CycleCause.CHILD_PROCESS: "Cc",
}
"""Each cause's character on the critical path, and off it, where colours cannot tell the causes apart."""
STYLE_CLASSES: Final = {f"line--{cause}{form}" for cause in CycleCause for form in ("", "-path")}
PATH_SHARE_MIN: Final = 0.25
"""A cell is drawn as part of the critical path if the path covers this share of it."""
STRETCH_CELLS_MIN: Final = 3
"""A shorter stretch is merged with a neighbour."""
_SHORT_NAMES: Final = {
    CycleCause.GARBAGE_COLLECTION: "garbage",
    CycleCause.GIL: "thread",
    CycleCause.EVENT_LOOP: "task",
    CycleCause.CPU_QUEUE: "no CPU",
    CycleCause.LOCK_OR_SLEEP: "lock/sleep",
    CycleCause.STOPPED: "frozen",
    CycleCause.CHILD_PROCESS: "child",
}


@dataclass(slots=True)
class _Stretch:
    """Adjacent cells that are drawn as their largest cause."""

    cells: int
    is_on_path: bool
    covered: dict[CycleCause, float]
    """The number of cells that each cause covers; empty for idle time."""

    @property
    def cause(self) -> CycleCause | None:
        return max(self.covered, key=self.covered.__getitem__, default=None)

    def absorb(self, other: _Stretch) -> None:
        self.cells += other.cells
        for cause, cells in other.covered.items():
            self.covered[cause] = self.covered.get(cause, 0.0) + cells


def needs_letters(panel: Widget) -> bool:
    """Return whether `panel` is shown without colours, or with too few to give each cause its own."""
    return panel.is_mounted and (panel.app.no_color or panel.app.current_theme.ansi)


def symbol(cause: CycleCause, cells: int = 1, *, has_letters: bool, is_on_path: bool = True) -> Part:
    """Draw `cells` cells of a cause, as its letter or as a block of its colour."""
    on_path, off_path = list(SYMBOLS[cause if has_letters else CycleCause.COMPUTING])
    if not is_on_path:
        return Part(off_path * cells, str(cause))
    return Part(on_path * cells, f"{cause}-path" if on_path.isalpha() else str(cause))


def cause_lane(
    path: Sequence[Segment], others: Sequence[Segment], window: tuple[int, int], width: int, *, has_letters: bool
) -> Row:
    """Draw segments on and off the critical path on `width` cells. Long stretches of the path are labelled,
    and so are long waits off the path if there are no colours."""
    cells = []
    for on, off in zip(_shares(path, window, width), _shares(others, window, width), strict=True):
        is_on_path = sum(on.values()) >= PATH_SHARE_MIN or bool(on and not off)
        cells.append(_Stretch(1, is_on_path, on if is_on_path else off))
    return tuple(_drawn(stretch, has_letters) for stretch in _merged(cells))


def _shares(segments: Iterable[Segment], window: tuple[int, int], width: int) -> list[dict[CycleCause, float]]:
    """Return, for each of `width` cells across `window`, the share of the cell that each cause covers."""
    cells: list[dict[CycleCause, float]] = [defaultdict(float) for _ in range(width)]
    scale = width / (window[1] - window[0])
    for each in segments:
        low = max(0.0, (each.start_ns - window[0]) * scale)
        high = min(width, (each.end_ns - window[0]) * scale)
        for x in range(int(low), min(width, int(high) + 1)):
            if (share := min(high, x + 1) - max(low, x)) > 1e-9:
                cells[x][each.cause] += share
    return cells


def _merged(cells: list[_Stretch]) -> list[_Stretch]:
    """Merge short stretches with their neighbours, the shortest pair first, so that long ones grow least."""
    stretches = _joined(cells)
    while pairs := [at for at in range(len(stretches) - 1) if _should_merge(stretches[at], stretches[at + 1])]:
        _, first = min((stretches[at].cells + stretches[at + 1].cells, at) for at in pairs)
        stretches[first].absorb(stretches.pop(first + 1))
        around = slice(max(0, first - 1), first + 2)
        stretches[around] = _joined(stretches[around])
    return stretches


def _should_merge(left: _Stretch, right: _Stretch) -> bool:
    """Return whether two neighbours become one. Idle time stays idle, and nothing moves on or off the path."""
    is_short = min(left.cells, right.cells) < STRETCH_CELLS_MIN
    return is_short and left.is_on_path == right.is_on_path and bool(left.covered and right.covered)


def _joined(stretches: list[_Stretch]) -> list[_Stretch]:
    """Join neighbours that would be drawn alike."""
    joined = stretches[:1]
    for each in stretches[1:]:
        if each.cause is joined[-1].cause and each.is_on_path == joined[-1].is_on_path:
            joined[-1].absorb(each)
        else:
            joined.append(each)
    return joined


def _drawn(stretch: _Stretch, has_letters: bool) -> Part:
    cause = stretch.cause
    if cause is None:
        return Part("·" * stretch.cells, "time-below")
    if stretch.is_on_path:
        for name in (CAUSE_NAMES[cause], _SHORT_NAMES.get(cause, CAUSE_NAMES[cause])):
            if has_letters and len(name) + 2 <= stretch.cells:
                return Part(f"[{name.center(stretch.cells - 2)}]", f"{cause}-path")
            if not has_letters and len(name) <= stretch.cells:
                return Part(name.center(stretch.cells), f"{cause}-path")
    elif has_letters and cause is not CycleCause.COMPUTING:
        name = _SHORT_NAMES.get(cause, CAUSE_NAMES[cause])
        if len(name) + 2 <= stretch.cells:
            return Part(f"({name.center(stretch.cells - 2)})", str(cause))
    return symbol(cause, stretch.cells, has_letters=has_letters, is_on_path=stretch.is_on_path)
