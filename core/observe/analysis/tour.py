"""The guided tour: takes a swarm through its optimisations, a narrow link and the loss of its leader."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from dataclasses import replace
from itertools import pairwise, takewhile
from typing import Final, NamedTuple, Protocol

from core.model.conditions import Condition
from core.model.records import CycleRecord, SwarmSnapshot
from core.model.toggles import BASELINE, OPTIMISED, Consensus, Serialization, Toggles, with_preset
from core.observe.analysis.experiment_run import SILENCE_MAX_S, Swarm, put_back
from core.observe.analysis.results.change import EARLY_CYCLES, WARM_UP_CYCLES
from core.observe.analysis.statistics import newer_than

STEP_S: Final = 8.0
POLL_S: Final = 0.1


class Step(NamedTuple):
    name: str
    toggles: Toggles
    explanation: str
    brief: str
    """The explanation for a window of 80 columns."""
    kills_leader: bool = False
    condition: Condition | None = None
    """The condition that the step injects; None leaves the operator's."""


_BATCHED: Final = replace(BASELINE, batching=True)
_COMPACT: Final = replace(_BATCHED, serialization=Serialization.CAPNP)
_ALL: Final = replace(OPTIMISED, consensus=Consensus.RAFT)
STEPS: Final = (
    Step("all off", BASELINE,
         "Everything is off: the nodes vote on each instrument's decision separately, one round after another.",
         "Everything is off: the nodes vote on each decision separately."),
    Step("b batching", _BATCHED,
         "b turns batching on: all decisions of a cycle share one round. Watch the rounds.",
         "b: all decisions of a cycle share one round. Watch the rounds."),
    Step("s Cap'n Proto", _COMPACT,
         "s replaces MessagePack with Cap'n Proto: the same messages, packed more tightly. Watch the bytes.",
         "s: Cap'n Proto packs messages more tightly. Watch the bytes."),
    Step("m Raft", replace(_COMPACT, consensus=Consensus.RAFT),
         "m switches from Byzantine consensus to Raft, which needs fewer messages because it trusts every node.",
         "m: Raft needs fewer messages than Byzantine, but trusts every node."),
    Step("the rest on", _ALL,
         "The remaining optimisations overlap the waits: the next cycle starts while the orders are on their way.",
         "The rest overlap the waits: orders leave while the next cycle runs."),
    Step("a narrow link", replace(_ALL, serialization=Serialization.MSGPACK),
         "Bytes cost almost nothing on one machine. Now every link is limited to 1 Mbit/s, and s is off again.",
         "Every link is now limited to 1 Mbit/s, and s is off again.", condition=Condition.NARROW_LINK),
    Step("s on a narrow link", _ALL,
         "s is on again. On the narrow link, the bytes that Cap'n Proto's layout saves are time.",
         "s is on again: on the narrow link, fewer bytes save time.", condition=Condition.NARROW_LINK),
    Step("leader killed", _ALL,
         "The leader's process is killed. The other nodes elect a new leader, and trading continues.",
         "The leader is killed. The others elect a new one and keep trading.", kills_leader=True),
)  # fmt: skip


class TouredSwarm(Swarm, Protocol):
    async def kill_node(self, node: int) -> str: ...

    async def set_condition(self, condition: Condition) -> str: ...


class TourError(Exception):
    """The tour cannot continue; the message says why."""


def refusal(snapshot: SwarmSnapshot) -> str:
    """Return why the guided tour must not run on this swarm now; empty if it may."""
    if snapshot.settings.get("venue_address"):
        return "this swarm trades at an outside venue"
    if snapshot.hosts:  # only a gateway's host knows the venue
        return "this swarm runs on several hosts, and may trade at an outside venue"
    if not any(node.reachable for node in snapshot.nodes):
        return "no node is reachable"
    if snapshot.trading != "active":
        return f"trading is {snapshot.trading}"
    return ""


