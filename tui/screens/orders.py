"""Screen 4: profit, positions, prices and orders."""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar

from textual.containers import Horizontal, Vertical
from textual.widget import Widget

from tui.panel_screen import PanelScreen
from tui.widgets.ladder import LadderPanel
from tui.widgets.life_cycle import LifeCyclePanel, ProfitPanel
from tui.widgets.price_chart import ChartPanel
from tui.widgets.trading import OrdersPanel, PositionsPanel


class OrdersScreen(PanelScreen):
    MODE = "orders"
    NEEDS_SWARM = True
    TABS: ClassVar = ("orders", "book", "profit")
    tab = TABS[0]

    def next_tab(self) -> str:
        if not self.has_class("-short"):
            return ""
        return self.TABS[(self.TABS.index(self.tab) + 1) % len(self.TABS)]

    def show_tab(self, tab: str) -> None:
        self.tab = tab
        for each in self.TABS:
            self.set_class(tab == each, f"-{each}")

    def panels(self) -> Iterable[Widget]:
        yield ChartPanel()
        yield Horizontal(
            Vertical(LifeCyclePanel(), ProfitPanel(), id="summary"),
            Vertical(OrdersPanel(), LadderPanel(), id="trades"),
            PositionsPanel(),
            id="under-chart",
        )
