"""A strategy's own exit follows the quote, or raises an alert. `tests/support/stops/situation.py` has the account."""

from __future__ import annotations

import asyncio
import math

import pytest

from tests.support.status import read_status
from tests.support.stops.situation import BOUGHT, KEPT, MODES, SOLD, Situation, Stage, at_100
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

MISSED = "sell 100: filled 0"
ALERT_S = 12
HALT_END_S = 12
"""The end of a halt is noticed within 10 s. The routine reading would take up to a minute."""


def exit_alerts(swarm: Situation) -> list[str]:
    return [text for text in swarm.alerts() if text.startswith("the exit from")]


def alerts_since_entry(swarm: Situation) -> list[str]:
    """Leave out the denial of a first purchase on short bars, which comes before ccxt has a quote."""
    return [text for text in swarm.alerts() if not text.startswith("1 order denied: buy")]


def drop_before_the_sale(swarm: Situation, price: float) -> None:
    swarm.requests.before_next("LIMIT", lambda: swarm.exchange.move(price))


async def holds(swarm: Situation, coins: float, within_s: float = 2) -> None:
    await until(lambda: swarm.exchange.owned() == coins, within_s, lambda: str(swarm.exchange.history()))


async def is_alerted_once(swarm: Situation, cause: str) -> None:
    await until(lambda: exit_alerts(swarm), ALERT_S, swarm.rig.summary, every_s=0.5)
    (alert,) = exit_alerts(swarm)
    assert cause in alert
    assert (await read_status(swarm.rig.swarm.session))["waiting_exits"] == [alert]


