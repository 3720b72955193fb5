"""Screen 5: the ranking of spans, and the last profile."""

from __future__ import annotations

from collections.abc import Iterable

from textual.containers import Container
from textual.widget import Widget

from tui.panel_screen import PanelScreen
from tui.view import View
from tui.widgets.chrome import Mode
from tui.widgets.filter_line import FilterLine
from tui.widgets.profile.flame import FlamePanel, HottestPanel
from tui.widgets.profile.heat import HeatPanel
from tui.widgets.profile.ranking import RankingPanel
from tui.widgets.program.cycles import StageCurvePanel
from tui.widgets.program.run import RunPanel
from tui.widgets.program.stages import StageRankingPanel


class ProfileScreen(PanelScreen):
    MODE = "profile"
    tab = "heat"

    def next_tab(self) -> str:
        return "flame" if self.tab != "flame" else "ranking"

    def show_tab(self, tab: str) -> None:
        self.tab = tab
        self.action_show_all()
        self.set_class(tab == "flame", "-flame")
        self.set_focus(self.query_one(FlamePanel if tab == "flame" else RankingPanel), scroll_visible=False)

    def draw(self, live: View, shown: View, mode: Mode, at_once: bool) -> None:
        self.set_class(shown.is_unfolded, "-unfolded")
        super().draw(live, shown, mode, at_once)

    def action_search(self) -> None:
        """Search the flame graph by filtering its list of functions."""
        if isinstance(self.focused, FlamePanel):
            self.action_show_all()
            self.query_one(FilterLine).open(self.query_one(HottestPanel))
        else:
            super().action_search()

    def panels(self) -> Iterable[Widget]:
        yield RankingPanel() if self.is_swarm else StageRankingPanel()
        if not self.is_swarm:
            yield RunPanel()
        yield Container(HeatPanel() if self.is_swarm else StageCurvePanel(), id="under")
        yield Container(flame := FlamePanel(), HottestPanel(flame), id="flame")
