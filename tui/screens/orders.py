"""Screen 4: open positions with their stops, prices, closed trades, profit and orders."""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar, Final

from textual.containers import Horizontal
from textual.widget import Widget

from tui.panel_screen import PanelScreen
from tui.view import View
from tui.widgets.chrome import Mode
from tui.widgets.orders.closed_trades import ClosedTradesPanel
from tui.widgets.orders.ladder import LadderPanel
from tui.widgets.orders.life_cycle import LifeCyclePanel
from tui.widgets.orders.open_positions import OpenPositionsPanel
from tui.widgets.orders.price_chart import ChartPanel
from tui.widgets.orders.profit import ProfitPanel
from tui.widgets.orders.summary import ProfitHeadline
from tui.widgets.orders.trading import OrdersPanel

HOLD_NS: Final = 1_500_000_000
"""How long a view stays on the screen if no new prices arrive."""


class OrdersScreen(PanelScreen):
    MODE = "orders"
    NEEDS_SWARM = True
    TABS: ClassVar = ("positions", "profit", "orders", "book", "life cycle")
    tab = TABS[0]
    _held: View | None = None

    def next_tab(self) -> str:
        if self.has_class("-short") or self.has_class("-narrow"):
            return self.TABS[(self.TABS.index(self.tab) + 1) % len(self.TABS)]
        if self.has_class("-wide"):
            return ""
        return "positions" if self.tab in ("book", "life cycle") else "book"

    def show_tab(self, tab: str) -> None:
        self.tab = tab
        for each in self.TABS:
            self.set_class(tab == each, f"-{each.replace(' ', '-')}")

    def show_chart(self) -> None:
        """Turn to the price chart if a small window hides it."""
        if self.tab in ("profit", "life cycle") and (self.has_class("-short") or self.has_class("-narrow")):
            self.show_tab("book")

    def panels(self) -> Iterable[Widget]:
        self.show_tab(self.tab)
        yield ProfitHeadline()
        yield OpenPositionsPanel()
        yield Horizontal(ChartPanel(), ClosedTradesPanel(), LadderPanel(), id="prices")
        yield Horizontal(ProfitPanel(), LifeCyclePanel(), OrdersPanel(), id="trades")

    def draw(self, live: View, shown: View, mode: Mode, at_once: bool) -> None:
        """Draw the screen, but keep showing the previous view until new prices arrive or `HOLD_NS` has passed. Prices
        are polled separately, so the other panels would otherwise run ahead of the price chart."""
        held = self._held or shown
        is_stale = abs(shown.now_ns - held.now_ns) >= HOLD_NS or shown.snapshot.trading != held.snapshot.trading
        self._held = held = shown if at_once or is_stale or held.chart is None or shown is not live else held
        super().draw(live, held, mode, at_once)
