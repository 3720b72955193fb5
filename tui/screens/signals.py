"""Screen 7: why each instrument was traded or not, the closest pattern, the signal's sources and the risk limits."""

from __future__ import annotations

from collections.abc import Iterable

from textual.widget import Widget

from tui.panel_screen import PanelScreen
from tui.widgets.orders.position_bars import PositionBarsPanel


class SignalsScreen(PanelScreen):
    MODE = "signals"
    NEEDS_SWARM = True

    def panels(self) -> Iterable[Widget]:
        yield PositionBarsPanel()
