"""An order in doubt blocks only what it could harm. `tests/support/stops/situation.py` describes the account."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from core.exchanges.connectors.binance.connector import BinanceConnector
from core.exchanges.connectors.ccxt.order_ids import WAYS
from core.exchanges.local.rejects import injected_reject
from core.orders.gateway.doubts import PAUSE_S_MAX
from tests.support.agreement.rig import steady, trading
from tests.support.stops.exchange import Requests
from tests.support.stops.situation import BOUGHT, CANCELLED, FIRED, RESTS, SOLD, Situation, Stage, at_100
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

PROMPT_S = 5


@pytest.fixture(autouse=True)
def _without_deadlines(monkeypatch: pytest.MonkeyPatch) -> None:
    """No doubt ends by itself, as at most exchanges."""
    monkeypatch.setattr(BinanceConnector, "enforces_deadlines", False)
    monkeypatch.setitem(WAYS, "binance", replace(WAYS["binance"], enforces_deadlines=False))


async def lose_order(swarm: Situation, **changes: object) -> None:
    swarm.requests.lose_next("LIMIT")
    await decide(swarm, **changes)
    await until(lambda: swarm.rig.swarm.snapshot().orders_in_doubt == 1, what="the doubt")


async def decide(swarm: Situation, **changes: object) -> None:
    swarm.want(**changes)
    await swarm.rig.close_bar()


async def resolve(swarm: Situation) -> None:
    await swarm.rig.close_bar()  # The order can no longer arrive.
    await asyncio.sleep(1)
    await swarm.command("resolve", "--all")
    await until(lambda: not swarm.rig.swarm.snapshot().orders_in_doubt, what="the end of the doubt")


@pytest.mark.ci_cases("bft")
def test_beside_a_lost_purchase_the_stop_order_is_replaced_and_the_position_is_sold(stage: Stage) -> None:
    async def play() -> None:
        stage.move_stops_at_once()
        async with stage.situation() as swarm:
            await swarm.enter()
            await lose_order(swarm, sizes=swarm.size_of(150), rebalance=True)
            await decide(swarm, stop_loss=0.03)
            await swarm.expect(BOUGHT, CANCELLED, "stop 100 at 97: rests", within_s=PROMPT_S)
            await swarm.shown_as("resting")
            await decide(swarm, signals=0)
            await swarm.expect(BOUGHT, CANCELLED, "stop 100 at 97: cancelled", SOLD)
            await resolve(swarm)

    asyncio.run(play())


@pytest.mark.full
def test_flatten_passes_a_lost_purchase(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter()
            await lose_order(swarm, sizes=swarm.size_of(150), rebalance=True)
            with pytest.raises(AssertionError, match="in doubt"):  # It may yet fill.
                await swarm.command("flatten", "--yes")
            await swarm.expect(BOUGHT, CANCELLED, SOLD)
            await resolve(swarm)

    asyncio.run(play())


@pytest.mark.ci_cases("raft")
def test_a_lost_sale_is_repeated_if_the_exchange_would_refuse_a_second_one(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation(kept=0) as swarm:
            await swarm.buy(within_bar=False)
            await lose_order(swarm, signals=0)
            await swarm.expect(BOUGHT, SOLD, within_s=PROMPT_S)
            await resolve(swarm)
            await swarm.expect(BOUGHT, SOLD)

    asyncio.run(play())


@pytest.mark.full
@pytest.mark.parametrize(("kept", "sold"), [(0, "sell 100: filled"), (500, "sell 60: filled")])
def test_beside_a_lost_partial_sale_a_stop_sells_what_is_safe(stage: Stage, kept: int, sold: str) -> None:
    async def play() -> None:
        async with stage.situation(kept=kept) as swarm:
            await swarm.enter()
            swarm.exchange.position().allow_cancel()  # The judge does not see the lost sale.
            await lose_order(swarm, sizes=swarm.size_of(60), rebalance=True)
            if not kept:
                await swarm.expect(BOUGHT, CANCELLED, RESTS, within_s=PROMPT_S)
                swarm.exchange.move(94, 100)
                await swarm.expect(BOUGHT, CANCELLED, FIRED)
                await resolve(swarm)
                return
            await asyncio.sleep(3)
            swarm.exchange.move(94)
            await swarm.expect(BOUGHT, CANCELLED, sold, within_s=PROMPT_S)
            await asyncio.sleep(PROMPT_S)
            await swarm.expect(BOUGHT, CANCELLED, sold)
            await resolve(swarm)
            await swarm.expect(BOUGHT, CANCELLED, sold, "sell 40: filled", within_s=PROMPT_S)

    asyncio.run(play())


@pytest.mark.full
@pytest.mark.parametrize("account", [("--account", "margin"), ("--balance", "AAA=100")], ids=["margin", "kept"])
def test_a_lost_sale_waits_if_the_exchange_would_fill_a_second_one(stage: Stage, account: tuple[str, ...]) -> None:
    async def play() -> None:
        async with stage.situation(kept=0, exchange=account) as swarm:
            await swarm.buy(within_bar=False)
            await lose_order(swarm, signals=0)
            await asyncio.sleep(2 * PROMPT_S)
            await swarm.expect(BOUGHT)
            await resolve(swarm)
            await swarm.expect(BOUGHT, SOLD, within_s=PROMPT_S)

    asyncio.run(play())


@pytest.mark.full
def test_a_stop_order_that_was_lost_with_its_gateway_is_replaced_at_once(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation(kept=0) as swarm:

            def lose_gateway() -> None:
                swarm.rig.swarm.kill("gateway")
                raise injected_reject()  # Nobody receives this response.

            swarm.requests.before_next("STOP_LOSS", lose_gateway)
            await decide(swarm, signals=1)
            await swarm.expect(BOUGHT, RESTS, within_s=2 * PROMPT_S)
            await swarm.shown_as("resting")
            swarm.exchange.move(94, 100)
            await swarm.expect(BOUGHT, FIRED)
            await resolve(swarm)

    asyncio.run(play())


@pytest.mark.ci_cases("bft-found")
@pytest.mark.parametrize("end", ["found", "resolved"])
def test_a_new_session_takes_a_lost_purchase_over_and_the_stops_act(stage: Stage, end: str) -> None:
    async def play() -> None:
        async with stage.situation({"AAA": at_100, "BBB": at_100}) as swarm:
            await swarm.buy(signals=[0, 1], within_bar=False)
            await lose_order(swarm, signals=[1, 1])
            await swarm.account.crash(swarm.rig.swarm)
            await swarm.start_new_session()
            assert "is still in doubt" in swarm.account.printed
            await decide(swarm, signals=0)
            await swarm.expect(BOUGHT, SOLD, asset="BBB", within_s=PROMPT_S)
            if end == "found":
                swarm.requests.deliver_lost()
                await swarm.expect(BOUGHT, SOLD, within_s=PAUSE_S_MAX + PROMPT_S)
            else:
                await resolve(swarm)
                await swarm.buy(signals=[1, 0])
                await swarm.expect(BOUGHT)

    asyncio.run(play())


@pytest.mark.full
@pytest.mark.parametrize("within_bar", [True, False], ids=["within the bar", "at the close"])
@pytest.mark.parametrize("side", [1, -1], ids=["long", "short"])
def test_a_stop_closes_a_margin_position_and_then_the_late_entry(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, side: int, within_bar: bool
) -> None:
    sizes = "0.1 + 0.1 * (close > 100.5)"
    returns = f"Targets({side} * ones, sizes={sizes}, stop_loss=0.05, within_bar={within_bar})"
    closes = {"AAA": lambda bar: steady(bar) if bar < 2 else 101 if bar == 2 else 100 - 10 * side}
    flags = {"exchange": ("--account", "margin"), "existing_holdings": "trade", "account": "margin"}
    requests = Requests(monkeypatch)

    async def play() -> None:
        async with trading(tmp_path, monkeypatch, closes, returns, **flags) as rig:
            assert side * await rig.held() > 90
            requests.lose_next("LIMIT")
            await rig.bars(2, wait_s=PROMPT_S)
            assert (rig.swarm.snapshot().orders_in_doubt, await rig.held()) == (1, 0)
            requests.deliver_lost()
            assert side * await rig.held() > 50
            await asyncio.sleep(PAUSE_S_MAX + PROMPT_S)
            assert (rig.swarm.snapshot().orders_in_doubt, await rig.held()) == (0, 0)

    asyncio.run(play())
