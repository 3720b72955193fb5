"""Screen 3: who votes and one measured vote; on further pages the nodes, their links, faults and events."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, cast

from textual import work
from textual.containers import Container, Horizontal
from textual.widget import Widget

from tui.panel_screen import PanelScreen
from tui.view import View
from tui.widgets.chrome import Mode
from tui.widgets.node_history import NodeHistoryPanel
from tui.widgets.orders.trading import EventsPanel
from tui.widgets.swarm import FaultsPanel, LinksPanel, NodesPanel, known_faults
from tui.widgets.vote.margin import MarginPanel
from tui.widgets.vote.poll import RoundPoll, RoundSource
from tui.widgets.vote.rounds import VotePanel

_TABS: Final = ("vote", "nodes", "events", "election")
_NODES_BELOW_VOTE_MAX: Final = 4


class SwarmScreen(PanelScreen):
    MODE = "swarm"
    NEEDS_SWARM = True

    def __init__(self) -> None:
        super().__init__()
        self._poll = RoundPoll()
        self._vote = VotePanel()
        self._tab = _TABS[0]
        self._shown_ns = 0

    def panels(self) -> Iterable[Widget]:
        self.show_tab(self._tab)
        yield MarginPanel()
        yield self._vote
        beside = Horizontal(LinksPanel(), NodeHistoryPanel(), id="beside")
        yield Container(NodesPanel(), beside, FaultsPanel(), EventsPanel(), id="members")

    def next_tab(self) -> str:
        response = self._vote.response
        is_offered = {
            "events": any(self.has_class(name) for name in ("-short", "-medium", "-crowded")),
            "election": response is not None and response.rounds.election is not None,
        }
        later = _TABS[_TABS.index(self._tab) + 1 :]
        return next((tab for tab in later if is_offered.get(tab, True)), _TABS[0])

    def show_tab(self, tab: str) -> None:
        self.action_show_all()
        self._tab = tab
        self._vote.shows_election = tab == "election"
        self.set_class(tab in ("vote", "election"), "-diagram")
        self.set_class(tab == "nodes", "-nodes")
        self.set_class(tab == "events", "-events")

    def draw(self, live: View, shown: View, mode: Mode, at_once: bool) -> None:
        is_source_at_view = mode.frozen_at_ns is None or mode.replaying
        if self.is_active and live.started and is_source_at_view and self._poll.claim_request(shown):
            self._request_rounds(shown.now_ns)
        self._shown_ns = shown.now_ns
        self._vote.mode = mode
        self._vote.response = self._poll.at(shown.now_ns)
        self.set_class(len(shown.snapshot.nodes) > _NODES_BELOW_VOTE_MAX, "-crowded")
        self.set_class(not known_faults(shown.snapshot), "-faultless")
        super().draw(live, shown, mode, at_once)

    @work(group="rounds")
    async def _request_rounds(self, now_ns: int) -> None:
        await self._poll.request(cast(RoundSource, self._source), now_ns)
        self._vote.response = self._poll.at(self._shown_ns)
        self._vote.draw_again()
