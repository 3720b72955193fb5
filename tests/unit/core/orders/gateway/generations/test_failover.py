"""What `Failover` connects to the gateway that it activates, and disconnects when it steps down."""

import asyncio
from types import SimpleNamespace
from unittest.mock import Mock

from core.exchanges.connectors.connector import VenueTrade, VenueUpdate
from core.exchanges.connectors.settings import GatewaySettings
from core.model.orders import initialise, move
from core.model.records import OrderState
from core.model.rules import NEWEST_RULES
from core.model.state.deadlines import Deadlines
from core.orders.gateway.context import SwarmLink
from core.orders.gateway.generations.failover import Failover
from core.orders.gateway.in_force import GatewayMembers
from core.session.store import GATEWAY_ID
from net.messages import Mode
from tests.support.gateway.context import make_context, make_feed
from tests.support.gateway.fake_connector import FakeConnector, request
from tests.support.gateway.guard import make_guard
from tests.support.gateway.kill_switch import FakeWire
from tests.support.state.generations import Log, signer
from tests.support.state.machine import SPEC, make_state


def first_gateway(folder, switch):
    """Return a `Failover` and its feed, active as the first generation."""
    wire = FakeWire()
    feed = make_feed(wire, SPEC)
    members = GatewayMembers(make_state().membership, Mode.BFT, folder / "members", NEWEST_RULES)
    swarm = SwarmLink(GATEWAY_ID, signer(GATEWAY_ID), wire, members, SimpleNamespace(operators={}))
    settings = GatewaySettings(folder, synchronous="NORMAL")
    parts = make_context(settings, SPEC, swarm, make_guard(), feed, Deadlines(8_000, 1_000))
    failover = Failover(parts, switch, FakeConnector)
    failover._begin(Log().appoint())
    return failover, feed


def test_a_fill_with_the_trade_id_of_another_order_halts_trading(tmp_path):
    switch = Mock()

    async def work():
        failover, _ = first_gateway(tmp_path, switch)
        ledger = failover.active.gateway.ledger
        halts = []
        for name in ("tt-a", "tt-b"):
            ledger.stage(move(initialise(request(name)), OrderState.SUBMITTED))
            ledger.absorb(VenueUpdate(name, 1, 0, OrderState.FILLED, 10, (VenueTrade(7, 10, 100, 0, 1),), "", 1))
            await asyncio.sleep(0)
            halts.append(switch.pull.call_count)
        await failover.close(0.0)
        return halts

    assert asyncio.run(work()) == [0, 1]
    assert "reused a trade id" in switch.pull.call_args.args[0]


def test_a_gateway_that_steps_down_shows_the_monitors_no_checks(tmp_path):
    async def work():
        failover, feed = first_gateway(tmp_path, Mock())
        assert feed.active is failover.active is not None
        failover._end(0.0)
        assert feed.active is None
        await failover.close(0.0)

    asyncio.run(work())
