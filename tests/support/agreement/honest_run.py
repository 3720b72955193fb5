"""Runs one seed in which healthy nodes meet ordinary trouble, and must neither refuse a plan nor replace the leader."""

from __future__ import annotations

import asyncio
import math
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from random import Random

import pytest

from core.exchanges.local.liquidity import ladder_side
from core.model.cuts import Cut, cuts_in
from core.model.instrument_state import Cause
from core.model.state.entries import DecisionBatch, GatewayBatch, decode
from core.model.state.plan_messages import Objection
from core.model.state.signed_changes import ParametersChange
from net.consensus.payload_batch import payloads_of
from tests.support.agreement.checks import PlanChecks, Refused
from tests.support.agreement.rig import AUTO, BYZANTINE, DEFAULT, DELIVERY_S, PATIENCE_S, RAFT, Rig, trading
from tests.support.waiting import NO_TIMEOUT, until

ASSETS = ("AAA", "BBB", "CCC", "DDD")
TROUBLE_BARS = 3
EXTRA_BARS_MAX = 80
BACKLOG_LATENCY_MS = 2_000
THIN_DEPTH = 3_000.0
"""The value of each side of the order book. A full position is worth more."""
CYCLE_S = 0.05
"""A change that comes this soon before or after a close crosses the cycle's messages."""
STRATEGIES = {
    "targets": (
        "Targets(ones * (close > 99.8), sizes=self.size / (2 - (market.positions > 0)), trailing_stop=0.002,"
        " within_bar=False)"
    ),
    "weights": "Weights(self.size * (0.3 * (close > 99.8) + 0.4 * (close > 100.1)), stop_loss=0.004, within_bar=False)",
}
MODES = {"bft": BYZANTINE, "baseline": DEFAULT, "auto": AUTO, "bft-two-rounds": "b,s,x,p,c", "raft": RAFT}


