"""Screen 1: the stages of the cycle, the toggles and their effect."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from textual.containers import Horizontal, Vertical
from textual.widget import Widget

from core.model.toggles import Toggles
from tui.panel_screen import PanelScreen
from tui.view import View
from tui.widgets.chrome import Mode
from tui.widgets.consensus import ConsensusPanel
from tui.widgets.orders.trading import TABS, EventsPanel, OrdersPanel, PanePanel, PositionsPanel
from tui.widgets.overview.effect import EffectPanel
from tui.widgets.overview.headline import HeadlinePanel
from tui.widgets.program.cycles import PacePanel, SlowestPanel
from tui.widgets.program.stages import StagesPanel
from tui.widgets.program.switches import SwitchesPanel
from tui.widgets.spans import SpansPanel
from tui.widgets.throughput import ThroughputPanel
from tui.widgets.toggles import TogglesPanel

EFFECT_TAB: Final = "effect"
"""The tab for the last key's effect, which shares its place with the other tabs in a short window."""


class MonitorScreen(PanelScreen):
    """The main screen: time per stage, consensus, toggles and trades."""

    MODE = "monitor"

    tab = TABS[0]

    def __init__(self) -> None:
        super().__init__()
        self._toggles: Toggles | None = None

    def panels(self) -> Iterable[Widget]:
        self._headline, self._effects = HeadlinePanel(), [EffectPanel(id="effect-left"), EffectPanel(id="effect-right")]
        yield self._headline
        if not self.is_swarm:
            yield from (StagesPanel(), SlowestPanel(), SwitchesPanel())
            yield Horizontal(PacePanel(), EventsPanel(), id="pace")
            return
        timing = (SpansPanel(), self._effects[0], ThroughputPanel(id="throughput-left"), PanePanel(id="pane-left"))
        state = (TogglesPanel(), self._effects[1], ConsensusPanel(), ThroughputPanel(id="throughput-right"))
        yield Horizontal(
            Vertical(*timing, id="timing"),
            Vertical(*state, EventsPanel(id="events"), PanePanel(id="pane-right"), id="state"),
            Vertical(OrdersPanel(), PositionsPanel(), id="market"),
            id="columns",
        )

    def on_mount(self) -> None:
        self.on_resize()

    def on_resize(self) -> None:
        if self.is_swarm:
            self.set_class(self.app.size.width < 100 or self.app.size.height < 40, "-compact")

    @property
    def spans_hide_tabs(self) -> bool:
        """Whether the unfolded spans have taken the place of the switchable pane."""
        return self.has_class("-unfolded") and (self.has_class("-compact") or not self.has_class("-tall"))

    def draw(self, live: View, shown: View, mode: Mode, at_once: bool) -> None:
        self.set_class(self.is_swarm and live.is_unfolded, "-unfolded")
        self._headline.mode = mode
        for panel in self._effects:
            panel.mode = mode
        if self._toggles != live.snapshot.toggles and not (mode.experimenting or live.is_experiment_elsewhere):
            self._toggles = live.snapshot.toggles
            self.remove_class("-pane")  # show the effect of the key that was just pressed
        super().draw(live, shown, mode, at_once)

    @property
    def shows_all_panes(self) -> bool:
        if not self.is_swarm:
            return not self.has_class("-short")
        return self.has_class("-wide") and not self.has_class("-compact")

    def show_tab(self, tab: str) -> None:
        """Show `tab` and focus its pane, so that the table keys act on it."""
        self.set_class(tab != EFFECT_TAB, "-pane")
        if tab == EFFECT_TAB:
            return
        if self.spans_hide_tabs:
            self.remove_class("-unfolded")  # a hidden pane cannot take the focus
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
        if self.has_class("-short") and not self.has_class("-pane"):
            return TABS[0]
        if self.has_class("-short") and self.tab == TABS[-1]:
            return EFFECT_TAB
        return TABS[(TABS.index(self.tab) + 1) % len(TABS)]
