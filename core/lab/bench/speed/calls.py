"""`tradetui bench calls`: Python calls and CPU time per cycle, for each process of a swarm with all toggles on.

CPU time is measured first; then the calls are counted over the same number of cycles, with cProfile in every thread. A
resumed coroutine or generator counts as a call. Timers (gossip, heartbeats, telemetry) add more calls to a slow cycle
than to a fast one, so the count depends on the machine. The net count depends on it much less: it excludes the calls
that the swarm makes in the same time while it does not trade.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import shutil
import signal
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import fmean
from typing import Final

from rich.table import Table
from rich.text import Text

from core.lab.bench.harness import Rows, Run, scratch
from core.lab.bench.installation import Installation, python_of
from core.lab.bench.rows import Row
from core.lab.bench.speed.stepped import sized, stepped_swarm
from core.lab.bench.swarm import POLL_S, cpu_by_process, process_ids
from core.session.store import Session, SessionError

REPORT_TIMEOUT_S: Final = 30.0
REST_S: Final = 2.0
_PACKAGE_PATH: Final = re.compile(r".*/(?:site[^/]*|python3\.\d+)/(?:_tradetui/)?|.*?/(?=(?:core|net|kernels)/)")

Calls = Counter[tuple[str, str]]
"""Calls, keyed by file and function. The file of a function that is written in C is empty."""


@dataclass(frozen=True, slots=True)
class Cost:
    """The CPU time and function calls of one process over `cycles` cycles."""

    name: str
    cycles: int
    cpu_s: float
    calls: Calls
    resting: Calls
    """Calls during an idle period, in which no cycles ran."""
    rests: float
    """Duration of the cycles, as a multiple of the idle period."""

    @property
    def python_calls(self) -> float:
        """Python function calls per cycle, including the calls that the process also makes while idle."""
        return sum(count for (file, _), count in self.calls.items() if file) / self.cycles

    @property
    def cpu_ms(self) -> float:
        return self.cpu_s * 1e3 / self.cycles

    def per_cycle(self, *, python: bool) -> dict[tuple[str, str], float]:
        """Return the calls per cycle of each Python function (or each C function), minus those of an idle swarm."""
        net = {key: count - self.rests * self.resting[key] for key, count in self.calls.items()}
        return {key: count / self.cycles for key, count in net.items() if bool(key[0]) == python}


async def read_calls(pid: int, folder: Path) -> Calls:
    """Return a process's function call counts. The first request starts the counting.

    Raises SessionError if the process does not respond.
    """
    path = folder / f"{pid}.json"
    path.unlink(missing_ok=True)
    os.kill(pid, signal.SIGURG)
    try:
        async with asyncio.timeout(REPORT_TIMEOUT_S):
            while not path.exists():
                await asyncio.sleep(POLL_S / 10)
    except TimeoutError:
        raise SessionError(f"process {pid} did not report its calls within {REPORT_TIMEOUT_S:g} s") from None
    calls: Calls = Counter()
    for file, function, count in json.loads(path.read_bytes()):
        calls[_PACKAGE_PATH.sub("", file, count=1), function] += count
    return calls


def counting_environment(folder: Path) -> dict[str, str]:
    """Install the call counter in `folder`, and return environment variables that make Python processes load it."""
    shutil.copy(Path(__file__).with_name("call_counter.py"), folder / "sitecustomize.py")
    return os.environ | {"PYTHONPATH": os.pathsep.join(filter(None, [str(folder), os.environ.get("PYTHONPATH")]))}


async def _calls_by_process(session: Session, folder: Path) -> dict[str, Calls]:
    pids = process_ids(session)
    return dict(zip(pids, await asyncio.gather(*(read_calls(pid, folder) for pid in pids.values())), strict=True))


async def count_calls(installation: Installation, instruments: int, cycles: int) -> tuple[list[Cost], float]:
    """Return the cost of each process, and the orders per cycle. Raises SessionError if the swarm fails."""
    with scratch() as folder:
        settings = sized({"toggles": "optimised", "nodes": 4}, folder, instruments)
        async with stepped_swarm(installation, settings, counting_environment(folder)) as swarm:
            await swarm.block(cycles // 2)
            before_s = cpu_by_process(swarm.session)
            await swarm.block(cycles)
            after_s = cpu_by_process(swarm.session)
            first, first_at_s = await _calls_by_process(swarm.session, folder), time.monotonic()
            await asyncio.sleep(REST_S)
            before, before_at_s = await _calls_by_process(swarm.session, folder), time.monotonic()
            records = await swarm.block(cycles)
            after = await _calls_by_process(swarm.session, folder)
            rests = (time.monotonic() - before_at_s) / (before_at_s - first_at_s)
    roles = {f"node-{records[-1].leader}": "leader"}
    costs = [
        Cost(roles.get(n, n), cycles, after_s[n] - before_s[n], after[n] - before[n], before[n] - first[n], rests)
        for n in sorted(after)
    ]
    return sorted(costs, key=lambda cost: cost.name != "leader"), fmean(record.orders_sent for record in records)


async def bench_calls(run: Run, instruments: Sequence[int], cycles: int, top: int, of: str | None) -> Rows:
    """Count each process's function calls per cycle, for a swarm of each size in `instruments`."""
    run.settings = {"cycles": cycles}
    installation = Installation(python=None if of is None else python_of(of))
    installation.compile_kernels()
    for size in instruments:
        costs, orders = await count_calls(installation, size, cycles)
        followers = [cost for cost in costs if cost.name.startswith("node-")]
        run.details += [line for cost in costs if top and cost not in followers[1:] for line in _top_lines(cost, top)]
        run.details.append(_totals(f"Per cycle: {size} instruments, {orders:.1f} orders", costs))
        name, calls = f"calls.instruments{size}", {cost.name: cost.python_calls for cost in costs}
        yield [
            Row(f"{name}.all", "calls per cycle", sum(calls.values())),
            Row(f"{name}.all.net", "calls per cycle", sum(sum(cost.per_cycle(python=True).values()) for cost in costs)),
            *(Row(f"{name}.{process}", "calls per cycle", count) for process, count in calls.items()),
            Row(f"{name}.orders", "orders per cycle", orders),
        ]


def _totals(title: str, costs: list[Cost]) -> Table:
    table = Table("process", title=title, show_edge=False)
    for heading in ("Python calls", "net of timers", "C calls, net", "CPU ms"):
        table.add_column(heading, justify="right")
    lines = {}
    for cost in costs:
        python, native = cost.per_cycle(python=True), cost.per_cycle(python=False)
        lines[cost.name] = (cost.python_calls, sum(python.values()), sum(native.values()), cost.cpu_ms)
    for name, (*counts, cpu_ms) in (*lines.items(), ("all", [sum(each) for each in zip(*lines.values(), strict=True)])):
        table.add_row(name, *(f"{count:,.0f}" for count in counts), f"{cpu_ms:.1f}")
    return table


def _top_lines(cost: Cost, top: int) -> Iterator[Text]:
    python = cost.per_cycle(python=True)
    files: dict[str, float] = {}
    for (file, _), count in python.items():
        files[file] = files.get(file, 0.0) + count
    for title, counts in (
        ("files", files),
        ("Python functions", {f"{file} {function}": count for (file, function), count in python.items()}),
        ("C functions", {function: count for (_, function), count in cost.per_cycle(python=False).items()}),
    ):
        yield Text(f"{cost.name}: {title}, calls per cycle, net of timers", style="bold")
        for name in sorted(counts, key=counts.__getitem__, reverse=True)[:top]:
            yield Text(f"{counts[name]:10,.1f}  {name}")
