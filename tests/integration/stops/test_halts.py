"""A halt begins while a position is without its stop. `tests/support/stops/situation.py` describes the account."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from unittest import mock

import pytest

from core.exchanges.local.settings import Injection
from tests.support.stops.exchange import CANCEL
from tests.support.stops.situation import BOUGHT, CANCELLED, FIRED, PROMPT_S, RESTS, Situation, Stage

pytestmark = [pytest.mark.virtual, pytest.mark.slow]


async def kill_during(swarm: Situation, request: str, cause: Awaitable[None], *flags: str) -> str:
    """Run `kill` between a request's arrival at the exchange and its response, and return the output."""
    has_arrived = asyncio.Event()
    swarm.requests.before_next(request, has_arrived.set)
    swarm.exchange.position().allow_cancel()
    with mock.patch.object(swarm.account.venue.server._faults, "injection", Injection(latency_ms=400)):
        trading = asyncio.ensure_future(cause)
        await has_arrived.wait()
        output = await swarm.command("kill", *flags)
        await trading
    return output


async def the_sale_is_dropped_and_the_stop_returns(swarm: Situation) -> None:
    await swarm.enter()
    output = await kill_during(swarm, CANCEL, swarm.resize(60))
    await swarm.expect(BOUGHT, CANCELLED, RESTS)
    assert "a stop order for 100 at 95 rests" in output
    swarm.exchange.move(94, 100)
    await swarm.expect(BOUGHT, CANCELLED, FIRED)


async def the_rest_of_a_sale_gets_its_stop(swarm: Situation) -> None:
    await swarm.enter()
    await kill_during(swarm, "LIMIT", swarm.resize(60))
    await swarm.expect(BOUGHT, CANCELLED, "sell 40: filled", "stop 60 at 95: rests")


async def an_entry_gets_its_stop(swarm: Situation) -> None:
    await kill_during(swarm, "LIMIT", swarm.buy())
    await swarm.expect(BOUGHT, RESTS)


async def a_move_is_finished(swarm: Situation) -> None:
    await swarm.enter()
    await kill_during(swarm, CANCEL, swarm.trade(stop_loss=0.03))
    await swarm.expect(BOUGHT, CANCELLED, "stop 100 at 97: rests")


async def no_stop_returns_after_cancel_stops_even_if_kill_is_repeated(swarm: Situation) -> None:
    await swarm.enter()
    await kill_during(swarm, CANCEL, swarm.trade(stop_loss=0.03), "--cancel-stops")
    await swarm.command("kill")
    await asyncio.sleep(PROMPT_S)
    await swarm.expect(BOUGHT, CANCELLED)


CHAINS = {
    "main": (the_sale_is_dropped_and_the_stop_returns, no_stop_returns_after_cancel_stops_even_if_kill_is_repeated),
    "variants": (a_move_is_finished, the_rest_of_a_sale_gets_its_stop, an_entry_gets_its_stop),
}


@pytest.mark.ci_cases("bft-main")
@pytest.mark.parametrize("chain", CHAINS)
def test_a_halt_leaves_no_position_without_its_stop_unless_asked_to(stage: Stage, chain: str) -> None:
    stage.move_stops_at_once()

    async def play() -> None:
        async with stage.situation() as swarm:
            for situation in CHAINS[chain]:
                await situation(swarm)
                await swarm.command("resume")
                await swarm.start_over()

    asyncio.run(play())
