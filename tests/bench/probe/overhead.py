"""Measures the time that the probe takes from a cycle, to a few tenths of a per cent.

Two processes of `sliced.py` take turns, one of them under the probe. Each turn's wall time is divided by its own
working time, so the machine's speed cancels out. That counts hooks, hand-overs of the interpreter lock and the probe's
thread. It would miss a uniform slowdown of all code, which the plain wall times of the case `cycle` include.
"""

from __future__ import annotations

import asyncio
import os
import statistics
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path
from subprocess import PIPE
from typing import NamedTuple

from core.lab.bench.rows import Row, median_interval
from core.observe.program.messages import Cycles
from core.observe.program.wire import Config, Listener
from core.session.store import SessionError
from tests.bench.probe import sliced

CONFIG = Config(cycles=("sliced:step",), chooses=True)
"""As with a recipe, the probe finds the stages itself, and keeps looking for other candidates for the cycle."""
WARM_UP_S = 3.5
"""By then the probe has ended its search for stages, and times a cycle of 1 ms in bursts."""
LEAD_IN_SHARE = 0.3
"""A turn follows unmeasured cycles, because the probe's thread has caught up with its work between turns."""
POLL_S = 0.05


class Shape(NamedTuple):
    """The arguments of `sliced.py`."""

    cycle_ms: int
    pause_ms: int
    idle_threads: int

    @property
    def name(self) -> str:
        name = f"probe.overhead.{self.cycle_ms}ms.threads{self.idle_threads}"
        return f"{name}.paced" if self.pause_ms else name


SHAPES = (Shape(10, 0, 1), Shape(10, 0, 100), Shape(10, 10, 100), Shape(1, 0, 1), Shape(1, 0, 100))


class _Workload:
    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self._process = process
        self.cycles = 0

    async def stretch(self, seconds: float) -> float:
        """Run one turn, and return its wall time divided by its working time."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(f"{LEAD_IN_SHARE * seconds} {seconds}\n".encode())
        response = await self._process.stdout.readline()
        if not response:
            raise SessionError("the benchmark's program failed; see its error above")
        wall_ms, working_ms, cycles = response.split()
        self.cycles = int(cycles)
        return float(wall_ms) / float(working_ms)


@asynccontextmanager
async def _running(shape: Shape, environment: dict[str, str] | None) -> AsyncIterator[_Workload]:
    arguments = ["-P", sliced.__file__, *map(str, shape)]  # -P keeps its folder off sys.path.
    process = await asyncio.create_subprocess_exec(sys.executable, *arguments, stdin=PIPE, stdout=PIPE, env=environment)
    try:
        yield _Workload(process)
    finally:
        assert process.stdin is not None
        process.stdin.close()
        await process.wait()


async def _added_percent(
    shape: Shape, environment: dict[str, str], rounds: int, seconds: float
) -> tuple[list[float], int]:
    """Return each round's overhead, and the number of cycles that ran under the probe."""
    added = []
    async with _running(shape, None) as plain, _running(shape, environment) as probed:
        await plain.stretch(0.0)
        await probed.stretch(WARM_UP_S / (1 + LEAD_IN_SHARE))
        for index in range(rounds):
            order = (plain, probed) if index % 2 else (probed, plain)
            stretches = {each: await each.stretch(seconds) for each in order}
            added.append(100 * (stretches[probed] / stretches[plain] - 1))
    return added, probed.cycles


async def _measure(shape: Shape, listener: Listener, rounds: int, seconds: float) -> list[float]:
    """Return each round's overhead in per cent. Raises SessionError unless the probe reported all cycles and stages."""
    turns = asyncio.create_task(_added_percent(shape, listener.environment(os.environ), rounds, seconds))
    reported = 0
    has_all_stages = True
    has_ended = False
    while not has_ended or listener.programs:
        await asyncio.sleep(POLL_S)
        has_ended = turns.done()
        for _, message in listener.poll():
            if isinstance(message, Cycles):
                reported = message.total - message.dropped
                has_all_stages &= all(len(cycle.intervals) == sliced.STAGES for cycle in message.cycles)
    added, cycles = turns.result()
    if reported != cycles or not has_all_stages:
        raise SessionError("the probe did not time all of the benchmark's program")
    return added


async def overhead_rows(rounds: int, seconds: float, otel: bool) -> list[Row]:
    """Return the median overhead of each shape, and the two ends of its 95 % interval."""
    rows = []
    for shape in SHAPES:
        with (
            tempfile.TemporaryDirectory(prefix="tradetui-bench-", dir="/tmp") as folder,  # short enough for a socket
            closing(Listener(Path(folder), CONFIG)) as listener,
        ):
            added = await _measure(shape, listener, rounds, seconds)
        low, high = median_interval(added)
        rows.append(Row(shape.name, "%", statistics.median(added)))
        rows += [Row(f"{shape.name}.low", "%", low), Row(f"{shape.name}.high", "%", high)]
    return rows
