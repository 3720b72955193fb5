"""Runs one seed in which a `Liar` leads a Byzantine swarm through a `Script`."""

from __future__ import annotations

import asyncio
import time
from dataclasses import dataclass
from pathlib import Path
from random import Random

import numpy as np
import pytest

from core.model.state.remembered_codec import decode_values
from tests.support.agreement.checks import PlanChecks
from tests.support.agreement.liar import Liar, Stage, Trick
from tests.support.agreement.remembering import write_strategy
from tests.support.agreement.rig import DELIVERY_S, HEALTHY_BARS, PATIENCE_S, Rig, trading
from tests.support.agreement.script import EXIT_WITHIN_S, SIZE, Exit, Script, ScriptOracle
from tests.support.faulty_leader.leader import insist_on_one_round
from tests.support.waiting import until

FAULTY_BARS = 4
KEEP_UP_RATE = 0.25
"""How often tricks that did no harm are kept for the next bar. Tricks that held up an order always are."""
VALUES_RATE = 0.6
"""How often the first trick is aimed at the remembered values, if the strategy has some."""
POLL_S = 0.1
FALSE_VALUES = "has false remembered values"
VARIANTS = {
    "one-round": "b,s,o,x,p,c",
    "two-rounds-unbatched": "baseline",
    "two-rounds": "b,s,x,p,c",
    "one-round-unbatched": "s,o,x,p",
}
"""The toggles of each variant of Byzantine mode."""


