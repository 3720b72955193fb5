"""Measures a cycle's time by stage, and the CPU time of all processes, by size of market, swarm and pattern library.

To compare with another installation or QUIC library, a second swarm is started and the two trade in turns.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from statistics import fmean, median
from typing import Any, Final

import numpy as np
from rich.console import Console
from rich.progress import Progress

from core.analysis.what_if import family
from core.bench.resampled import write_library, write_market
from core.bench.rows import Row, row_of_pairs, table_of, write_rows
from core.bench.swarm import START_TIMEOUT_S
from core.client.client import SwarmClient
from core.model.records import CycleRecord
from core.model.spans import INDEX, PARENT, ROOT
from core.runtime.consoles import remarks
from core.runtime.module_command import module_command
from core.runtime.process_care import processor_s
from core.runtime.session import Session, SessionError
from core.runtime.settings import load_settings
from core.strategy.patterns import PATTERNS

WARM_UP_CYCLES: Final = 5
BLOCK_CYCLES_MIN: Final = 4
SILENCE_MAX_S: Final = 120.0
POLL_S: Final = 0.05
SETTLE_S: Final = 0.1
SEED: Final = 1
STAGES: Final = tuple(name for name, parent in PARENT.items() if parent == ROOT)
_BUSY: Final = "import os\nparent = os.getppid()\nwhile os.getppid() == parent: sum(range(100_000))"
"""A busy loop that exits when its parent process does, even if the parent is killed."""

Step = Callable[[], object]
"""Progress callback, called after each round."""


@dataclass(frozen=True, slots=True)
class Case:
    """One size to measure. The bundled market has 20 instruments and 1,000 patterns; other sizes are resampled."""

    instruments: int
    nodes: int
    patterns: int

    @property
    def name(self) -> str:
        return f"cycle.instruments{self.instruments}.nodes{self.nodes}.patterns{self.patterns}"


@dataclass(frozen=True, slots=True)
class Against:
    """The configuration to compare with.

    `python` is the interpreter of another installation, or None for this one. `settings` override those of the case.
    """

    name: str
    python: str | None = None
    settings: dict[str, Any] = field(default_factory=dict)


@dataclass(slots=True)
class Side:
    """One installation's swarm, which trades only on request. Each value in `figures` is the mean over one block."""

    session: Session
    client: SwarmClient
    cycles: int = WARM_UP_CYCLES
    """Total number of cycles requested so far."""
    figures: dict[str, list[float]] = field(default_factory=dict)

    def pids(self) -> dict[str, int]:
        """Return the id of each process, keyed by process name. Raises SessionError if the swarm has ended."""
        state = self.session.running()
        if state is None:
            raise SessionError(f"session {self.session.directory} is no longer running")
        return {process.name: process.pid for process in state.processes if process.pid}

    def used_s(self) -> dict[str, float]:
        """Return the CPU seconds that each process has used so far, keyed by process name."""
        return {name: processor_s(pid) for name, pid in self.pids().items()}

    async def trade(self, cycles: int) -> float:
        """Trade `cycles` more cycles and return the elapsed seconds. Raises SessionError if the swarm stalls."""
        self.cycles += cycles
        began_s, moved_s, total = time.monotonic(), time.monotonic(), 0
        await self.client.trade_on(self.cycles)
        while total < self.cycles:
            if (now := self.client.snapshot().cycles_total) > total:
                total, moved_s = now, time.monotonic()
            elif time.monotonic() - moved_s > SILENCE_MAX_S:
                last = [event.text for event in self.client.snapshot().events[-3:]]
                raise SessionError(
                    "; ".join([f"the benchmark stopped: the swarm reported no cycle within {SILENCE_MAX_S:g} s", *last])
                )
            await asyncio.sleep(POLL_S)
        return time.monotonic() - began_s

    async def block(self, cycles: int) -> list[CycleRecord]:
        """Trade `cycles` more cycles, wait for their orders, and return their records.

        Raises SessionError if the last record does not arrive.
        """
        before = self.cycles
        await self.trade(cycles)
        # A follower may report that all cycles are committed before the leader sends their records.
        deadline_s = time.monotonic() + SILENCE_MAX_S
        while not self.client.cycles or self.client.cycles[-1].cycle < self.cycles:
            if time.monotonic() > deadline_s:
                raise SessionError(f"the benchmark stopped: the leader did not report cycle {self.cycles}")
            await asyncio.sleep(POLL_S)
        # The leader does not wait for the venue. A backlog would go uncounted, and slow the other swarm's block.
        venue_s = None
        while venue_s != (venue_s := self.used_s().get("venue")):
            await asyncio.sleep(SETTLE_S)
        return [record for record in self.client.cycles if record.cycle > before]

    async def measure(self, cycles: int) -> None:
        """Trade a block of `cycles` cycles and append its means to `figures`."""
        before_s = self.used_s()
        records = await self.block(cycles)
        used_ms = {name: (now_s - before_s.get(name, 0.0)) * 1e3 / cycles for name, now_s in self.used_s().items()}
        found = _by_role(used_ms, records[-1].leader) | {"wall_ms": fmean(each.wall_ms for each in records)}
        found["period_ms"] = _period_ms(records)
        # Record the work done too: times are comparable only if both sides did the same work.
        work = {
            "orders": fmean(each.orders_sent for each in records),
            "denied": fmean(each.decisions_denied for each in records),
        }
        for name, value in (found | _stages(records) | work).items():
            self.figures.setdefault(name, []).append(value)

    def term(self) -> int:
        """Return the highest term among the nodes, which increases with each change of leader."""
        return max((node.replica.term for node in self.client.snapshot().nodes if node.replica), default=0)


