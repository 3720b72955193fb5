"""Who can advance a recording's venue ahead of a decision."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock, Mock, call

import pytest

from core.model.state.order_messages import PlayBar, StopsWanted
from core.orders.gateway.requests.play_bar import BarPlayer
from tests.support.simulation.virtual_network import run_virtually


@pytest.mark.parametrize(
    ("due_bars", "due_stops", "advances"),
    [
        ({0: 7, 1: 7}, [], True),
        ({0: 7, 1: 6, 2: None}, [], False),
        ({0: 7, 9: 7}, [], False),
        ({0: 7, 1: 7}, [0], False),
    ],
    ids=["two voters", "one voter", "a stranger", "a due stop"],
)
def test_an_advance_needs_enough_voters_and_every_stop(due_bars: dict, due_stops: list[int], advances: bool) -> None:
    parts = Mock(stops_wanted={})
    parts.swarm.members.membership.voters = (0, 1, 2, 3)
    active = Mock(gateway=Mock(advance=AsyncMock(), stop_orders=list), journal=Mock(last_sequence=lambda: 3))
    active.stops.due_instruments.return_value = due_stops

    async def main() -> None:
        player = BarPlayer(parts, Mock(active=active))
        player.requested(0, PlayBar(1, 7, []))
        for node, due_bar in due_bars.items():
            parts.stops_wanted[node] = StopsWanted([], [], 0, 0, due_bar=due_bar)
            player.review()
            await asyncio.sleep(1.0)

    run_virtually(main())
    assert active.gateway.advance.await_args_list == ([call(7)] if advances else [])
    parts.feed.event.assert_not_called()