@dataclass(frozen=True)
class Scenario:
    seed: int

    @property
    def variant(self) -> str:
        turns = [*VARIANTS, "one-round"]  # An odd number of turns pairs each variant with each script.
        return turns[self.seed % len(turns)]

    @property
    def script(self) -> Script:
        """Any 40 consecutive seeds combine each script with each variant."""
        way_out = list(Exit)[(self.seed + 1) // 2 % len(Exit)]
        return Script(seed=self.seed, has_weights=self.seed % 2 == 1, exit=way_out, remembers=self.seed % 3 == 2)

    def __str__(self) -> str:
        name = f"{self.seed}-{self.variant}-{'weights' if self.script.has_weights else 'targets'}-{self.script.exit}"
        return f"{name}-remembered" if self.script.remembers else name


def find_violations(scenario: Scenario, folder: Path, patch: pytest.MonkeyPatch) -> list[str]:
    """Return the broken promises at the first bar that has any, and print the tricks. Needs a virtual machine."""
    script = scenario.script
    flags = {"toggles": VARIANTS[scenario.variant], "recording_mb_max": 0}  # The recorder costs CPU time.
    returns = script.returns
    if script.remembers:
        flags["strategy"] = write_strategy(folder, script.members)
        returns = None

    async def trade() -> list[str]:
        async with trading(folder, patch, script.closes, returns, **flags) as rig:
            try:
                return await _Trial(scenario, rig, PlanChecks(patch)).run()
            finally:
                print(*rig.all_orders(), rig.accounts()[-1], rig.summary(), sep="\n")

    return asyncio.run(trade())


class _Trial:
    def __init__(self, scenario: Scenario, rig: Rig, checks: PlanChecks) -> None:
        self._scenario = scenario
        self._rig = rig
        self._checks = checks
        self._chance = Random(f"{rig.swarm.machine.seed} {scenario.seed}")
        self._liar = Liar(rig.begin_fault(), Random(self._chance.random()))
        self._pids = rig.swarm.pids()
        if scenario.variant.startswith("one-round"):
            insist_on_one_round(self._liar.node)

    async def run(self) -> list[str]:
        tricks: list[Trick] = []
        strikes = 0
        last_bar = HEALTHY_BARS + FAULTY_BARS  # This one shows what the earlier tricks have left behind.
        for bar in range(HEALTHY_BARS, last_bar + 1):
            if bar < last_bar and self._oracle().is_complete(bar - 1):
                self._liar.play([])
                await self._return_leadership()
                if not tricks or self._chance.random() > KEEP_UP_RATE:
                    tricks = [Trick.draw(self._chance) for _ in range(self._chance.choice([1, 2]))]
                    if self._scenario.script.remembers and self._chance.random() < VALUES_RATE:
                        tricks[0] = Trick.draw(self._chance, Stage.VALUES)
            self._liar.play(tricks)
            await self._trade(bar)
            strikes += len(self._liar.strikes)
            if violations := self._violations(bar):
                return violations
            if self._has_unbooked_order():
                return [f"bar {bar}: the exchange received an order that the log denies"]
        assert strikes, "no trick took effect"
        return []

    @property
    def _liar_leads(self) -> bool:
        return self._rig.leader == self._rig.first_leader

    def _has_settled_leader(self) -> bool:
        node = self._rig.nodes.get(self._rig.leader)
        return node is not None and node._agreement.leads() and not node._agreement.has_entries_under_way

    async def _return_leadership(self) -> None:
        """Let the honest leaders resign until it is the faulty node's turn again."""
        rig = self._rig
        for _ in range(2 * len(rig.nodes)):
            await until(self._has_settled_leader, what="a leader")
            if self._liar_leads:
                return
            leader = rig.leader
            shell = rig.nodes[leader]._agreement.shell
            shell._loop.call_soon_threadsafe(shell.resign, rig.first_leader)
            await until(lambda leader=leader: rig.leader != leader, what="the next leader")

    async def _trade(self, bar: int) -> None:
        """Close a bar, and wait for as long as anything may still come of it."""
        rig = self._rig
        assert await rig.close_bar() == bar
        settled_s = 0.0
        while (waited_s := time.time() - rig.close_s(bar)) < EXIT_WITHIN_S:
            if self._has_unbooked_order() and self._oracle().is_complete(bar):
                break
            if rig.is_settled(bar):
                settled_s += POLL_S
                may_be_replaced = self._liar_leads and settled_s < PATIENCE_S
                if self._oracle().is_complete(bar) or not may_be_replaced:
                    break
            await asyncio.sleep(POLL_S)
        await asyncio.sleep(DELIVERY_S)
        print(f"bar {bar}: {waited_s:.1f} s, then node {rig.leader} leads")
        for trick, change in self._liar.strikes.items():
            print(f"    {trick.action} {trick.stage}: {change or trick.details}")

    def _oracle(self) -> ScriptOracle:
        rig = self._rig
        return ScriptOracle(
            script=self._scenario.script, first_close_s=rig.close_s(0), orders=rig.all_orders(), accounts=rig.accounts()
        )

    def _violations(self, last_bar: int) -> list[str]:
        oracle = self._oracle()
        found = []
        for bar in range(last_bar + 1):
            found += oracle.wrong_orders(bar)
            found += oracle.late_orders(bar)
        honest = self._checks.divergent - {f"node-{self._rig.first_leader}"}
        found += [f"{name} checked only the limits" for name in sorted(honest)]
        processes = [self._rig.swarm.machine.processes[pid] for pid in self._pids]
        found += [f"{each.name} has crashed" for each in processes if each.returncode is not None]
        return found + self._false_values()

    def _false_values(self) -> list[str]:
        """Compare the values in the nodes' states with those that the script has at their latest step."""
        found = []
        for number, node in self._rig.nodes.items() if self._scenario.script.remembers else ():
            values = decode_values(node._state.remembered.latest["mine"])
            match values:
                case {"memory": (size, np.ndarray() as delays, step)}:
                    is_current = node._state.decided_step.min() <= step == node._state.remembered.step
                    if is_current and size == pytest.approx(SIZE, rel=1e-10) and delays.tolist() == [0, 1, 2, 3]:
                        continue
            found.append(f"node {number} {FALSE_VALUES}: {values}")
        return found

    def _has_unbooked_order(self) -> bool:
        unbooked = self._liar.unbooked
        return bool(unbooked) and any(order.name in unbooked for order in self._rig.orders())
