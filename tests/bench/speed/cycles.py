"""Measures a cycle's time by stage, and the CPU time of all processes, by size of market, swarm and pattern library.

To compare with another installation, a second swarm is started and the two trade in turns.
"""

from __future__ import annotations

import contextlib
import itertools
import subprocess
import sys
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from statistics import fmean, median
from typing import Any, Final

import numpy as np

from core.lab.bench.harness import Rows, Run, alternate, scratch
from core.lab.bench.installation import Installation, python_of
from core.lab.bench.rows import ROUNDS_MIN, Row, row_of_pairs
from core.lab.bench.speed.stepped import (
    WARM_UP_CYCLES,
    Settings,
    SteppedSwarm,
    period_ms,
    sized,
    stepped_swarm,
)
from core.lab.bench.swarm import cpu_by_process
from core.model.cores import usable_cores
from core.model.loop import SWARM_SPANS
from core.model.records import CycleRecord
from core.model.spans import INDEX, PARENT, ROOT
from core.session.settings import ConfigError, load_settings

BLOCK_CYCLES_MIN: Final = 4
STAGES: Final = tuple(name for name, parent in PARENT.items() if parent == ROOT)
_BUSY: Final = "import os\nparent = os.getppid()\nwhile os.getppid() == parent: sum(range(100_000))"
"""A busy loop that exits when its parent process does, even if the parent is killed."""


async def measure_block(swarm: SteppedSwarm, cycles: int) -> dict[str, float]:
    """Trade a block of `cycles` cycles, and return its means per cycle."""
    before_s = cpu_by_process(swarm.session)
    records = await swarm.block(cycles)
    after_s = cpu_by_process(swarm.session)
    used_ms = {name: (now_s - before_s.get(name, 0.0)) * 1e3 / cycles for name, now_s in after_s.items()}
    found = _by_role(used_ms, records[-1].leader) | {"wall_ms": fmean(each.wall_ms for each in records)}
    found["period_ms"] = period_ms(records)
    # Record the work done too: times are comparable only if both sides did the same work.
    work = {
        "orders": fmean(each.orders_sent for each in records),
        "denied": fmean(each.decisions_denied for each in records),
    }
    return found | _stages(records) | work


def _by_role(used_ms: dict[str, float], leader: int) -> dict[str, float]:
    """Return the total CPU time and its parts by role. The remainder of the total is the recorder's."""
    nodes_ms = sum(ms for name, ms in used_ms.items() if name.startswith("node-"))
    leader_ms = used_ms.get(f"node-{leader}", 0.0)
    return {
        "processor_ms": sum(used_ms.values()),
        "processor_leader_ms": leader_ms,
        "processor_followers_ms": nodes_ms - leader_ms,
        **{f"processor_{name}_ms": used_ms.get(name, 0.0) for name in ("gateway", "venue")},
    }


def _stages(records: Sequence[CycleRecord]) -> dict[str, float]:
    """Return each stage's mean time on the critical path, in ms per cycle."""
    exclusive = np.mean([record.exclusive_ms for record in records], axis=0)
    return {f"{stage}_ms": float(sum(exclusive[INDEX[each]] for each in SWARM_SPANS.family(stage))) for stage in STAGES}


@contextlib.contextmanager
def busy(processes: int) -> Iterator[None]:
    """Run `processes` CPU-bound processes during the `with` block, to simulate a shared machine."""
    started = [subprocess.Popen([sys.executable, "-c", _BUSY]) for _ in range(processes)]
    try:
        yield
    finally:
        for process in started:
            process.terminate()
            process.wait()


async def compare_swarms(
    sides: Sequence[tuple[Installation, Settings]], rounds: int, seconds: float, load: int = 0
) -> list[Row]:
    """Let one or two swarms trade in turns, in blocks of about `seconds`, and return a row for each figure.

    The second swarm is the baseline. `load` is the number of CPU-bound background processes. Raises SessionError.
    """
    async with contextlib.AsyncExitStack() as stack:
        swarms = [await stack.enter_async_context(stepped_swarm(*side)) for side in sides]
        stack.enter_context(busy(load))
        block = WARM_UP_CYCLES
        for _ in range(2):  # the second estimate comes from a whole block, which also warms the swarms up
            slowest_ms = max([period_ms(await swarm.block(block)) for swarm in swarms])
            block = max(BLOCK_CYCLES_MIN, round(seconds * 1e3 / slowest_ms))
        turns = {at: partial(measure_block, swarm, block) for at, swarm in enumerate(swarms)}
        found = list((await alternate(turns, rounds, warm_up=False)).values())
        changes = [[float(len(swarm.leaders) - 1)] for swarm in swarms]
    against = sides[-1][0].name
    rows = [row_of_blocks(key, against, *([each[key] for each in side] for side in found)) for key in found[0][0]]
    return [*rows, replace(row_of_blocks("leader_changes", against, *changes), unit="in all")]


def row_of_blocks(name: str, against: str, ours: Sequence[float], theirs: Sequence[float] = ()) -> Row:
    """Return the row that compares one figure across blocks. Only times that are never zero get a ratio."""
    is_time = name.endswith("_ms")
    unit = "ms a cycle" if is_time else "a cycle"
    if not theirs or (is_time and min(*ours, *theirs) > 0.0):
        return row_of_pairs(name, unit, ours, against, theirs)
    return Row(name, unit, median(ours), against, median(theirs))


async def bench_cycles(
    run: Run,
    instruments: Sequence[int],
    nodes: Sequence[int],
    patterns: Sequence[int],
    against: str | None,
    rounds: int,
    seconds: float,
    load: int,
    toggles: str,
) -> Rows:
    settings: dict[str, Any] = {"toggles": toggles}
    run.title, run.settings = f"{usable_cores()} cores", {**settings, "load": load}
    sides = [Installation()]
    if against is not None:
        sides.append(Installation("other installation", python_of(against)))
    if len(sides) > 1 and rounds < ROUNDS_MIN:
        raise ConfigError(f"--rounds {rounds}: must be at least {ROUNDS_MIN} to compute a 95 % interval")
    load_settings(**settings)  # Rejects invalid toggles before the kernels are compiled.
    for installation in sides:
        installation.compile_kernels()
    for market, members, library in itertools.product(instruments, nodes, patterns):
        name = f"cycle.instruments{market}.nodes{members}.patterns{library}" + (f".load{load}" if load else "")
        run.say(f"measuring {name}")
        with scratch() as folder:
            values = sized({**settings, "nodes": members}, folder, market, library)
            rows = await compare_swarms([(each, values) for each in sides], rounds, seconds, load)
        yield [replace(row, name=f"{name}.{row.name}") for row in rows]
