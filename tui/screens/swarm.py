"""Screen 3: the nodes, their links and their faults."""

from __future__ import annotations

from collections.abc import Iterable

from textual.containers import Horizontal
from textual.widget import Widget

from tui.panel_screen import PanelScreen
from tui.widgets.node_history import NodeHistoryPanel
from tui.widgets.orders.trading import EventsPanel
from tui.widgets.swarm import FaultsPanel, LinksPanel, NodesPanel


class SwarmScreen(PanelScreen):
    MODE = "swarm"
    NEEDS_SWARM = True

    def panels(self) -> Iterable[Widget]:
        yield NodesPanel()
        yield NodeHistoryPanel()
        yield Horizontal(LinksPanel(), FaultsPanel(), EventsPanel(), id="beside")
