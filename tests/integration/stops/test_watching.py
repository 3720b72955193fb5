"""A stop that cannot rest is watched. `tests/support/stops/situation.py` describes the account."""

from __future__ import annotations

import asyncio

import pytest

from core.exchanges.local.rejects import filter_failure
from core.market.live.quiet_period import AWAKE_S
from core.model.control_requests import SampleRequest, SampleStep
from core.orders.gateway.doubts import SETTLE_MS
from core.session.store import GATEWAY_ID
from tests.support.stops.exchange import CANCEL, PLACE
from tests.support.stops.situation import BOUGHT, CANCELLED, PROMPT_S, RESTS, SOLD, Situation, Stage
from tests.support.tiers import sized

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

OWNER_PAUSE_S = 60
DIP_S = 0.2


async def sells_after_a_short_dip(swarm: Situation) -> None:
    await swarm.expect(BOUGHT)
    swarm.exchange.position().level_touched()
    swarm.exchange.move(94)
    await asyncio.sleep(DIP_S)
    swarm.exchange.move(100)
    await swarm.expect(BOUGHT, SOLD, within_s=PROMPT_S - DIP_S)
    await swarm.alerted("fired")
    await swarm.stays_flat(BOUGHT, SOLD)


@pytest.mark.ci_cases("raft-MAX_NUM_ALGO_ORDERS")
@pytest.mark.parametrize("rule", ["PERCENT_PRICE_BY_SIDE", "NOTIONAL", "MAX_NUM_ALGO_ORDERS"])
def test_after_any_other_refusal_the_position_is_kept_and_watched(stage: Stage, rule: str) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:

            def refuse(*_: object) -> None:
                raise filter_failure(rule)

            if rule == "NOTIONAL":
                swarm.requests.before_next("STOP_LOSS", lambda: swarm.exchange.inject("min-value AAAUSDT 9600"))
            elif rule == "MAX_NUM_ALGO_ORDERS":
                for _ in range(5):
                    terms = {"side": "SELL", "type": "STOP_LOSS", "quantity": "1", "stopPrice": "85"}
                    await swarm.account.request(PLACE, symbol="AAAUSDT", **terms)
            else:  # The band may follow another price than the one that the gateway sees.
                stage.patch.setattr(swarm.account.venue.exchange.stops, "check", refuse)
            await swarm.buy()
            await asyncio.sleep(sized(13, full=100))
            refusals = swarm.requests.refusals(PLACE)
            in_100_s = 6 if rule == "MAX_NUM_ALGO_ORDERS" else 4  # Only a real order shows that a slot is free.
            assert 1 <= len(refusals) <= sized(3, full=in_100_s)
            assert all(rule in text for text in refusals)
            assert len([text for text in swarm.alerts() if "stop" in text]) == 1, swarm.rig.summary()
            # Below the minimum, the level is watched too, but the exchange refuses a sale until the price recovers.
            await swarm.shown_as("off" if rule == "NOTIONAL" else "watched")
            await sells_after_a_short_dip(swarm)

    asyncio.run(play())


@pytest.mark.ci_cases("raft")
def test_a_stop_sells_promptly_while_the_members_are_sampled(stage: Stage) -> None:
    """Computing takes no virtual time, so this shows only that a sale waits for no step of a profile."""

    async def play() -> None:
        async with stage.situation() as swarm:

            async def take(step: SampleStep) -> None:
                client = swarm.rig.swarm.client
                request = SampleRequest(step, 1)
                for member in (*(node.node for node in client.snapshot().nodes), GATEWAY_ID):
                    assert "cycle_count" in await client._questions.ask(member, request.kind, request.to_values(), 2.0)

            def refuse(*_: object) -> None:
                raise filter_failure("PERCENT_PRICE_BY_SIDE")

            stage.patch.setattr(swarm.account.venue.exchange.stops, "check", refuse)
            await swarm.buy()
            await swarm.shown_as("watched")
            await take(SampleStep.SAMPLE)
            swarm.exchange.position().level_touched()
            swarm.exchange.move(94)
            await swarm.expect(BOUGHT, SOLD, within_s=PROMPT_S)
            await take(SampleStep.COLLECT)  # This fails if a member's sampling has ended meanwhile.

    asyncio.run(play())


@pytest.mark.full
def test_the_owner_has_a_minute_to_sell_after_cancelling_the_stop(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation(kept=0, has_transfers=True) as swarm:
            await swarm.enter()
            position = swarm.exchange.position()
            position.allow_cancel()
            await swarm.account.request(CANCEL, symbol="AAAUSDT", orderId=position.stop.number)
            await swarm.account.trade_by_hand("AAAUSDT", -40)
            await swarm.shown_as("watched")
            await swarm.expect(BOUGHT, CANCELLED, "stop 60 at 95: rests", within_s=OWNER_PAUSE_S + PROMPT_S)
            _, cancelled, placed = position.orders
            assert placed.placed_s - cancelled.ended_s >= OWNER_PAUSE_S
            await swarm.shown_as("resting")
            assert len(swarm.alerts()) == 2, swarm.rig.summary()
            about_cancel, about_sale = swarm.alerts()
            assert "cancelled outside the swarm" in about_cancel
            assert "left the account without an order of this swarm" in about_sale
            assert swarm.requests.refusals(PLACE) == []

    asyncio.run(play())


@pytest.mark.ci_cases("bft")
def test_a_venue_without_stop_orders_gets_no_trigger_and_the_swarm_sells_within_2_s(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation(exchange=("--inject=max-stops AAAUSDT 0",)) as swarm:
            assert "need a running swarm" in swarm.account.printed
            await swarm.buy()
            await swarm.shown_as("watched")
            await asyncio.sleep(2 * AWAKE_S)
            await sells_after_a_short_dip(swarm)
        assert swarm.requests.stops() == []

    asyncio.run(play())


@pytest.mark.ci_cases("raft-resumed")
@pytest.mark.parametrize("session", ["resumed", "new"])
def test_the_owners_cancel_during_a_downtime_is_recognised_at_once(stage: Stage, session: str) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter()
            await swarm.shown_as("resting")
            await swarm.account.crash(swarm.rig.swarm)
            position = swarm.exchange.position()
            position.allow_cancel()
            await swarm.account.request(CANCEL, symbol="AAAUSDT", orderId=position.stop.number)
            if session == "new":
                await swarm.start_new_session()
                await swarm.expect(BOUGHT, CANCELLED, RESTS, within_s=5)
                _, cancelled, placed = position.orders
                assert placed.placed_s - cancelled.ended_s < SETTLE_MS / 1e3
            else:
                await swarm.resume_session()
                await swarm.shown_as("watched")
                await swarm.alerted("cancelled outside the swarm")
                await swarm.command("flatten", "--yes")
                await swarm.expect(BOUGHT, CANCELLED, SOLD)
            assert not any("in doubt" in text for text in swarm.rig.alerts)

    asyncio.run(play())
