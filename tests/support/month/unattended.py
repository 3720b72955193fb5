"""Trouble that strikes while a bar is traded, and that the swarm must get over without a command."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Iterator
from unittest import mock

from core.exchanges.local.binance.server import VenueServer
from core.exchanges.local.faults import UNHARMED, Fate, FaultSource
from core.exchanges.protocols.websocket import WebSocketConnection
from tests.support.month.owner import Owner

LOST_FATES = {
    "lost request": Fate(acts=False, answers=False),
    "lost response": Fate(answers=False),
    "connection cut before the request": Fate(acts=False, answers=False, cuts=True),
    "connection cut before the response": Fate(answers=False, cuts=True),
}
VICTIMS = ("leader", "follower", "gateway", "recorder", "leader and gateway", "all nodes")
KILL_AFTER_S_MAX = 0.08
"""A bar's orders and stops are under way for about this long."""


@contextlib.contextmanager
def losing(owner: Owner, fate: Fate, counts: Counter[str], name: str) -> Iterator[None]:
    """Let one of the next few requests that place or cancel an order meet `fate`."""
    fates = iter([*[UNHARMED] * owner.chance.randrange(2), fate])
    receive = VenueServer.message

    def message(server: VenueServer, connection: WebSocketConnection, data: bytes) -> None:
        changes_orders = b"order.place" in data or b"order.cancel" in data
        if not changes_orders or next(fates, UNHARMED) is UNHARMED:
            receive(server, connection, data)
            return
        counts[name] += 1
        with mock.patch.multiple(FaultSource, fate=lambda _: fate, harms_requests=True):
            receive(server, connection, data)

    with mock.patch.object(VenueServer, "message", message):
        yield


def kill(owner: Owner, victim: str) -> None:
    leader = f"node-{owner.swarm.snapshot().leader}"
    nodes = [f"node-{each.node}" for each in owner.swarm.snapshot().nodes]
    names = {
        "leader": [leader],
        "follower": [owner.chance.choice([name for name in nodes if name != leader])],
        "leader and gateway": [leader, "gateway"],
        "all nodes": nodes,
    }
    for name in names.get(victim, [victim]):
        owner.swarm.kill(name)


async def trade_troubled_bar(owner: Owner, counts: Counter[str]) -> None:
    """Close a bar with a lost message, a killed member or both, and wait until the account is as it should be."""
    chance = owner.chance
    lost, victim = chance.choice([(True, False), (False, True), (True, True)])
    owner.leap_to_close(before_s=1)
    with contextlib.ExitStack() as trouble:
        if lost:
            name = chance.choice(sorted(LOST_FATES))
            trouble.enter_context(losing(owner, LOST_FATES[name], counts, name))
        await owner.close_bars()
        await asyncio.sleep(chance.uniform(0.0, KILL_AFTER_S_MAX))
        if victim:
            name = chance.choice(VICTIMS)
            kill(owner, name)
            counts[f"killed {name}"] += 1
        await asyncio.sleep(1)
    await owner.await_recovery()
