"""So many cycles asked for are so many reported, also where some leave no record."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock, Mock

import pytest

from core.commands.launch.run import AWAY_S, QUIET_S, CycleGoal
from core.model.messages import OrderKind
from core.model.node_status import done
from core.model.records import CycleRecord, SwarmSnapshot
from core.model.state.generations import Generations
from core.model.state.stops import StopOrders
from core.model.toggles import BASELINE
from core.node.agreement import LeadershipLostError
from core.node.execution import GatewayAwayError, GatewayTroubleError, OrderFlow
from core.session.settings import Settings
from net.messages import Application, Channel
from tests.support.leader_loop import leader_loop
from tests.support.node_context import node_context
from tests.support.tui.fixtures import FakeSession

MODEL = FakeSession(seed=5, cycles=10).snapshot()


def told(*cycles: int, activity: str = "leading", away: int | None = None) -> SwarmSnapshot:
    """What a client has heard: the records of these cycles, and what the leader does."""
    nodes = tuple(
        replace(n, activity=activity if n.node == MODEL.leader else "following", reachable=n.node != away)
        for n in MODEL.nodes
    )
    records = tuple(replace(MODEL.cycles[0], cycle=number) for number in cycles)
    return replace(MODEL, nodes=nodes, cycles=records, cycles_total=max(cycles, default=0))


class Clock:
    now_s = 100.0

    def __call__(self) -> float:
        return self.now_s


def after(goal: CycleGoal, clock: Clock, snapshot: SwarmSnapshot, seconds: float) -> int:
    """What it says once this has been so for some seconds."""
    for _ in range(round(seconds * 10)):
        goal.look(snapshot)
        clock.now_s += 0.1
    return goal.look(snapshot)


def test_the_last_number_is_not_the_last_record() -> None:
    """A former leader's cycles come behind those of its successor."""
    goal = CycleGoal(5, Clock())
    assert not goal.is_met(told(1, 2, 4, 5))
    assert goal.is_met(told(1, 2, 3, 4, 5))


def test_a_resumed_swarm_whose_earlier_cycles_were_unknown_gets_its_whole_goal_at_once() -> None:
    clock = Clock()
    resting = replace(told(activity=done(5)), cycles_total=900)
    assert after(CycleGoal(5, clock), clock, resting, QUIET_S + 0.5) == 905


def test_a_swarm_that_rests_trades_one_more_for_each_cycle_that_left_no_record() -> None:
    clock = Clock()
    goal = CycleGoal(5, clock)
    assert after(goal, clock, told(1, 2, 4), 60) == 5, "it still trades"
    assert after(goal, clock, told(1, 2, 4, activity=done(5)), QUIET_S - 0.5) == 5, "a record may be on its way"
    assert after(goal, clock, told(1, 2, 4, 5, activity=done(5)), QUIET_S - 0.5) == 5, "one was"
    assert after(goal, clock, told(1, 2, 4, 5, activity=done(5)), 1.0) == 6
    assert after(goal, clock, told(1, 2, 4, 5, activity=done(5)), 60) == 6, "the leader has not heard of it yet"
    assert after(goal, clock, told(1, 2, 4, 5, activity=done(6)), QUIET_S + 0.5) == 7, "that one was lost, too"
    assert goal.is_met(told(1, 2, 4, 5, 7))


def test_a_node_that_is_away_is_waited_for_and_not_for_ever() -> None:
    clock = Clock()
    goal = CycleGoal(5, clock)
    rests = told(1, 2, 4, 5, activity=done(5), away=3)
    assert after(goal, clock, rests, AWAY_S - 1) == 5
    assert after(goal, clock, rests, 2) == 6


