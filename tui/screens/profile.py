"""Screen 5: the ranking of spans, and the last profile."""

from __future__ import annotations

from collections.abc import Iterable

from textual.containers import Horizontal
from textual.widget import Widget

from tui.panel_screen import PanelScreen
from tui.widgets.flame import FlamePanel
from tui.widgets.heat import HeatPanel
from tui.widgets.program.cycles import StageCurvePanel
from tui.widgets.program.stages import StageRankingPanel
from tui.widgets.ranking import RankingPanel


class ProfileScreen(PanelScreen):
    MODE = "profile"
    tab = "heat"

    def next_tab(self) -> str:
        if self.has_class("-wide"):
            return ""
        return "flame" if self.tab != "flame" else "heat" if self.is_swarm else "curve"

    def show_tab(self, tab: str) -> None:
        self.tab = tab
        self.set_class(tab == "flame", "-flame")

    def panels(self) -> Iterable[Widget]:
        yield RankingPanel() if self.is_swarm else StageRankingPanel()
        yield Horizontal(HeatPanel() if self.is_swarm else StageCurvePanel(), FlamePanel(), id="under")
