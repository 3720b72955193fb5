"""The strip of cycles from which the user selects one."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable
from itertools import groupby
from typing import Final

from textual import events

from core.model.hangs import HangState
from core.model.text.plain_text import duration
from core.observe.client.hangs.description import hang_headline
from tui.figures import sparkline
from tui.view import View
from tui.widgets.cycle.selection import CycleSelection
from tui.widgets.panel import Panel, Part, Row

LABEL_CELLS: Final = 9


def _joined(label: str, cells: Iterable[tuple[str, str]]) -> Row:
    """Return a row of `label` and `cells`, which are pairs of character and style."""
    runs = groupby(cells, key=lambda cell: cell[1])
    parts = (Part("".join(character for character, _ in run), style) for style, run in runs)
    return (Part(label.ljust(LABEL_CELLS), "muted"), *parts)


class StripPanel(Panel):
    """Shows all known cycles in one line, and below it one bar for each cycle around the selected one."""

    def __init__(self, selection: CycleSelection) -> None:
        super().__init__()
        self._selection = selection
        self._overview: list[int] = []
        """The cycle that each column of the first line stands for: the slowest of those that the column covers."""
        self._bars: list[int] = []
        """The cycle of each bar."""

    def heading(self, view: View) -> str:
        selection = self._selection
        if view.snapshot.traced is None:
            return "Cycles"
        skipped = sum(each.skipped for each in view.snapshot.traced)
        missing = f", at least {skipped:,} more not traced" if skipped else ""
        if not selection.slow and not skipped:
            hangs = (view.snapshot.program or view.snapshot).hangs
            if unended := [each for each in hangs if each.state in (HangState.OPEN, HangState.UNFINISHED)]:
                return f"Cycles: {hang_headline(unended[-1])}"
            return "Cycles: none unusually slow"
        return f"Cycles: {len(selection.slow):,} slow (marked !){missing}"

    def remark(self) -> str:
        tallest_ms = max((self._selection.times_ms.get(number, 0.0) for number in self._bars), default=0.0)
        return f" · detail scale {duration(tallest_ms)}" if tallest_ms else ""

    def rows(self, view: View, width: int, height: int) -> list[Row]:
        selection, room = self._selection, width - LABEL_CELLS
        numbers, times_ms, shown = selection.numbers, selection.times_ms, selection.shown
        if shown is None or room < 1:
            return []
        at, each = bisect_left(numbers, shown.number), -(-len(numbers) // room)
        groups = (numbers[first : first + each] for first in range(0, len(numbers), each))
        self._overview = [max(group, key=lambda n: (n in selection.slow, times_ms[n])) for group in groups]
        first = len(numbers) - room
        if selection.is_selected:  # the bars stand still until the selection leaves them
            first = bisect_left(numbers, self._bars[0]) if self._bars else first
            first = first if first <= at < first + room else min(at - room // 2, len(numbers) - room)
        first = max(0, first)
        self._bars = numbers[first : first + room]
        overview = self._chart(self._overview, at // each, ["overview"], 0.5)  # one outlier must not flatten the rest
        labels = ["detail", *[""] * (height - 3)]
        recorded_from = view.snapshot.cycles[0].cycle if view.snapshot.cycles else 0
        marks = [
            ("!", "warning") if number in selection.slow else ("┄" if number < recorded_from else " ", "muted")
            for number in self._bars
        ]
        marks += [(" ", "muted")] * (room - len(marks))
        if at >= first:
            marks[at - first] = ("▲", "accent")
        pointer = _joined("" if at >= first else "◀ earlier", marks)
        return [*overview, *self._chart(self._bars, at - first, labels), pointer]

    def _chart(self, numbers: list[int], chosen: int, labels: list[str], power: float = 1.0) -> list[Row]:
        """Draw one bar for each of the cycles `numbers`, one line per label, and highlight the column `chosen`.
        A bar's height is proportional to the cycle's time raised to `power`."""
        slow, times_ms = self._selection.slow, self._selection.times_ms
        styles = ["accent" if x == chosen else "warning" if n in slow else "time" for x, n in enumerate(numbers)]
        lines = sparkline([times_ms[number] ** power for number in numbers], len(numbers), len(labels))
        return [_joined(label, zip(line, styles, strict=True)) for label, line in zip(labels, lines, strict=True)]

    async def on_click(self, event: events.Click) -> None:
        if (offset := event.get_content_offset(self)) is not None:
            numbers, x = self._bars if offset.y else self._overview, offset.x - LABEL_CELLS
            if 0 <= x < len(numbers) and numbers[x] in self._selection.times_ms:
                self._selection.select(numbers[x])
                await self.app.run_action("screen.redraw")
