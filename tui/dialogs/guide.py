"""The dialogs of the guided tour: the confirmation before it, and the bar chart of its steps' results after it."""

from __future__ import annotations

from pathlib import Path
from typing import ClassVar, Final

from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import VerticalScroll
from textual.screen import ModalScreen
from textual.widgets import Static

from core.analysis.tour import Tour
from core.report import tour_card
from tui.figures import plain
from tui.pages.details import DetailsPanel
from tui.view import View
from tui.widgets.overview.headline import legend, stacked_bar
from tui.widgets.panel import Part, Row, fold, row_cells, titled_box

QUESTION: Final = (
    "For about 80 s, the tour switches this swarm's optimisations, also to Raft, and then kills its leader. The "
    "swarm keeps trading, and the session records all of it. The toggles are restored afterwards."
)


class TourQuestion(ModalScreen[bool]):
    """Asks whether to start the tour. Only `y` confirms, so that a repeated key press cannot."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("y", "dismiss(True)", "start"),
        Binding("n,escape,q,enter", "dismiss(False)", "cancel"),
    ]

    def compose(self) -> ComposeResult:
        with titled_box("Run the tour on this session?", "y starts it · escape cancels"):
            yield Static(QUESTION)


class StaircaseScreen(ModalScreen[None]):
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("s", "save", "save"),
        Binding("escape,q,enter", "dismiss", "close"),
    ]

    def __init__(self, tour: Tour, view: View, directory: Path) -> None:
        super().__init__()
        self._tour, self._view, self._directory = tour, view, directory
        self._outcome = Part("")
        self._folder: Path | None = None
        self._panel = DetailsPanel(self._page, view)

    def compose(self) -> ComposeResult:
        with titled_box(tour_card.TITLE, "s saves it as SVG and Markdown · escape closes"):
            yield VerticalScroll(self._panel)

    def _page(self, view: View, width: int) -> list[Row]:
        results = self._tour.results
        longest_ms = max(each.cycle.wall_ms for each in results)
        rows = fold((self._outcome,), width, 0)
        rows.append((Part(f"{'step':<14}{'cycle':>10}{'to the fill':>13}{'rounds':>8}{'bytes':>8}", "muted"),))
        for result in results:
            name, time, fill, rounds, size = tour_card.stair(result)
            head = (Part(f"{name:<14}"), Part(f"{time:>10}{fill:>13}", "strong"), Part(f"{rounds:>8}{size:>8}  "))
            cells = max(1, round((width - row_cells(head)) * result.cycle.wall_ms / longest_ms))
            rows += [(*head, *stacked_bar(result.cycle.shares, cells)), *[()] * (self.app.size.height >= 30)]
        rows += [legend(0), ()]
        for line in tour_card.summary(self._tour):
            rows += fold((Part(line, "strong"),), width, 0)
        for note in tour_card.footnotes(self._tour):
            rows += fold((Part(note, "warning" if note in self._tour.caveats else "muted"),), width, 0)
        return rows

    def action_save(self) -> None:
        try:
            self._folder = self._folder or tour_card.save(self._tour, self._directory)
        except OSError as error:
            self._outcome = Part(plain(f"Not saved: {error}"), "error")
        else:
            self._outcome = Part(plain(f"Saved tour.svg and tour.md in {self._folder}"), "good")
        self._panel.draw(self._view)