@dataclass(frozen=True)
class Scenario:
    """Any 20 consecutive seeds combine each mode, length of bar and strategy."""

    seed: int

    @property
    def mode(self) -> str:
        return list(MODES)[self.seed % len(MODES)]

    @property
    def step(self) -> str:
        return "1h" if self.seed % 2 else "1s"

    @property
    def strategy(self) -> str:
        return list(STRATEGIES)[self.seed // 2 % len(STRATEGIES)]

    @property
    def has_backlog(self) -> bool:
        """Whether the gateway can be a bar behind, which needs short bars and a leader that does not wait for it."""
        return self.step == "1s" and self.mode != "baseline"

    def __str__(self) -> str:
        return f"{self.seed}-{self.mode}-{self.step}-{self.strategy}"


def _wave(phase: float, bar: int) -> float:
    return 100 + 0.3 * math.sin(1.3 * bar + phase)


def _thin_ladder(direction, close_ticks, quantum_value, settings):
    return ladder_side(direction, close_ticks, quantum_value, replace(settings, levels=1, depth_per_level=THIN_DEPTH))


def run_scenario(scenario: Scenario, folder: Path, patch: pytest.MonkeyPatch, *, bars: int) -> None:
    """Decide at least `bars` bars, and continue until every kind of trouble has occurred. Needs a virtual machine."""
    closes = {asset: partial(_wave, scenario.seed + 1.5 * at) for at, asset in enumerate(ASSETS)}
    flags = {"toggles": MODES[scenario.mode], "step": scenario.step, "recording_mb_max": 0, "orders_in_flight": 2}

    async def trade() -> None:
        checks = PlanChecks(patch)
        async with trading(folder, patch, closes, STRATEGIES[scenario.strategy], **flags) as rig:
            patch.setattr("core.exchanges.local.exchange.ladder_side", _thin_ladder)
            await _Trial(scenario, rig, checks).run(bars)

    asyncio.run(trade())


class _Trial:
    def __init__(self, scenario: Scenario, rig: Rig, checks: PlanChecks) -> None:
        self._scenario = scenario
        self._rig = rig
        self._checks = checks
        self._chance = Random(f"{rig.swarm.machine.seed} {scenario.seed}")
        self._leader = rig.begin_fault()
        self._place = self._leader._agreement.place()
        self._unread = rig.logs[rig.first_leader].commits
        self._first_step = next(each.step for each in self._unread_values() if isinstance(each, DecisionBatch))
        self._unread.clear()
        self._venue = rig.account.venue
        self._closed_bars = 0
        self._prices_differ_until: dict[str, float] = {}
        """By fault of the exchange, the value of `_closed_bars` up to which nodes may see different bars."""
        self._restarting_until: dict[str, float] = {}
        self._decided: set[int] = set()
        self._seen = Counter[str]()
        """How often each kind of trouble has shown in the log, at the exchange or in a node's checks."""

    async def run(self, bars: int) -> None:
        troubles = {
            "halt": self._halt,
            "late bar": self._delay_bars,
            "parameters": self._change_parameters,
            "restart": self._restart_follower,
        }
        if self._scenario.has_backlog:
            troubles["backlog"] = self._slow_down_venue
        tasks = [asyncio.create_task(self._repeat(trouble)) for trouble in troubles.values()]
        try:
            while len(self._decided) < bars or not all(self._seen[kind] for kind in (*troubles, "partial fill")):
                assert self._closed_bars < bars + EXTRA_BARS_MAX, self._rig.summary(f"only {self._seen} occurred")
                await self._trade_bar()
                self._read_log()
                self._check()
                for task in filter(asyncio.Task.done, tasks):
                    task.result()
        finally:
            for task in tasks:
                task.cancel()
            print(f"{len(self._decided)} of {self._closed_bars} bars were decided, with {dict(self._seen)}")
        unconfirmed = [step for step in sorted(self._decided)[:-1] if not self._checks.confirmed[step]]
        assert not unconfirmed, "no follower compared these steps' plans"

    async def _trade_bar(self) -> None:
        rig = self._rig
        if self._scenario.step == "1s":
            await asyncio.sleep(1.5 - time.time() % 1)
        else:
            step = await rig.close_bar()
            state = self._leader._state
            await until(lambda: state.is_decided(step) and not state.open_decisions, PATIENCE_S, rig.summary)
            # Some bars leave time for exits between bars, and for the followers' checks of the leader.
            await asyncio.sleep(self._chance.choices([0, 1.5, 15], [40, 10, 1])[0])
            await until(lambda: not state.open_decisions, PATIENCE_S, rig.summary)  # They would expire in the leap.
            await asyncio.sleep(DELIVERY_S)
        self._closed_bars += 1

    def _unread_values(self) -> Iterator[object]:
        return (decode(payload) for each in self._unread for payload in payloads_of(each.entry))

    def _read_log(self) -> None:
        for value in self._unread_values():
            if isinstance(value, ParametersChange):
                self._seen["parameters"] += 1
            elif isinstance(value, DecisionBatch) and not isinstance(value, GatewayBatch):
                assert value.planned_index is not None
                self._decided.add(value.step)
                causes = (-value.bars["volume"]).tolist()
                self._seen["late bar"] += causes.count(Cause.NO_BAR)
                self._seen["halt"] += sum(cause > Cause.NO_BAR for cause in causes)
                self._seen["backlog"] += sum(Cut.BACKLOG in cuts_in(mask) for mask in value.cuts)
        self._unread.clear()
        self._seen["partial fill"] = sum(0 < sum(order.fills) < order.lots for order in self._rig.orders())

    def _check(self) -> None:
        rig = self._rig
        assert self._leader._agreement.place() == self._place, rig.summary("the view has ended")
        assert not self._checks.divergent, rig.summary("a node checked only the limits")
        for refusal in self._checks.refusals:
            self._note(f"{refusal.node} refused step {refusal.step}: {refusal.objection.name}")
            assert self._is_excused(refusal), rig.summary(str(refusal))
            self._seen[f"refusal {refusal.objection.name}"] += 1
        self._checks.refusals.clear()

    def _is_excused(self, refusal: Refused) -> bool:
        """Return whether the node lacked the leader's inputs. Such a refusal is no vote against the leader."""
        if refusal.objection is Objection.OTHER_PRICES:
            # Up to the first step, each node fetches the bars that closed during its start, at its own pace.
            is_starting = refusal.step <= self._first_step
            return is_starting or any(self._closed_bars <= last for last in self._prices_differ_until.values())
        is_restarting = self._closed_bars <= self._restarting_until.get(refusal.node, -1)
        # A swarm can become ready just before a close. Its followers have then moved on when the first request arrives.
        is_before_start = refusal.step < self._first_step
        return refusal.objection is Objection.UNCHECKED and (is_restarting or is_before_start)

    def _note(self, text: str) -> None:
        print(f"after step {max(self._decided, default=0)}: {text}")

    # The kinds of trouble overlap at random.

    async def _repeat(self, trouble: Callable) -> None:
        await self._bars(self._chance.randrange(6))
        while True:
            await self._near_close()
            await trouble()
            await self._bars(self._chance.randrange(4, 14))

    async def _bars(self, count: int) -> None:
        goal = self._closed_bars + count
        await until(lambda: self._closed_bars >= goal, NO_TIMEOUT)

    async def _near_close(self) -> None:
        bar_s = self._leader._state.spec.step_ms / 1e3
        await until(lambda: -time.time() % bar_s < 0.5, NO_TIMEOUT)
        await asyncio.sleep(-time.time() % bar_s + self._chance.uniform(-CYCLE_S, CYCLE_S))

    async def _inject(self, fault: str, repair: str) -> None:
        symbol = f"{self._chance.choice(ASSETS)}USDT"
        self._note(fault.format(symbol))
        self._prices_differ_until[fault] = math.inf
        self._venue.control.inject(fault.format(symbol))
        await self._bars(TROUBLE_BARS)
        await self._near_close()
        self._venue.control.inject(repair.format(symbol))
        self._prices_differ_until[fault] = self._closed_bars + 2 * TROUBLE_BARS

    async def _halt(self) -> None:
        await self._inject("halt {}", "resume {}")

    async def _delay_bars(self) -> None:
        delays_ms = [300, 1_000, 2_500] if self._scenario.step == "1s" else [2_000, 8_000, 8_000]
        await self._inject(f"late {{}} {self._chance.choice(delays_ms)}ms", "late {} 0ms")

    async def _change_parameters(self) -> None:
        await self._rig.swarm.client.change_parameters({"size": self._chance.uniform(0.08, 0.16)})

    async def _slow_down_venue(self) -> None:
        self._note("the venue is slow")
        faults = self._venue.faults
        usual = faults.injection
        faults.injection = replace(usual, late_rate=1.0, late_ms=BACKLOG_LATENCY_MS)
        await self._bars(2 * TROUBLE_BARS)
        faults.injection = usual

    async def _restart_follower(self) -> None:
        """Kill a follower, and wait until it compares plans again."""
        rig = self._rig
        name = f"node-{self._chance.choice(sorted(set(rig.nodes) - {rig.first_leader}))}"
        await rig.swarm.kill_again(name)
        self._note(f"{name} is killed")
        self._restarting_until[name] = math.inf
        confirmed = self._checks.confirmed
        last_step = max(confirmed)
        await until(lambda: any(name in names for step, names in confirmed.items() if step > last_step), what=name)
        self._seen["restart"] += 1
        self._restarting_until[name] = self._closed_bars + 1
