"""The leader places stops and sends their exits promptly, whatever it is doing, or else it is replaced."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from core.exchanges.connectors.binance.connector import BinanceConnector
from core.model.orders import STOP_PREFIX
from core.node.gateways.stops import StopLink
from core.node.leader.cycle import CycleRunner
from core.node.live.prices import LivePrices
from tests.support.agreement.checks import PlanChecks
from tests.support.agreement.rig import AUTO, BYZANTINE, DEFAULT, PATIENCE_S, RAFT, Rig, steady, trading
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

HOLD_ABOVE_101 = "Targets(ones * (close > 101), sizes=0.1, rebalance=False, stop_loss=0.05)"
PROMPT_S = 2.0


def rising(bar: int) -> float:
    return steady(bar) + (2 if bar >= 2 else 0)


async def until_orders(rig: Rig, count: int, timeout_s: float = PROMPT_S) -> None:
    await until(lambda: len(rig.orders()) >= count, timeout_s, lambda: rig.summary(f"{count} orders"))


def slow_down_strategy(patch: pytest.MonkeyPatch, delay_s: float) -> None:
    consult = CycleRunner._consult_strategy

    async def consult_slowly(cycle, patterns, news):
        signals = await consult(cycle, patterns, news)
        await asyncio.sleep(delay_s)
        return signals

    patch.setattr(CycleRunner, "_consult_strategy", consult_slowly)


@pytest.mark.parametrize("toggles", [BYZANTINE, RAFT])
@pytest.mark.ci_cases(BYZANTINE)
def test_a_watched_stop_sells_once_and_promptly_while_the_strategy_computes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str
) -> None:
    async def main() -> None:
        no_stops = ("--inject", "max-stops AAAUSDT 0")
        async with trading(tmp_path, monkeypatch, {"AAA": rising}, HOLD_ABOVE_101, toggles, no_stops) as rig:
            await rig.trade_bars()
            rig.begin_fault()
            slow_down_strategy(monkeypatch, 3.0)
            step = await rig.close_bar()
            await asyncio.sleep(0.5)
            rig.account.venue.control.inject("price AAAUSDT 96")
            await until_orders(rig, 1)
            await until(lambda: rig.is_settled(step), PATIENCE_S, rig.summary)
            assert (len(rig.orders()), await rig.held(), rig.leader) == (1, 0, rig.first_leader), rig.summary()

    asyncio.run(main())


@pytest.mark.full
def test_a_stop_is_placed_and_its_fill_booked_after_the_last_cycle(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        async with trading(tmp_path, monkeypatch, {"AAA": rising}, HOLD_ABOVE_101, DEFAULT) as rig:
            leader = rig.begin_fault()
            for node in rig.nodes.values():
                node._leader.cycles_max = node._state.cycles_done + 1
            await rig.close_bar()
            await until_orders(rig, 2)
            await asyncio.sleep(PATIENCE_S)
            rig.account.venue.control.inject("price AAAUSDT 96")
            await until(lambda: not leader._state.portfolio.positions.any(), PROMPT_S, rig.summary)
            entry, stop = rig.orders()
            assert (sum(stop.fills), rig.leader) == (entry.lots, rig.first_leader), rig.summary()

    asyncio.run(main())


@pytest.mark.parametrize("toggles", [BYZANTINE, AUTO])
@pytest.mark.full
def test_a_stop_is_placed_although_the_cycles_leave_no_idle_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str
) -> None:
    sign = StopLink.sign

    async def sign_during_next_cycle(link: StopLink) -> object:
        await asyncio.sleep(0.3)
        return await sign(link)

    monkeypatch.setattr(StopLink, "sign", sign_during_next_cycle)

    async def main() -> None:
        closes = {"AAA": lambda bar: rising(bar - 8)}
        async with trading(tmp_path, monkeypatch, closes, HOLD_ABOVE_101, toggles, step="1s") as rig:
            rig.begin_fault()
            slow_down_strategy(monkeypatch, 0.9)
            await until_orders(rig, 2, PATIENCE_S)
            entry, stop = rig.orders()
            assert stop.name.startswith(STOP_PREFIX)
            assert stop.time_s - entry.time_s < 0.7, "the stop has waited for a cycle"
            await rig.swarm.cycles(2)
            assert not any("restarting the cycle" in text for text in rig.swarm.events()), rig.summary()

    asyncio.run(main())


@pytest.mark.full
def test_a_watched_stop_sells_before_the_next_cycle_although_that_is_overdue(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    execute = CycleRunner._execute
    is_executing = asyncio.Event()

    async def execute_slowly(*arguments) -> None:
        is_executing.set()
        await asyncio.sleep(1.4)
        await execute(*arguments)

    async def main() -> None:
        closes = {"AAA": lambda bar: rising(bar - 8)}
        no_stops = ("--inject", "max-stops AAAUSDT 0")
        async with trading(tmp_path, monkeypatch, closes, HOLD_ABOVE_101, BYZANTINE, no_stops, step="1s") as rig:
            rig.begin_fault()
            await until_orders(rig, 1, PATIENCE_S)
            monkeypatch.setattr(CycleRunner, "_execute", execute_slowly)
            await until(is_executing.is_set, what="a slow cycle")
            rig.account.venue.control.inject("price AAAUSDT 96")
            await until_orders(rig, 2)

    asyncio.run(main())


def test_a_sale_between_missed_bars_and_the_next_plan_causes_no_refusal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    next_step = LivePrices.next_step

    async def main() -> None:
        checks = PlanChecks(monkeypatch)
        no_stops = ("--inject", "max-stops AAAUSDT 0")
        async with trading(tmp_path, monkeypatch, {"AAA": rising}, HOLD_ABOVE_101, BYZANTINE, no_stops) as rig:
            await rig.trade_bars()
            leader = rig.begin_fault()
            missed_step = int(leader._state.decided_step.max()) + 1

            async def sell_before_planning(prices: LivePrices) -> int:
                while (step := await next_step(prices)) <= missed_step:
                    await asyncio.sleep(1.0)
                rig.account.venue.control.inject("price AAAUSDT 96")
                await until(lambda: not leader._state.portfolio.positions.any(), PROMPT_S, rig.summary)
                monkeypatch.setattr(LivePrices, "next_step", next_step)
                return step

            monkeypatch.setattr(LivePrices, "next_step", sell_before_planning)
            leader._leader._forget_coming_step()
            await rig.close_bar()
            step = await rig.close_bar()
            await until(lambda: rig.is_settled(step), PATIENCE_S, rig.summary)
            assert checks.confirmed[step]
            assert not checks.confirmed[missed_step]
            assert not checks.refusals, rig.summary()

    asyncio.run(main())


def delay_requests(patch: pytest.MonkeyPatch, method: str, delay_s: float) -> None:
    send = getattr(BinanceConnector, method)
    patch.setattr(BinanceConnector, method, lambda *args: asyncio.get_running_loop().call_later(delay_s, send, *args))


@pytest.mark.parametrize("withholds", [False, True])
@pytest.mark.full
def test_a_sale_at_every_bar_neither_hides_a_withheld_stop_nor_deposes_an_honest_leader(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, withholds: bool
) -> None:
    buy_and_offer_too_high = (
        "Targets(ones * (close < 101), sizes=0.1, rebalance=False, limit_prices=close * 1.004, stop_loss=0.05)"
    )
    for method in ("place", "cancel"):
        delay_requests(monkeypatch, method, 0.2)

    async def main() -> None:
        closes = {"AAA": lambda bar: rising(bar - 8)}
        async with trading(tmp_path, monkeypatch, closes, buy_and_offer_too_high, BYZANTINE, step="1s") as rig:
            leader = rig.begin_fault()
            if withholds:
                leader._parts.stops.take_due_placement = lambda: False
            await asyncio.sleep(35)
            stops = [each for each in rig.orders() if each.name.startswith(STOP_PREFIX)]
            assert len(stops) > 10, rig.summary()
            assert (rig.leader != rig.first_leader) == withholds, rig.summary()

    asyncio.run(main())
