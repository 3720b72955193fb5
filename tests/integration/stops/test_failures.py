"""Stops outlast crashes, outages and commands. `tests/support/stops/situation.py` describes the account."""

from __future__ import annotations

import asyncio
import shutil
import time

import pytest

from core.exchanges.local.rejects import injected_reject
from core.model.orders.ends import NOT_JOURNALLED
from tests.support.stops.situation import BOUGHT, CANCELLED, FIRED, KEPT, RESTS, SOLD, Stage, at_100
from tests.support.tiers import sized
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

LISTED = "USDT: a stop order for 100 at 95 rests"
DOUBT_S_MAX = 40
RESTART_S_MAX = 4


@pytest.mark.ci_cases("bft-unconfirmed-resumed")
@pytest.mark.parametrize("session", ["resumed", "new"])
@pytest.mark.parametrize("stop", ["confirmed", "unconfirmed"])
def test_a_fill_while_every_process_is_dead_is_booked_before_the_next_order(
    stage: Stage, stop: str, session: str
) -> None:
    """The swarm returns just before a close at which the strategy wants more AAA, and its first BBB."""

    async def play() -> None:
        async with stage.situation({"AAA": at_100, "BBB": at_100}) as swarm:
            if stop == "unconfirmed":
                swarm.requests.before_next("STOP_LOSS", lambda: swarm.rig.swarm.kill("gateway"))
            swarm.want(signals=[1, 0])
            await swarm.rig.close_bar()
            await swarm.expect(BOUGHT, RESTS)
            await asyncio.sleep(0.2)
            await swarm.account.crash(swarm.rig.swarm)
            swarm.exchange.move(94, 100)
            booked_lots = []

            def read_books() -> None:
                booked_lots.append(swarm.rig.nodes[swarm.rig.leader]._state.portfolio.positions[0])

            swarm.requests.before_next("LIMIT", read_books)
            swarm.want(signals=1, sizes=[0.14, swarm.size_of(100)], rebalance=[True, False])
            swarm.rig.swarm.skip_to_close(before_s=1)
            await (swarm.resume_session() if session == "resumed" else swarm.start_new_session())
            await swarm.expect(BOUGHT, RESTS, asset="BBB", within_s=10)
            assert booked_lots == [0]
            await swarm.check_books()
            await swarm.stays_flat(BOUGHT, FIRED)
        assert (await swarm.command("pnl")).count("stop loss at 95") == 1

    asyncio.run(play())


@pytest.mark.ci_cases("raft-arrived-standby")
@pytest.mark.parametrize("gateways", [1, 2], ids=["restart", "standby"])
@pytest.mark.parametrize("has_arrived", [True, False], ids=["arrived", "lost"])
def test_a_gateway_dies_with_its_disk_after_sending_a_stop(stage: Stage, has_arrived: bool, gateways: int) -> None:
    async def play() -> None:
        async with stage.situation(gateways=gateways) as swarm:
            members = swarm.rig.swarm
            active = max(members.snapshot().gateways, key=lambda each: each.generation)

            def lose_gateway() -> None:
                members.kill(active.name)
                shutil.rmtree(members.session.directory / active.name)
                if not has_arrived:
                    raise injected_reject()  # Nobody receives this response.

            swarm.requests.before_next("STOP_LOSS", lose_gateway)
            swarm.want(signals=1)
            await swarm.rig.close_bar()
            await members.told(f"generation {active.generation + 1} starts")
            await swarm.expect(BOUGHT, RESTS, within_s=DOUBT_S_MAX)
            await swarm.shown_as("resting")
            await swarm.trade()
            first, *later = (each.parameters for each in swarm.requests.stops())
            assert len(later) == (0 if has_arrived else 1)
            for each in later:
                assert int(each["timestamp"]) > int(first["timestamp"]) + int(first["recvWindow"])
            swarm.exchange.move(94, 100)
            await swarm.stays_flat(BOUGHT, FIRED)

    asyncio.run(play())


@pytest.mark.ci_cases("bft")
def test_a_stop_that_its_gateway_signed_but_never_received_is_replaced_at_once(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            members = swarm.rig.swarm
            leader = swarm.rig.nodes[swarm.rig.leader]
            swarm.want(signals=1)
            closing = asyncio.ensure_future(swarm.rig.close_bar())
            await until(lambda: leader._state.stops.orders, what="the stop's commit", every_s=0.001)
            members.kill("gateway")
            await closing
            await swarm.expect(BOUGHT, RESTS, within_s=RESTART_S_MAX)
            await members.told(NOT_JOURNALLED)
            assert len(swarm.requests.stops()) == 1

    asyncio.run(play())


@pytest.mark.ci_cases("raft")
def test_one_order_rests_through_a_halt_an_outage_and_a_new_session_until_flatten(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter()
            assert LISTED in await swarm.command("kill")
            await swarm.shown_as("resting")
            await swarm.command("resume")

            with swarm.account.machine.network.servers[swarm.account.venue.rest_port].refusing():
                await asyncio.sleep(sized(1, full=60))
                assert (await swarm.shown_as("unconfirmed"))["resting_quantity"] == 100
            await until(lambda: swarm.rig.swarm.snapshot().venue == "connected", what=swarm.rig.summary, every_s=0.5)
            await swarm.shown_as("resting")

            assert LISTED in await swarm.command("stop")
            await swarm.account.stop(swarm.rig.swarm)
            await swarm.start_new_session()
            assert "still rests at the exchange, and this session takes it over" in swarm.account.printed
            await swarm.shown_as("resting")
            await swarm.expect(BOUGHT, RESTS)

            began_s = time.monotonic()
            await swarm.command("flatten", "--yes")
            await swarm.expect(BOUGHT, CANCELLED, SOLD)
            assert time.monotonic() - began_s <= 5
            assert await swarm.rig.held() == KEPT

    asyncio.run(play())


@pytest.mark.full
def test_stop_names_a_position_that_has_no_stop_order(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.buy(within_bar=False)
            await swarm.expect(BOUGHT)
            assert "still open, with no stop order at the venue: 100 AAA" in await swarm.command("stop")
            await swarm.account.stop(swarm.rig.swarm)
            await swarm.start_new_session()  # The final check of the books needs a running swarm.

    asyncio.run(play())
