"""A starting node waits for the links that its first proposal needs."""

from __future__ import annotations

import asyncio

from core.node import routines
from core.node.routines import FIRST_LINKS_CHECK_S, wait_for_first_links
from tests.support.simulation.virtual_network import run_virtually
from tests.support.waiting import TIMEOUT_S


def test_the_wait_ends_with_a_quorum(monkeypatch):
    monkeypatch.setattr(routines, "FIRST_LINKS_WAIT_S", 10 * TIMEOUT_S)

    async def work():
        connected = {3}
        waiting = asyncio.create_task(wait_for_first_links((1, 2, 3), connected.__contains__))
        await asyncio.sleep(3 * FIRST_LINKS_CHECK_S)
        assert not waiting.done()
        connected.add(2)
        await asyncio.wait_for(waiting, TIMEOUT_S)

    run_virtually(work())