class Swarm:
    """A leader's cycle and gateway, with a log that every cycle brings one step on."""

    def __init__(
        self, cycles: int, ends: dict[int, type[Exception]], decides_nothing: int = 0, pace: str = "max"
    ) -> None:
        """`ends`: how the cycles with these numbers end though they were decided."""
        self.ends, self.decides_nothing = ends, decides_nothing
        self.state = SimpleNamespace(
            cycles_done=0, toggles=BASELINE, trading="active", open_decisions={}, switch_order=None, last_report=0,
            is_decided=lambda step: self.state.cycles_done > step, generations=Generations({}),
            limits=SimpleNamespace(short_max_bps=10_000), stops=StopOrders(),
            venue_rules=SimpleNamespace(instruments=()),
        )  # fmt: skip
        self.records: list[int] = []
        self.activities: list[str] = []
        """What the leader said that it did, at the start of each cycle."""
        nothing = cast(Any, None)
        self.orders = OrderFlow(
            node_context(state=self.state), self, nothing, single_round=AsyncMock(), fills=Mock(), latency=None
        )
        self.leader = leader_loop(
            Settings.model_construct(cycles=cycles, pace=pace),
            self.state,
            cycle=self,
            orders=self.orders,
            on_cycle=lambda record: self.records.append(record.cycle),
        )

    async def run(self, step: int, toggles: object) -> CycleRecord:
        self.activities.append(self.leader.activity)
        if self.decides_nothing:
            self.decides_nothing -= 1
        else:
            self.state.cycles_done += 1
        if step + 1 in self.ends:
            raise self.ends[step + 1]("in the middle of it")
        return replace(MODEL.cycles[0], step=step, cycle=step + 1)

    def begins_lap(self, step: int) -> bool:
        return step % 3 == 0

    def analyses_slowly(self, kernel: object) -> bool:
        return False

    def forget_last(self) -> None:
        """No wait is measured here."""

    def send(self, peer_id: int, message: Application, *, round_id: int = 0) -> bool:
        self.orders.deliver(Application(Channel.ORDER, OrderKind.REPORTS, 0, 0, 0, b"", b""))
        return True

    async def rest(self) -> list[int]:
        """Lead until all is done, again after a lead that was lost; the cycles that were told of."""
        while self.leader.activity != done(self.leader.cycles_max):
            leading = asyncio.create_task(self.leader.run())
            while not leading.done() and self.leader.activity != done(self.leader.cycles_max):
                await asyncio.sleep(0)
            activity = self.leader.activity
            leading.cancel()
            with contextlib.suppress(LeadershipLostError, asyncio.CancelledError):
                await leading
            self.leader.activity = activity
        return self.records


def test_a_cycle_that_is_broken_off_leaves_no_record_and_the_leader_trades_on_when_asked() -> None:
    async def sitting() -> None:
        swarm = Swarm(5, {2: GatewayAwayError, 4: LeadershipLostError})
        assert await swarm.rest() == [1, 3, 5]
        swarm.leader.cycles_max = 7
        assert await swarm.rest() == [1, 3, 5, 6, 7]

    asyncio.run(sitting())


def test_no_cycle_is_traded_while_the_gateway_can_take_no_orders(monkeypatch: pytest.MonkeyPatch) -> None:
    """As where its disk is full: whatever was decided meanwhile would go out late, at old prices."""
    monkeypatch.setattr("core.node.leader.loop.TROUBLE_AGAIN_S", 0.0)
    monkeypatch.setattr("core.node.leader.resending.is_proven", lambda committed: True)
    swarm, tried_at = Swarm(3, {}), []

    async def execute(*_: object, **options: object) -> None:
        tried_at.append(swarm.state.cycles_done)
        if len(tried_at) < 4:
            raise GatewayTroubleError("disk is full")
        swarm.state.open_decisions.clear()

    swarm.state.open_decisions["tt-a"] = SimpleNamespace(committed=None, trigger_ticks=0)
    monkeypatch.setattr(swarm.orders, "execute", execute)
    assert asyncio.run(swarm.rest()) == [1, 2, 3]
    assert tried_at == [0, 0, 0, 0]


@pytest.mark.parametrize("pace", ["1000000/s", "max"])
def test_the_leader_says_that_it_leads_whatever_it_did_before(pace: str) -> None:
    """Cycles that take longer than the pace leave no pause in which it could say so."""

    swarm = Swarm(5, {2: GatewayAwayError}, pace=pace)
    asyncio.run(swarm.rest())
    assert {each.partition(",")[0] for each in swarm.activities} == {"leading"}


@pytest.mark.parametrize(("timeout_s", "open_at"), [(60.0, [0, 1, 2, 0, 1]), (-1.0, [0, 1, 2, 2, 3])])
def test_a_lap_begins_once_the_fills_of_the_last_one_are_booked(monkeypatch, timeout_s, open_at) -> None:
    """At the next lap's prices, what was sold at the end of the last one would seem to have lost or gained."""
    monkeypatch.setattr("core.node.leader.loop.LAP_END_TIMEOUT_S", timeout_s)
    swarm, found = Swarm(5, {}), []
    orders, cycle = swarm.state.open_decisions, swarm.run

    async def run(step: int, toggles: object) -> CycleRecord:
        found.append(len(orders))
        orders[step] = None
        swarm.orders.given.add(step)
        return await cycle(step, toggles)

    async def commit_one_report() -> None:
        if orders:
            orders.popitem()

    monkeypatch.setattr(swarm, "run", run)
    monkeypatch.setattr(swarm.leader._reports, "commit_all", commit_one_report)
    asyncio.run(swarm.rest())
    assert found == open_at


def test_no_number_is_told_twice_where_a_cycle_decided_nothing() -> None:
    assert asyncio.run(Swarm(3, {}, decides_nothing=2).rest()) == [1, 2, 3]