@pytest.mark.ci_cases("ccxt")
def test_on_short_bars_an_exit_does_not_chase_a_falling_price(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation(step="1s") as swarm:
            swarm.want(signals=1, sizes=swarm.size_of(100), stop_loss=math.nan)
            await holds(swarm, 100, within_s=5)
            cash = swarm.exchange.cash()
            drop_before_the_sale(swarm, 99.5)
            swarm.want(signals=0)
            await holds(swarm, 0, within_s=3)
            await swarm.expect(BOUGHT, MISSED, SOLD)
            assert swarm.exchange.cash() - cash == pytest.approx(100 * 99.5, rel=0.002)
            await asyncio.sleep(ALERT_S)
            assert alerts_since_entry(swarm) == []

    asyncio.run(play())


@pytest.mark.ci_cases("raft-99.5-0", "bft-96-60")
@pytest.mark.parametrize(("price", "left"), [(99.5, 0), (96, 60)])
def test_on_long_bars_a_whole_or_partial_exit_follows_the_quote(stage: Stage, price: float, left: int) -> None:
    async def play() -> None:
        async with stage.situation(price_band_bps=100) as swarm:
            await swarm.enter()
            swarm.exchange.position().allow_cancel()
            drop_before_the_sale(swarm, price)
            await (swarm.resize(left) if left else swarm.trade(signals=0))
            await holds(swarm, left)
            assert await swarm.rig.held() == KEPT + left
            if left:
                assert (await swarm.shown_as("resting"))["resting_quantity"] == left
            assert exit_alerts(swarm) == []

    asyncio.run(play())


@pytest.mark.ci_cases("bft")
def test_an_exit_is_sent_after_a_gap_beyond_the_price_band_and_goes_on_after_partial_fills(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation(price_band_bps=100) as swarm:
            await swarm.buy(stop_loss=math.nan)
            swarm.want(signals=0)
            with swarm.exchange.thin_book(40 * 90.1):
                await swarm.rig.close_bar()
                swarm.exchange.move(90)
                await holds(swarm, 0, within_s=10)
            assert len(swarm.exchange.history()) > 3
            assert await swarm.rig.held() == KEPT
            assert exit_alerts(swarm) == []

    asyncio.run(play())


@pytest.mark.ci_cases("raft")
def test_an_exit_outlasts_a_crash_of_the_swarm(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.buy(stop_loss=math.nan)
            swarm.want(signals=0)
            with swarm.requests.refusing("LIMIT"):
                await swarm.rig.close_bar()
                await is_alerted_once(swarm, "price band")
                await swarm.account.crash(swarm.rig.swarm)
            swarm.exchange.move(90)
            await swarm.resume_session()
            await swarm.expect(BOUGHT, SOLD, within_s=10)

    asyncio.run(play())


@pytest.mark.ci_cases("bft-1d-101", "raft-1s-101", "raft-1d-150")
@pytest.mark.parametrize(
    ("stage", "step", "limit"),
    [
        (mode, step, limit)
        for mode in MODES
        for step, limit in (("1d", 101), ("1s", 101), ("1d", 150))
        # Through ccxt, a motionless market has no fresh quote at most short bars, which raises alerts of its own.
        if (mode, step) != ("ccxt", "1s")
    ],
    indirect=["stage"],
)
def test_the_strategys_own_limit_binds_and_raises_one_alert(stage: Stage, step: str, limit: float) -> None:
    async def play() -> None:
        async with stage.situation(step=step) as swarm:
            await swarm.buy(within_bar=False)
            await holds(swarm, 100)
            swarm.want(signals=0, limit_prices=limit)
            await swarm.rig.close_bar()
            await asyncio.sleep(ALERT_S)
            await is_alerted_once(swarm, "limit price")
            assert swarm.alerts() == exit_alerts(swarm), "the stop can still act"
            assert swarm.exchange.owned() == 100

    asyncio.run(play())


@pytest.mark.ci_cases("bft")
def test_an_exit_from_a_halted_symbol_raises_an_alert(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation({"AAA": at_100, "BBB": at_100}, step="1s") as swarm:
            swarm.want(signals=1, sizes=swarm.size_of(100), stop_loss=math.nan)
            await holds(swarm, 100, within_s=5)
            swarm.exchange.inject("halt AAAUSDT")
            await until(lambda: "halted" in str(swarm.alerts()), 60, swarm.rig.summary, every_s=0.5)
            assert exit_alerts(swarm) == []
            swarm.want(signals=0)
            await is_alerted_once(swarm, "the venue takes no orders")

    asyncio.run(play())


@pytest.mark.parametrize("stage", ["bft"], indirect=True)
def test_after_a_halt_the_first_close_sells(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation({"AAA": at_100, "BBB": at_100}) as swarm:
            await swarm.buy(stop_loss=math.nan)
            swarm.exchange.inject("halt AAAUSDT")
            for node in swarm.rig.nodes.values():  # Waiting for their routine reading would be costly.
                node._leader._cycle._prices.listings.doubt(0)
            await asyncio.sleep(3)
            await swarm.trade(signals=0)
            await swarm.alerted("AAAUSDT is halted", within_s=10)
            await asyncio.sleep(3)  # A reading that the close has prompted must not find the halt's end.
            await swarm.expect(BOUGHT)
            swarm.exchange.inject("resume AAAUSDT")
            await asyncio.sleep(HALT_END_S)
            await swarm.trade()
            await swarm.expect(BOUGHT, SOLD)

    asyncio.run(play())


@pytest.mark.parametrize("stage", ["bft"], indirect=True)
def test_an_exit_on_a_real_close_is_sent_as_soon_as_the_venue_takes_orders_again(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation({"AAA": at_100, "BBB": at_100}) as swarm:
            await swarm.buy(stop_loss=math.nan)
            leader = swarm.rig.nodes[swarm.rig.leader]
            swarm.exchange.inject("halt AAAUSDT")
            swarm.want(signals=[0, 1])
            await swarm.rig.close_bar()
            await until(lambda: leader._state.venue_rules.why_stopped(0), what="the gateway's news of the halt")
            await asyncio.sleep(HALT_END_S)  # The pauses between the attempts grow.
            swarm.exchange.inject("resume AAAUSDT")
            await swarm.rig.close_bar()  # The gateway has not read the rules again, so no order is planned.
            await until(lambda: not leader._state.venue_rules.why_stopped(0), what="the end of the halt")
            await swarm.expect(BOUGHT, SOLD, within_s=1)

    asyncio.run(play())


@pytest.mark.full
def test_an_exit_that_waits_for_the_venue_raises_an_alert(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.buy(stop_loss=math.nan)
            swarm.want(signals=0)
            with swarm.requests.refusing("LIMIT"):
                await swarm.rig.close_bar()
                await asyncio.sleep(0.2)
                with swarm.rig.swarm.cut("gateway", ["test"]):  # The exchange runs in this process.
                    await asyncio.sleep(ALERT_S)
                    waiting = (await read_status(swarm.rig.swarm.session))["waiting_exits"]
                    # Through ccxt, the cut leaves the order's request without a response.
                    causes = ("the venue or the gateway is not connected", "one of its orders is in doubt")
                    assert [text.partition(" waits: ")[2] in causes for text in waiting] == [True]
                    assert len(exit_alerts(swarm)) == 1
            await swarm.expect(BOUGHT, SOLD, within_s=40)

    asyncio.run(play())
