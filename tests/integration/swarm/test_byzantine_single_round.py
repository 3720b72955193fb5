"""With `o` on, a Byzantine cycle takes three message delays, and trades as it does in two rounds."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from statistics import mean
from typing import Any

import pytest

from core.exchanges.local.process import Venue
from core.model.records import CycleRecord
from core.node.leader.cycle import CycleRunner
from core.node.optimistic.byzantine_round import QUICK_CYCLES
from core.node.optimistic.vote_gate import VoteGate
from core.node.plans.check import PlanCheck
from core.orders.accounting.node_book import NodeBook, replay_node
from core.orders.accounting.verify import verify
from core.session.store import Session
from core.strategy.trader import Trader
from tests.support.market.in_turn import flat_market
from tests.support.paths import REPOSITORY
from tests.support.processes.books import check_books
from tests.support.tiers import sized
from tests.support.venue.exchange_session import running_exchange
from tests.support.virtual.swarm import VirtualSwarm, virtual_swarm
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

ONE_ROUND = "b,s,o,x,p,c"
TWO_ROUNDS = "b,s,x,p,c"
CYCLES = sized(28, full=60)
WARM_UP_CYCLES = 20
"""The nodes relay their votes until they have measured their links."""
RESIZES_EACH_BAR = """\
import numpy as np
from tradetui import Strategy, Targets


class Resize(Strategy):
    def signals(self, market):
        return Targets(np.ones(len(market)), sizes=0.01 + 0.01 * (market.step % 2))
"""
BUYS_EACH_BAR = RESIZES_EACH_BAR.replace("0.01 * (market.step % 2)", "0.005 * market.step")


def trade(folder: Path, cycles: int = CYCLES, **flags: object) -> tuple[list[CycleRecord], NodeBook]:
    """Return the records after the warm-up, and the log."""

    async def run() -> tuple[list[CycleRecord], NodeBook]:
        async with virtual_swarm(folder, cycles=cycles, **flags) as swarm:
            await until(lambda: swarm.last_cycle >= cycles, what="the last cycle")
            await swarm.rest()
            records = [each for each in swarm.client.cycles if each.cycle > WARM_UP_CYCLES]
        return records, check_books(swarm.session)

    return asyncio.run(run())


def period_ms(records: list[CycleRecord]) -> float:
    return (records[-1].started_ns - records[0].started_ns) / (records[-1].cycle - records[0].cycle) / 1e6


def fill_ms(records: list[CycleRecord]) -> float:
    return mean(time_ms for each in records if each.order_times for time_ms in each.order_times.filled_ms)


def single_round_share(book: NodeBook) -> float:
    return mean(not each.batch().opinions for each in book.decisions.values())


def orders_of(book: NodeBook) -> list[tuple[int, ...]]:
    return [
        (each.step, each.instrument, each.side, each.quantity, each.limit_price) for each in book.decisions.values()
    ]


@pytest.mark.quic
@pytest.mark.full  # In CI, `agreement/test_early_rounds.py` counts the delays.
def test_a_cycle_takes_three_message_delays_and_fills_sooner(tmp_path: Path) -> None:
    near, _ = trade(tmp_path / "near", toggles=ONE_ROUND, link="delay=20ms")
    far, _ = trade(tmp_path / "far", toggles=ONE_ROUND, link="delay=60ms")
    before, _ = trade(tmp_path / "before", toggles=TWO_ROUNDS, link="delay=20ms")
    assert 2.9 < (period_ms(far) - period_ms(near)) / 40 <= 3.3
    assert fill_ms(near) < fill_ms(before) - 30
    # The built-in agents see fills as they arrive, so only the number of orders is comparable.
    assert sum(each.orders_sent for each in near) == pytest.approx(sum(each.orders_sent for each in before), rel=0.1)


@pytest.mark.full  # In CI, `agreement/test_lying_leader.py` checks the orders of both kinds of round.
def test_a_strategy_gets_the_same_orders_in_one_round_as_in_two(tmp_path: Path) -> None:
    strategy = str(REPOSITORY / "docs/examples/moving_averages.py")
    _, one = trade(tmp_path / "one", cycles=25, toggles=ONE_ROUND, strategy=strategy)
    _, two = trade(tmp_path / "two", cycles=25, toggles=TWO_ROUNDS, strategy=strategy)
    assert single_round_share(one) > 0.5
    assert single_round_share(two) == 0
    assert orders_of(one) == orders_of(two)


def test_three_nodes_return_to_one_round_after_their_leader_is_lost(tmp_path: Path) -> None:
    async def run() -> tuple[int, NodeBook]:
        async with virtual_swarm(tmp_path, toggles=ONE_ROUND, link="delay=20ms") as swarm:
            await swarm.cycles(5)
            first = await swarm.leader()
            with swarm.cut(f"node-{first}"):
                await swarm.cycles(15)
            await swarm.rest()
        return first, check_books(swarm.session)

    first, book = asyncio.run(run())
    batches = [each.batch() for each in book.decisions.values()]
    assert {each.proposer for each in batches if not each.opinions} == {first, (first + 1) % 4}


def resizing_strategy(folder: Path, text: str = RESIZES_EACH_BAR) -> str:
    path = folder / "resize.py"
    path.write_text(text, encoding="utf-8")
    return str(path)


@asynccontextmanager
async def live_swarm(
    folder: Path, monkeypatch: pytest.MonkeyPatch, link: str, strategy: str = RESIZES_EACH_BAR
) -> AsyncIterator[tuple[Venue, VirtualSwarm]]:
    monkeypatch.setenv("TRADETUI_HOME", str(folder / "home"))
    data = str(flat_market(folder))
    flags = {"strategy": resizing_strategy(folder, strategy), "toggles": ONE_ROUND, "link": link, "step": "1s"}
    async with (
        running_exchange(folder / "exchange", "--bar", "1s", "--data", data) as (venue, address),
        virtual_swarm(folder, market="binance:S00,S01", market_address=f"http://{address}", **flags) as swarm,
    ):
        yield venue, swarm


def delay_method(monkeypatch: pytest.MonkeyPatch, owner: type, name: str, delay_s: Callable[[Any, int], float]) -> None:
    """Make an asynchronous method of a step take `delay_s(instance, step)` longer."""
    method = getattr(owner, name)

    async def delayed(instance: Any, step: int, *others: Any, **named: Any) -> Any:
        await asyncio.sleep(delay_s(instance, step))
        return await method(instance, step, *others, **named)

    monkeypatch.setattr(owner, name, delayed)


def delay_followers(monkeypatch: pytest.MonkeyPatch, delay_s: Callable[[int], float]) -> None:
    """Make each follower's comparison of the plans take longer, by a time that depends on the step."""
    check = PlanCheck.check

    async def delayed(plans: PlanCheck, sender: int, request: Any, *others: Any) -> Any:
        await asyncio.sleep(delay_s(request.step))
        return await check(plans, sender, request, *others)

    monkeypatch.setattr(PlanCheck, "check", delayed)


