"""Screen 6: the timeline of one cycle."""

from __future__ import annotations

from collections.abc import Iterable

from textual.widget import Widget

from tui.panel_screen import PanelScreen
from tui.widgets.waterfall import WaterfallPanel


class CycleScreen(PanelScreen):
    MODE = "cycle"

    def panels(self) -> Iterable[Widget]:
        if not self.is_swarm:
            yield WaterfallPanel(shows_slowest=True)
        yield WaterfallPanel()
