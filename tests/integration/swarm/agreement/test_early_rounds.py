"""A live leader does not wait for its peers' digests, and still no node applies a price that too few have seen."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from core.model.proposals import Veto
from core.model.records import Fault
from core.model.state.signed_changes import TradingState
from core.node.node import Node
from core.node.optimistic.single_round import CLOCK_JUMP_MS
from core.session.store import GATEWAY_ID
from core.strategy.trader import Trader
from tests.support.agreement.rig import AUTO, BYZANTINE, RAFT, STRATEGY, Rig, trading
from tests.support.agreement.rounds import (
    CLOSES,
    RESIZES,
    check_prices,
    count_rounds,
    delay_feed,
    distant,
    term_of,
    time_to_fill_ms,
)
from tests.support.tiers import sized
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

FULL = pytest.mark.full
BOTH_MODES = pytest.mark.parametrize("toggles", [AUTO, pytest.param(BYZANTINE, marks=FULL)])


@pytest.mark.parametrize(("toggles", "delays"), [(AUTO, 3), (BYZANTINE, 4)])
def test_a_fill_takes_three_or_four_link_delays(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str, delays: int
) -> None:
    delay_ms = 70

    async def run() -> None:
        async with distant(tmp_path, monkeypatch, toggles, delay_ms=delay_ms) as rig:
            assert await time_to_fill_ms(rig) // delay_ms == delays

    asyncio.run(run())


@FULL
@pytest.mark.parametrize(("toggles", "delays"), [(AUTO, 3), (BYZANTINE, 4), (RAFT, 3)])
@pytest.mark.events_max(60_000, "it compares two swarms")
def test_the_link_delays_from_a_bar_to_its_fills(tmp_path: Path, toggles: str, delays: int) -> None:
    async def measure_ms(delay_ms: int) -> float:
        folder = tmp_path / str(delay_ms)
        folder.mkdir()
        with pytest.MonkeyPatch.context() as patch:
            async with distant(folder, patch, toggles, delay_ms=delay_ms) as rig:
                return min([await time_to_fill_ms(rig) for _ in range(2)])

    slope = (asyncio.run(measure_ms(70)) - asyncio.run(measure_ms(10))) / 60
    assert slope == pytest.approx(delays, abs=0.2)


@FULL
@pytest.mark.parametrize(("toggles", "delays"), [(AUTO, 2), (RAFT, 2), (BYZANTINE, 3)])
@pytest.mark.events_max(60_000, "it compares two swarms")
def test_a_gateway_beside_the_leader_saves_a_link_delay(tmp_path: Path, toggles: str, delays: int) -> None:
    async def measure_ms(delay_ms: int) -> float:
        folder = tmp_path / str(delay_ms)
        folder.mkdir()
        link = f"delay={delay_ms}ms;0-{GATEWAY_ID}:delay=0ms"
        with pytest.MonkeyPatch.context() as patch:
            async with trading(folder, patch, CLOSES, RESIZES, toggles, link=link) as rig:
                if rig.leader != 0:  # These nodes start at once, so any of them can win Raft's first election.
                    rig.nodes[rig.leader]._agreement.shell.resign(0)
                    await until(lambda: rig.nodes[0]._agreement.leader == 0, what="node 0's leadership")
                await rig.trade_bars()
                assert rig.leader == 0
                return min([await time_to_fill_ms(rig) for _ in range(2)])

    slope = (asyncio.run(measure_ms(70)) - asyncio.run(measure_ms(10))) / 60
    print(f"{toggles}: {slope:.2f} link delays")
    assert slope == pytest.approx(delays, abs=0.2)


@BOTH_MODES
@pytest.mark.parametrize("leads", [True, pytest.param(False, marks=FULL)], ids=["leader", "follower"])
@pytest.mark.parametrize("fault", [Fault.WRONG_PRICES, pytest.param(Fault.LATE_PRICES, marks=FULL)])
def test_a_feed_that_is_always_bad_costs_at_most_one_view(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str, leads: bool, fault: Fault
) -> None:
    bars = sized(3, full=100)

    async def run() -> None:
        async with distant(tmp_path, monkeypatch, toggles) as rig:
            rig.begin_fault()
            term = term_of(rig)
            rig.nodes[rig.leader if leads else (rig.leader + 1) % 4]._faults.fault = fault
            await rig.trade_bars(bars)
            check_prices(rig)
            assert term_of(rig) - term == (leads and fault is Fault.WRONG_PRICES), rig.summary()
            assert sum(bool(each.fills) for each in rig.orders()) == bars * len(CLOSES), rig.summary()

    asyncio.run(run())


@FULL
def test_a_feed_that_is_wrong_now_and_then_costs_one_term(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        async with distant(tmp_path, monkeypatch, AUTO) as rig:
            leader = rig.begin_fault()
            term = term_of(rig)
            for fault in 3 * [Fault.WRONG_PRICES, Fault.NONE, Fault.NONE]:
                leader._faults.fault = fault
                await rig.trade_bars()
            check_prices(rig)
            assert (rig.leader, term_of(rig)) == (rig.first_leader, term + 1)

    asyncio.run(run())


@FULL
@BOTH_MODES
@pytest.mark.parametrize("is_wrong", [True, False], ids=["wrong", "right"])
@pytest.mark.parametrize("victims", [1, 4])
def test_a_leader_that_dies_in_an_early_round_leaves_no_wrong_price(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str, is_wrong: bool, victims: int
) -> None:
    async def run() -> None:
        async with distant(tmp_path, monkeypatch, toggles, delay_ms=60) as rig:
            leader = rig.begin_fault()
            leader._faults.fault = Fault.WRONG_PRICES if is_wrong else Fault.NONE
            for node in rig.nodes.values():
                delay_feed(node, 0.0 if node is leader else 0.2)
            step = await rig.close_bar()
            await asyncio.sleep(0.13)
            assert leader._agreement.has_entries_under_way
            for offset in range(victims):
                rig.swarm.kill(f"node-{(rig.first_leader + offset) % 4}")
            await until(lambda: all(each._state.is_decided(step) for each in rig.nodes.values()), what=rig.summary)
            await until(lambda: rig.is_settled(step), what=rig.summary)
            check_prices(rig)
            assert len(rig.orders()) == len(CLOSES), rig.summary()

    asyncio.run(run())


@FULL
@BOTH_MODES
def test_bars_that_reach_the_followers_later_cost_no_view(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str
) -> None:
    async def run() -> None:
        async with distant(tmp_path, monkeypatch, toggles) as rig:
            leader = rig.begin_fault()
            term = term_of(rig)
            rounds = []
            for delay_s in (0.1, 0.0, 0.35, 1.5, 1.5, 0.0, 0.7):
                for node in rig.nodes.values():
                    delay_feed(node, 0.0 if node is leader else delay_s)
                rounds += await count_rounds(rig, 1)
            assert (term_of(rig), set(rounds)) == (term, {1}), rig.summary()

    asyncio.run(run())


@FULL
@BOTH_MODES
def test_a_halt_that_the_followers_notice_first_costs_no_view(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str
) -> None:
    async def run() -> None:
        async with distant(tmp_path, monkeypatch, toggles) as rig:
            leader = rig.begin_fault()
            term = term_of(rig)
            for node in rig.nodes.values():
                if node is not leader:
                    node._prices.listings._set(1, "HALT")
                    node._prices.listings._earliest_s += 60
            await rig.trade_bars()
            assert (term_of(rig), [each.instrument for each in rig.orders()]) == (term, [0]), rig.summary()

    asyncio.run(run())


@BOTH_MODES
@pytest.mark.parametrize("step", ["1d", pytest.param("1h", marks=FULL), pytest.param("1s", marks=FULL)])
def test_holds_and_a_first_order_take_one_round_although_the_machines_sleep_between_bars(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str, step: str
) -> None:
    last_hold = 14 if step == "1s" else 8  # Several short bars pass while the swarm starts.
    rare = f"Targets(ones * (market.step > {last_hold}), sizes=0.1, rebalance=False)"

    async def run() -> None:
        async with distant(tmp_path, monkeypatch, toggles, returns=rare, step=step) as rig:
            monkeypatch.setattr("core.node.optimistic.single_round.CLOCK_JUMP_MS", CLOCK_JUMP_MS)
            assert not rig.all_orders()
            assert await count_rounds(rig, 7) == [1] * 7
            assert len(rig.all_orders()) == len(CLOSES)

    asyncio.run(run())


@FULL
@BOTH_MODES
def test_a_veto_costs_only_the_next_orders_a_second_round(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str
) -> None:
    judge = Node._opinions_on

    def veto(node: Node, step: int, proposals, proposed_ns: int):
        opinions = judge(node, step, proposals, proposed_ns)
        opinions["veto"][proposals["side"] != 0] = Veto.VAR_BUDGET
        return opinions

    monkeypatch.setattr(Node, "_opinions_on", veto)

    async def run() -> None:
        returns = "Targets(ones * (market.step % 3 == 0), sizes=0.1)"
        async with distant(tmp_path, monkeypatch, toggles, returns=returns) as rig:
            assert sorted(await count_rounds(rig, 6)) == [1, 1, 1, 1, 2, 2]
            assert not rig.all_orders()

    asyncio.run(run())


@FULL
@BOTH_MODES
def test_the_last_step_of_a_model_takes_one_round_although_the_followers_plan_it_late(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str
) -> None:
    strategy = tmp_path / "fitted.py"
    strategy.write_text(STRATEGY.format(RESIZES) + "\n    refit_every = 1\n", encoding="utf-8")
    compute = Trader.compute

    async def compute_late(*arguments, **keywords):
        await asyncio.sleep(0.3)
        return await compute(*arguments, **keywords)

    async def run() -> None:
        async with distant(tmp_path, monkeypatch, toggles, returns=None, strategy=str(strategy)) as rig:
            rig.begin_fault()
            monkeypatch.setattr(Trader, "compute", compute_late)
            assert await count_rounds(rig, 4) == [1] * 4
            assert len(rig.orders()) == 4 * len(CLOSES), rig.summary()

    asyncio.run(run())


@FULL
def test_the_measured_round_of_reserved_entries_has_two_delays(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        async with distant(tmp_path, monkeypatch, AUTO) as rig:
            await rig.bars(1, wait_s=1.0)
            assert (await rig.swarm.client.rounds()).latest.delays == 2

    asyncio.run(run())


async def close_bar_with_late_digests(rig: Rig, delay_s: float) -> Node:
    """Return the leader while it holds a reservation."""
    leader = rig.begin_fault()
    for node in rig.nodes.values():
        delay_feed(node, 0.0 if node is leader else delay_s)
    await rig.close_bar()
    await until(lambda: leader._agreement.has_entries_under_way, what="the reservation")
    return leader


@FULL
def test_a_cancelled_cycle_costs_no_term(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        async with distant(tmp_path, monkeypatch, AUTO) as rig:
            term = term_of(rig)
            leader = await close_bar_with_late_digests(rig, 0.5)
            leader._leader._task.get_loop().call_soon_threadsafe(leader._leader.restart, 0.0)
            await until(lambda: len(rig.orders()) == len(CLOSES), what=rig.summary)
            assert term_of(rig) == term

    asyncio.run(run())


@FULL
@pytest.mark.parametrize("delay_s", [0.6, 1.5], ids=["appended", "dropped"])
def test_a_kill_during_a_reservation_is_committed_and_stops_its_orders(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, delay_s: float
) -> None:
    async def run() -> None:
        async with distant(tmp_path, monkeypatch, AUTO) as rig:
            await close_bar_with_late_digests(rig, delay_s)
            answer = await rig.swarm.client.change_trading(TradingState.HALTED, "test")
            await asyncio.sleep(1.0)
            assert {node._state.trading for node in rig.nodes.values()} == {TradingState.HALTED}, answer
            assert not rig.orders(), rig.summary()

    asyncio.run(run())
