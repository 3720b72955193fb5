"""One stop order follows the position and its level. `tests/support/stops/situation.py` describes the account."""

from __future__ import annotations

import asyncio
from string import ascii_uppercase

import pytest

from tests.support.stops.exchange import PLACE
from tests.support.stops.situation import BOUGHT, CANCELLED, Stage, at_100
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

MOVE_INTERVAL_S = 30
# The exchange offers fractions of a coin only to a small account, so most of the cash arrives afterwards.
TENTHS = ("--balance=USDT=5000", "--inject=deposit USDT 95000", "--inject=lot AAAUSDT 0.1")


@pytest.mark.ci_cases("baseline")
def test_the_stop_covers_a_partial_fill_less_its_commission_and_grows_with_the_position(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation(exchange=(*TENTHS, "--fees-in=received")) as swarm:
            with swarm.exchange.thin_book(6_001):
                swarm.want(signals=1, sizes=swarm.size_of(100))
                await swarm.rig.close_bar()
                await until(swarm.exchange.owned, what="the first fill", every_s=0.01)
            swarm.exchange.move(102)  # The rest must wait for its price.
            await swarm.expect("buy 100: filled 60", "stop 59.9 at 95: rests")
            assert swarm.exchange.owned() == pytest.approx(59.94)
            row = await swarm.shown_as("resting")
            assert (row["stop_price"], row["resting_quantity"]) == pytest.approx((95, 59.9), abs=0.01)

            await swarm.resize(100)
            await swarm.expect(
                "buy 100: filled 60", "stop 59.9 at 95: cancelled", "buy 40.1: filled", "stop 99.9 at 95: rests"
            )

    asyncio.run(play())


@pytest.mark.full
def test_a_trailing_stop_follows_the_highest_close_and_ignores_highs(stage: Stage) -> None:
    def close(bar: int) -> float:
        return {3: 110, 4: 108, 5: 108}.get(bar, at_100(bar))

    async def play() -> None:
        async with stage.situation({"AAA": close}) as swarm:
            await swarm.enter(stop_loss=float("nan"), trailing_stop=0.05)
            await swarm.trade()
            moved = (BOUGHT, CANCELLED, "stop 100 at 104.5: rests")
            await swarm.expect(*moved, within_s=MOVE_INTERVAL_S + 2)
            swarm.exchange.move(120)
            await asyncio.sleep(1)
            await swarm.trade()
            await swarm.expect(*moved)
            row = await swarm.shown_as("resting")
            assert (row["stop_price"], row["protection_reason"]) == (104.5, None)

    asyncio.run(play())


@pytest.mark.full
@pytest.mark.parametrize("stage", ["raft"], indirect=True)
def test_twenty_rising_instruments_on_bars_of_a_second_use_at_most_half_of_the_order_limit(stage: Stage) -> None:
    closes = {3 * letter: lambda bar: at_100(bar) + max(bar, 0) / 20 for letter in ascii_uppercase[:20]}

    async def play() -> None:
        async with stage.situation(closes, step="1s", exchange=("--orders=100/10s",)) as swarm:

            def has_moved_twice() -> bool:
                positions = [swarm.exchange.position(asset) for asset in closes]
                return all(len(each.orders) >= 4 and each.stop for each in positions)

            await asyncio.sleep(0.3)
            swarm.want(signals=1, sizes=0.02, trailing_stop=0.05)
            await until(has_moved_twice, 2 * MOVE_INTERVAL_S + 10, swarm.rig.summary, every_s=1)
            status = swarm.account.venue.control.status()
            (orders,) = [row for row in status["rateLimits"] if row["rateLimitType"] == "ORDERS"]
            assert orders["peak"] <= 50
            assert not any(status["refused"].values())
            assert swarm.requests.refusals(PLACE) == []

    asyncio.run(play())
