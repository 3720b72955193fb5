"""Screen 1: the stages of the cycle, the toggles and their effect."""

from __future__ import annotations

from collections.abc import Iterable

from textual.containers import Horizontal, Vertical
from textual.widget import Widget

from tui.panel_screen import PanelScreen
from tui.widgets.consensus import ConsensusPanel
from tui.widgets.program.cycles import PacePanel, SlowestPanel
from tui.widgets.program.stages import StagesPanel
from tui.widgets.program.switches import SwitchesPanel
from tui.widgets.spans import SpansPanel
from tui.widgets.throughput import ThroughputPanel
from tui.widgets.toggles import TogglesPanel
from tui.widgets.trading import TABS, EventsPanel, OrdersPanel, PanePanel, PositionsPanel


class MonitorScreen(PanelScreen):
    """Where a cycle's time goes, how the nodes agree, the toggles, what was traded."""

    MODE = "monitor"

    tab = TABS[0]

    def panels(self) -> Iterable[Widget]:
        if not self.is_swarm:
            yield from (StagesPanel(), SlowestPanel(), SwitchesPanel())
            yield Horizontal(PacePanel(), EventsPanel(), id="pace")
            return
        yield Vertical(SpansPanel(), ThroughputPanel(id="throughput-left"), PanePanel(id="pane-left"), id="timing")
        yield Vertical(
            ThroughputPanel(id="throughput-right"),
            ConsensusPanel(),
            TogglesPanel(),
            EventsPanel(id="events"),
            PanePanel(id="pane-right"),
            id="state",
        )
        yield Vertical(OrdersPanel(), PositionsPanel(), id="market")

    @property
    def shows_all_panes(self) -> bool:
        if not self.is_swarm:
            return not self.has_class("-short")
        return self.has_class("-wide") and not (self.has_class("-short") or self.has_class("-medium"))

    def show_tab(self, tab: str) -> None:
        """The keys of tables act there from now on."""
        self.tab = tab
        self.set_class(tab == "events", "-events")
        for pane in self.query(PanePanel):
            pane.select(tab)
            if pane in self._in_reach():
                self.set_focus(pane, scroll_visible=False)

    def next_tab(self) -> str:
        if self.shows_all_panes:
            return ""
        if not self.is_swarm:
            return "cycles" if self.tab == "events" else "events"
        return TABS[(TABS.index(self.tab) + 1) % len(TABS)]