class Tour:
    """One run through `STEPS`. Its fields can be read while it runs."""

    def __init__(self, swarm: TouredSwarm, step_s: float = STEP_S) -> None:
        self._swarm = swarm
        self._step_s = step_s
        self.number = 1
        """The current step, counted from 1."""
        self.is_restoring = False
        self.pause_s: float | None = None
        """The longest time without a cycle after the leader was killed."""
        self._replaced: Condition | None = None
        """The operator's condition while that of a step is in force."""

    @property
    def ending(self) -> str:
        """The result of the last step. Those of the others are in the table of results."""
        if self.pause_s is None:
            return "The leader was not killed, because the swarm already lacked a node."
        return f"Killing the leader paused trading for {self.pause_s:.1f} s."

    async def run(self, tell: Callable[[str], None]) -> None:
        """Run all steps, then restore the toggles and the condition, even if cancelled.

        A failure to restore them is reported to `tell`. Raises TourError, or the swarm client's exception, if a step
        cannot be completed.
        """
        original = self._swarm.snapshot().toggles
        try:
            for number, step in enumerate(STEPS, 1):
                self.number = number
                await self._take(step, with_preset(original, step.toggles))
                await self._after(step)
        finally:
            self.is_restoring = True
            try:
                await asyncio.shield(self._restore_condition(tell))
            finally:
                await put_back(self._swarm, original, tell)

    async def _restore_condition(self, tell: Callable[[str], None]) -> None:
        try:
            await self._inject(None)
        except Exception as error:  # The toggles must be restored whatever the client raises.
            tell(f"the tour's condition may still be injected ({error}); press i to end it")

    async def _inject(self, condition: Condition | None) -> None:
        """Put a step's condition in force, or with None return to the operator's."""
        if condition is not None and self._replaced is None:
            self._replaced = self._swarm.snapshot().condition
            await self._swarm.set_condition(condition)
        elif condition is None and self._replaced is not None:
            await self._swarm.set_condition(self._replaced)
            self._replaced = None

    async def _after(self, step: Step) -> None:
        """Let a subclass act between two steps."""

    async def _take(self, step: Step, toggles: Toggles) -> None:
        snapshot = self._swarm.snapshot()
        await self._inject(step.condition)
        if not step.kills_leader:
            response = await self._swarm.set_toggles(toggles)
        elif snapshot.leader is None or not all(node.reachable for node in snapshot.nodes):
            return
        else:
            response = await self._swarm.kill_node(snapshot.leader)
        last = self._swarm.cycles[-1]
        cycles = await self._watch(toggles, last, response, snapshot.leader if step.kills_leader else None)
        if step.kills_leader:
            gaps_ms = [(b.started_ns - a.started_ns) / 1e6 - a.wall_ms for a, b in pairwise((last, *cycles))]
            self.pause_s = max(gaps_ms) / 1e3

    async def _watch(self, toggles: Toggles, last: CycleRecord, response: str, killed: int | None) -> list[CycleRecord]:
        """Collect the cycles after `last` that run under `toggles`, until this tour step has enough time and cycles."""
        cycles: list[CycleRecord] = []
        began_s = heard_s = time.monotonic()
        elected_in = last.term
        while True:
            await asyncio.sleep(POLL_S)
            snapshot, now_s = self._swarm.snapshot(), time.monotonic()
            if reason := refusal(snapshot):
                raise TourError(reason)
            for record in newer_than(self._swarm.cycles, last.cycle):
                if record.condition is not last.condition:
                    began_s = now_s
                last = record
                if record.toggles == toggles:
                    cycles.append(record)
                    heard_s = now_s
                elif cycles:
                    raise TourError("another operator changed the toggles")
            has_leader = killed is None or last.leader != killed or last.term != elected_in
            has_cycles = len(_under_last_condition(cycles)) >= WARM_UP_CYCLES + EARLY_CYCLES
            if has_leader and has_cycles and now_s - began_s >= self._step_s:
                return cycles
            if now_s - heard_s > SILENCE_MAX_S:
                raise TourError(f"no cycle of this step ran for {SILENCE_MAX_S:g} s; the last response was: {response}")


def _under_last_condition(cycles: list[CycleRecord]) -> list[CycleRecord]:
    """Return the cycles since the injected condition last changed."""
    latest = takewhile(lambda record: record.condition is cycles[-1].condition, reversed(cycles))
    return list(latest)[::-1]