def terms_of(swarm: VirtualSwarm) -> set[int]:
    return {each.term for each in swarm.client.cycles}


@pytest.mark.full  # In CI, `agreement/test_early_rounds.py` trades over slow links.
def test_live_bars_take_one_round_over_slow_links(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> Session:
        async with live_swarm(tmp_path, monkeypatch, "delay=60ms") as (_, swarm):
            await swarm.cycles(8)
            await swarm.rest()
        return swarm.session

    session = asyncio.run(run())
    assert verify(session).findings == []
    assert single_round_share(replay_node(session, 0)) > 0.5


@pytest.mark.parametrize(("abstainers", "leaders"), [({3}, {0}), ({2, 3}, {0, 1, 2})])
@pytest.mark.ci_cases("abstainers1-leaders1")
def test_trading_continues_while_nodes_abstain(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, abstainers: set[int], leaders: set[int]
) -> None:
    """One abstainer changes nothing. Two cost each leader its view, until one of the two leads."""
    vouches_for = VoteGate._vouches_for
    monkeypatch.setattr(
        VoteGate,
        "_vouches_for",
        lambda gate, batch: gate._opinions._node not in abstainers and vouches_for(gate, batch),
    )
    _, book = trade(tmp_path, 10, toggles=ONE_ROUND)
    assert {each.batch().proposer for each in book.decisions.values()} == leaders


@pytest.mark.full
def test_a_halt_and_its_end_during_the_analysis_keep_the_leader(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def run() -> VirtualSwarm:
        async with live_swarm(tmp_path, monkeypatch, "delay=20ms") as (venue, swarm):
            await swarm.cycles(2)
            delay_method(monkeypatch, CycleRunner, "_propose", lambda cycle, step: 0.3)
            venue.control.inject("halt S01")
            await swarm.told("S01 is halted from step")
            await swarm.cycles(3)
            venue.control.inject("resume S01")
            await swarm.told("S01 is trading from step")
            await swarm.rest()
        return swarm

    swarm = asyncio.run(run())
    assert len(terms_of(swarm)) == 1
    assert verify(swarm.session).findings == []
    assert single_round_share(replay_node(swarm.session, 0)) > 0.5


def test_a_leader_that_proposes_as_the_next_bar_closes_stays(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> set[int]:
        # A sale that comes this late is denied, and its repetition would take the next step's time.
        async with live_swarm(tmp_path, monkeypatch, "delay=60ms", BUYS_EACH_BAR) as (_, swarm):
            await swarm.cycles(3)
            delay_method(monkeypatch, CycleRunner, "_propose", lambda cycle, step: cycle._prices.left_s(step) - 0.01)
            await swarm.cycles(4, timeout_s=10)
            return terms_of(swarm)

    assert len(asyncio.run(run())) == 1


def test_a_leader_keeps_two_rounds_until_an_overload_is_over(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    judging_s = {5: 0.6, 7: 1.5}
    delay_followers(monkeypatch, lambda step: judging_s.get(step, 0.0))
    flags = {"strategy": resizing_strategy(tmp_path), "toggles": ONE_ROUND, "link": "delay=20ms"}

    async def run() -> VirtualSwarm:
        async with virtual_swarm(tmp_path, **flags) as swarm:
            await swarm.cycles(10 + QUICK_CYCLES)
            assert len(terms_of(swarm)) == 1
            await swarm.told("step 6: gathering the opinions first while the nodes respond slowly")
            await swarm.rest()
        return swarm

    decisions = check_books(asyncio.run(run()).session).decisions.values()
    assert {each.step for each in decisions if each.batch().opinions} == {0, *range(6, 8 + QUICK_CYCLES)}


def test_both_sides_report_a_single_round_that_fails(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    delay_followers(monkeypatch, lambda step: 1.5 if step == 3 else 0.0)

    async def run() -> None:
        async with virtual_swarm(tmp_path, strategy=resizing_strategy(tmp_path), toggles=ONE_ROUND, cycles=5) as swarm:
            await swarm.told("step 3: abstained from the optimistic round: this node had not judged the proposals")
            await swarm.told("step 3: the optimistic round did not finish")

    asyncio.run(run())


def test_a_halt_keeps_a_leader_whose_proposals_cross_the_next_digests(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    propose = CycleRunner._propose
    late_steps = []

    async def propose_late_after_a_halt(cycle: Any, step: int, plan: Any) -> Any:
        prices = cycle._prices
        await asyncio.sleep(0.3)
        if prices._causes(step) != prices._own.causes(step):
            late_steps.append(step)
            await asyncio.sleep(prices.left_s(step) - 0.01)
        return await propose(cycle, step, plan)

    async def run() -> set[int]:
        async with live_swarm(tmp_path, monkeypatch, "delay=60ms") as (venue, swarm):
            await swarm.cycles(3)
            monkeypatch.setattr(CycleRunner, "_propose", propose_late_after_a_halt)
            venue.control.inject("halt S01")
            await swarm.told("S01 is halted from step")
            await swarm.cycles(1)
            return terms_of(swarm)

    assert len(asyncio.run(run())) == 1
    assert late_steps


def test_a_strategy_that_takes_most_of_a_bar_trades_again_after_a_missed_step(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    strategy_s = 0.6
    ready_s: dict[tuple[Trader, int], float] = {}

    def remaining_s(trader: Trader, step: int) -> float:
        """A follower runs the strategy once per step, and for one step at a time."""
        now_s = asyncio.get_running_loop().time()
        start_s = max(now_s, ready_s.get((trader, step - 1), now_s))
        return ready_s.setdefault((trader, step), start_s + strategy_s) - now_s

    async def run() -> None:
        async with live_swarm(tmp_path, monkeypatch, "delay=20ms") as (_, swarm):
            await swarm.cycles(2)
            missed = swarm.client.cycles[-1].step + 3
            monkeypatch.setattr(Trader, "is_slow", True)
            delay_method(monkeypatch, Trader, "compute", remaining_s)
            delay_method(monkeypatch, CycleRunner, "_propose", lambda _, step: 1.5 if step == missed else strategy_s)
            await swarm.told(f"step {missed} skipped: the next bar closed before the proposals were ready")
            await swarm.cycles(3, timeout_s=12)

    asyncio.run(run())
