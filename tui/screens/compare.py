"""Screen 2: the table of results, above the running or last experiment."""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar

from textual.binding import Binding
from textual.containers import Vertical
from textual.widget import Widget

from core.observe.analysis.results.table import ResultRow
from tui.panel_screen import PanelScreen
from tui.view import View
from tui.widgets.chrome import Mode
from tui.widgets.compare.experiment import ExperimentPanel
from tui.widgets.compare.results import ResultsPanel
from tui.widgets.compare.spans import SpanRatiosPanel
from tui.widgets.profile.flame import FunctionsPanel


class CompareScreen(PanelScreen):
    MODE = "compare"
    BINDINGS: ClassVar = [Binding("enter", "app.accept_experiment", "keep the faster setting", show=False)]

    def __init__(self) -> None:
        super().__init__()
        self._results = ResultsPanel()
        self._experiment = ExperimentPanel()

    def panels(self) -> Iterable[Widget]:
        yield self._results
        yield self._experiment
        yield Vertical(SpanRatiosPanel(), FunctionsPanel(), id="spans")

    @property
    def selected_row(self) -> ResultRow | None:
        return self._results.table.chosen() if self._results.display else None

    def clear_selection(self) -> None:
        self._results.hide_cursor()

    def next_tab(self) -> str:
        has_stages = self.has_class("-experiment") or self.has_class("-profiled")
        if not has_stages or self.has_class("-all-spans"):
            return ""
        return "results" if self.has_class("-stages") else "stages"

    def show_tab(self, tab: str) -> None:
        self.set_class(tab == "stages", "-stages")

    def draw(self, live: View, shown: View, mode: Mode, at_once: bool) -> None:
        is_profiled = shown.profile is not None and shown.profile.pair is not None
        self.set_class(shown.experiment is not None, "-experiment")
        self.set_class(is_profiled, "-profiled")
        if shown.experiment is None and not is_profiled:  # a past view may have neither
            self.show_tab("results")
        self._results.is_read_only = mode.read_only
        self._experiment.is_row_selected = self.has_cursor
        super().draw(live, shown, mode, at_once)
