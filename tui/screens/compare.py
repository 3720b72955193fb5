"""Screen 2: experiments and their results."""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar

from textual.binding import Binding
from textual.containers import Vertical
from textual.widget import Widget

from tui.panel_screen import PanelScreen
from tui.widgets.compare import ExperimentPanel, ResultsPanel, SpanRatiosPanel
from tui.widgets.profile.flame import FunctionsPanel


class CompareScreen(PanelScreen):
    MODE = "compare"
    BINDINGS: ClassVar = [Binding("enter", "app.accept_experiment", "keep the faster setting", show=False)]

    def panels(self) -> Iterable[Widget]:
        yield ExperimentPanel()
        yield Vertical(SpanRatiosPanel(), FunctionsPanel(), id="spans")
        yield ResultsPanel()
