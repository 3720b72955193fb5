"""Runs an interleaved experiment on a swarm: watches cycles, requests each setting, then restores the original."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from itertools import groupby, islice
from operator import attrgetter
from typing import Protocol

from core.model.program import ProgramState
from core.model.records import CycleRecord, SwarmSnapshot
from core.model.toggles import Toggles
from core.observe.analysis.interleaved import BLOCK_CYCLES
from core.observe.analysis.overload import OtherLoad
from core.observe.analysis.rhythm import BLOCK_CYCLES_MAX, SETTLE_BLOCK_CYCLES_MIN, trading_period
from core.observe.analysis.statistics import newer_than

# After an experiment: restore the swarm's previous toggles, and report a failure to do so.

PUT_BACK_S = 10.0
"""Timeout for restoring the toggles. A change applies at the next cycle; nodes report 2 to 10 times per second."""

PUT_BACK_AGAIN_S = 2.0

PUT_BACK_POLL_S = 0.05
RUNS_MIN = 5
"""Consecutive toggle changes at an experiment's pace that rule out a person pressing keys."""
RUN_CYCLES_MAX = 40
"""Longest run under one setting in an experiment: two blocks may be adjacent, and a switch takes some cycles."""


class ToggledSwarm(Protocol):
    """The part of a swarm client that `put_back` needs."""

    def snapshot(self) -> SwarmSnapshot: ...

    async def set_toggles(self, toggles: Toggles) -> str: ...


async def put_back(swarm: ToggledSwarm, toggles: Toggles, tell: Callable[[str], None]) -> None:
    """Restore the swarm's toggles to `toggles`, repeating the request until the swarm confirms it.

    If there is no confirmation within `PUT_BACK_S` of the first response, call `tell` with an error message.
    Cancellation, even if repeated, is deferred until this has finished.
    """
    going = asyncio.ensure_future(_go_back(swarm, toggles))
    cancelled: asyncio.CancelledError | None = None
    while not going.done():
        try:
            await asyncio.wait({going})  # cancelling this wait does not cancel `going`
        except asyncio.CancelledError as error:
            cancelled = error
    if sentence := going.result():
        tell(sentence)
    if cancelled is not None:
        raise cancelled


async def _go_back(swarm: ToggledSwarm, toggles: Toggles) -> str:
    """Request `toggles` until the swarm confirms them. Return an empty string, or an error message on timeout."""
    answer = await _ask(swarm, toggles)
    noun, setting = "swarm", toggles.label()
    try:
        async with asyncio.timeout(PUT_BACK_S):
            while True:
                for _ in range(round(PUT_BACK_AGAIN_S / PUT_BACK_POLL_S)):
                    snapshot = swarm.snapshot()
                    if (program := snapshot.program) is not None:
                        noun, setting = program.loop.noun, "its switches"
                        if snapshot.toggles == toggles or program.state is ProgramState.ENDED:
                            return ""
                    elif snapshot.toggles == toggles and snapshot.leader is not None:
                        return ""
                    await asyncio.sleep(PUT_BACK_POLL_S)
                answer = await _ask(swarm, toggles)
    except TimeoutError:
        return (
            f"the {noun} did not confirm that it restored {setting}; its last response: {answer}. Check the"
            " toggles in a monitor, and press the keys of those that differ"
        )


async def _ask(swarm: ToggledSwarm, toggles: Toggles) -> str:
    try:
        return await swarm.set_toggles(toggles)
    except Exception as error:  # the caller retries after any error, and reports the last one
        return f"{type(error).__name__}: {error}"


POLL_S = 0.02

SILENCE_MAX_S = 60.0
"""A swarm's experiment ends after this long without a cycle. A program may take any time for a cycle."""

ASK_AGAIN_S = 15.0

STOPPED_BY_HAND = "stopped by hand"
"""The failure of an experiment whose task was cancelled."""


class Swarm(ToggledSwarm, Protocol):
    """The part of a swarm client that an experiment needs."""

    @property
    def cycles(self) -> Sequence[CycleRecord]: ...


class Experiment(Protocol):
    """A measurement that switches the toggles: an `InterleavedExperiment`, or a `Tuner`, which runs several."""

    finished: bool

    @property
    def wanted(self) -> Toggles: ...

    @property
    def toggles_after(self) -> Toggles: ...

    def observe(self, record: CycleRecord) -> None: ...

    def observe_load(self, load: OtherLoad) -> None: ...

    def answered(self, answer: str) -> None: ...

    def give_up(self, reason: str) -> None: ...


async def run_experiment(
    swarm: Swarm, experiment: Experiment, tell: Callable[[str], None], poll_s: float = POLL_S
) -> None:
    """Run `experiment` to its end, and then set the toggles to its `toggles_after`.

    The toggles are set even if the task is cancelled repeatedly. A failure is stored in `experiment.failure`.
    `tell` is called with an error message if the toggles cannot be restored.
    """
    asked: Toggles | None = None
    asked_at = heard_at = time.monotonic()
    # A newly attached client may still be receiving thousands of earlier cycles; skip them.
    first = swarm.snapshot()
    last_cycle = max(first.cycles_total, swarm.cycles[-1].cycle if swarm.cycles else 0)
    try:
        while not experiment.finished:
            if experiment.wanted != asked or (
                swarm.cycles and swarm.cycles[-1].toggles != asked and time.monotonic() > asked_at + ASK_AGAIN_S
            ):
                asked, asked_at = experiment.wanted, time.monotonic()
                experiment.answered(await swarm.set_toggles(asked))
            fresh = newer_than(swarm.cycles, last_cycle)
            for record in fresh:
                experiment.observe(record)
                last_cycle = record.cycle
            if fresh:
                heard_at = time.monotonic()
            elif first.program is not None and (program := swarm.snapshot().program) is not None:
                if program.state is not ProgramState.RUNNING:
                    ended = program.state is ProgramState.ENDED
                    experiment.give_up("the program has ended" if ended else "the connection to the program was lost")
            elif time.monotonic() > heard_at + SILENCE_MAX_S:
                experiment.give_up(f"no cycle ran for {SILENCE_MAX_S:g} s")
            await asyncio.sleep(poll_s)
    finally:
        if not experiment.finished:
            experiment.give_up(STOPPED_BY_HAND)
        await put_back(swarm, experiment.toggles_after, tell)


def is_switched_in_turn(cycles: Sequence[CycleRecord]) -> bool:
    """Return whether the toggles of the latest `cycles` (oldest first) alternate as in an experiment.

    This is how a monitor notices another client's experiment, because nodes do not track experiments.
    """
    # The latest run is still under way, and the earliest only has to exist.
    groups = islice(groupby(reversed(cycles), attrgetter("toggles")), RUNS_MIN + 2)
    runs = []
    for toggles, records in groups:
        length = len(list(islice(records, RUN_CYCLES_MAX + 2 * BLOCK_CYCLES_MAX + 1)))
        runs.append((toggles, length))
        if length > RUN_CYCLES_MAX + 2 * BLOCK_CYCLES_MAX:
            break
    if len(runs) < RUNS_MIN + 2:
        return False
    settings, lengths = zip(*runs[:-1], strict=True)
    period = trading_period(cycles) or 1
    shortest = SETTLE_BLOCK_CYCLES_MIN + 1 if len(set(settings)) == 2 else BLOCK_CYCLES
    return bool(min(lengths[1:]) >= shortest and max(lengths) <= RUN_CYCLES_MAX + 2 * (period - 1))