def _period_ms(records: Sequence[CycleRecord]) -> float:
    """Return the mean time per cycle, including the time between cycles."""
    first, last = records[0], records[-1]
    return ((last.started_ns - first.started_ns) / 1e6 + last.wall_ms) / (last.cycle - first.cycle + 1)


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
    return {f"{stage}_ms": float(sum(exclusive[INDEX[each]] for each in family(stage))) for stage in STAGES}


@contextlib.asynccontextmanager
async def started_side(
    python: str | None, directory: Path, settings: dict[str, Any], environment: dict[str, str] | None = None
) -> AsyncIterator[Side]:
    """Run a swarm of this installation, or of the one that `python` belongs to, and wait for its first cycles."""
    arguments = (str(directory), json.dumps(settings))
    module = Path(__file__).with_name("swarm_process.py")
    command = module_command("core.bench.swarm_process", *arguments)
    if python is not None:
        command = [python, "-P", str(module), *arguments]
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, env=environment)
    assert process.stdin is not None
    assert process.stdout is not None
    try:
        if (await process.stdout.readline()).strip() != b"started":
            raise SessionError(f"{command[0]} did not start a swarm")
        session = Session(directory)
        client = SwarmClient(session, owns_swarm=False)
        try:
            await client.connect()
            async with asyncio.timeout(START_TIMEOUT_S):
                while client.snapshot().cycles_total < WARM_UP_CYCLES:
                    await asyncio.sleep(POLL_S)
            yield Side(session, client)
        finally:
            await client.close()
    except TimeoutError:
        raise SessionError(
            f"the swarm did not complete {WARM_UP_CYCLES} warm-up cycles within {START_TIMEOUT_S:g} s"
        ) from None
    finally:
        process.stdin.close()
        await process.wait()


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


async def settings_of_case(case: Case, folder: Path, settings: dict[str, Any]) -> dict[str, Any]:
    """Return the settings for `started_side`. Writes a resampled market and pattern library to `folder` if needed."""
    values = settings | {"nodes": case.nodes, "cycles": WARM_UP_CYCLES}
    if case.instruments != 20:
        values["data"] = str(folder / "resampled.parquet")
        await asyncio.to_thread(write_market, Path(values["data"]), case.instruments, SEED)
    if case.patterns != PATTERNS:
        values["patterns"] = str(folder / "resampled.npz")
        length = load_settings(**settings).window_steps
        await asyncio.to_thread(write_library, Path(values["patterns"]), case.patterns, length, SEED)
    return values


async def measure_case(
    case: Case, against: Against | None, rounds: int, seconds: float, load: int, settings: dict[str, Any], step: Step
) -> list[Row]:
    """Measure one case, in turns with `against` if given. Raises SessionError if a swarm does not trade."""
    with tempfile.TemporaryDirectory(prefix="tradetui-bench-") as folder:
        values = await settings_of_case(case, Path(folder), settings)
        async with contextlib.AsyncExitStack() as stack:
            sides = [await stack.enter_async_context(started_side(None, Path(folder) / "ours", values))]
            if against is not None:
                theirs = started_side(against.python, Path(folder) / "theirs", values | against.settings)
                sides.append(await stack.enter_async_context(theirs))
            stack.enter_context(busy(load))
            terms = [side.term() for side in sides]
            block = WARM_UP_CYCLES
            for _ in range(2):  # the second estimate comes from a whole block, which also warms the swarms up
                slowest_ms = max([_period_ms(await side.block(block)) for side in sides])
                block = max(BLOCK_CYCLES_MIN, round(seconds * 1e3 / slowest_ms))
            for turn in range(rounds):
                for side in sides[:: 1 if turn % 2 else -1]:
                    await side.measure(block)
                step()
            changes = [float(side.term() - term) for side, term in zip(sides, terms, strict=True)]
    return _rows(case.name + (f".load{load}" if load else ""), sides, against, changes)


def _rows(name: str, sides: Sequence[Side], against: Against | None, changes: Sequence[float]) -> list[Row]:
    theirs = sides[-1].figures
    rows = [row_of_blocks(f"{name}.{each}", ours, against, theirs[each]) for each, ours in sides[0].figures.items()]
    if against is None:
        return [*rows, Row(f"{name}.leader_changes", "in all", changes[0])]
    return [*rows, Row(f"{name}.leader_changes", "in all", changes[0], against.name, changes[1])]


def row_of_blocks(name: str, ours: Sequence[float], against: Against | None, theirs: Sequence[float]) -> Row:
    """Return the row for one figure. It has no ratio if it is a count, or a stage that did not run in some block."""
    is_time = name.endswith("_ms")
    unit = "ms a cycle" if is_time else "a cycle"
    if against is None:
        return Row(name, unit, median(ours))
    if is_time and min(*ours, *theirs) > 0.0:
        return row_of_pairs(name, unit, ours, against.name, theirs)
    return Row(name, unit, median(ours), against.name, median(theirs))


async def bench_cycles(
    cases: Sequence[Case],
    against: Against | None,
    rounds: int,
    seconds: float,
    load: int,
    settings: dict[str, Any],
    json_file: Path | None,
    console: Console,
) -> None:
    """Measure each case in `rounds` blocks of about `seconds` per swarm; print the rows and write `json_file`.

    `load` is the number of CPU-bound background processes, and `settings` apply to every case. Raises SessionError if a
    swarm does not trade.
    """
    rows: list[Row] = []
    with Progress(console=remarks(console), transient=True) as progress:
        for case in cases:
            step = partial(progress.advance, progress.add_task(case.name, total=rounds))
            rows += await measure_case(case, against, rounds, seconds, load, settings, step)
    console.print(table_of(f"{os.cpu_count()} cores", rows))
    if json_file is not None:
        write_rows(json_file, settings | {"load": load}, rows)
