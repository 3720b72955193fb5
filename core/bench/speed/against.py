"""`tradetui bench against`: the cycles and the start-up time of this installation and another one, in turns.

Each installation runs one swarm with all toggles on, and the two trade the same market steps in alternating blocks. The
swarm that waits is not suspended, because it would elect a new leader afterwards: it keeps sending heartbeats. A
swarm's CPU time counts only during its own blocks.
"""

from __future__ import annotations

import asyncio
import platform
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from core.bench.harness import Rows, Run, alternate, scratch
from core.bench.rows import ROUNDS_MIN, Figure, Row
from core.bench.speed.cycles import compare_swarms, sized
from core.bench.speed.installation import Installation, python_of
from core.bench.speed.simultaneous import efficiency_rows
from core.bench.speed.start import measure_start
from core.runtime.session import SessionError

ALL_ON: Final = {"toggles": "optimised", "durability": "strict", "nodes": 4}
SWARMS: Final[dict[str, tuple[str, int, dict[str, str]]]] = {
    "20": ("instruments20", 20, {}),
    "500": ("instruments500", 500, {}),
    "pruned": ("pruned500", 500, {"toggles": "optimised,d=topk"}),
    "links": ("link4ms", 20, {"link": "delay=4ms"}),
}
"""Row name, instruments and special settings of each case that measures cycles."""


def check_same_python(other: Installation) -> None:
    """Raise SessionError unless `other` uses the same Python version, since a difference would skew the results."""
    printed = subprocess.run([other.python or sys.executable, "-V"], capture_output=True, encoding="utf-8", check=False)
    theirs = printed.stdout.strip().removeprefix("Python ")
    if theirs != platform.python_version():
        raise SessionError(
            f"the other installation uses Python {theirs} and this one uses {platform.python_version()}; install both "
            "with the same Python, so that only tradetui differs"
        )


async def cycle_rows(case: str, other: Installation, rounds: int, seconds: float) -> list[Row]:
    """Compare this installation with `other` on the swarm `SWARMS[case]`. Raises SessionError.

    The rows are cycles per second, CPU time, orders and, if there were any, leader changes.
    """
    name, instruments, special = SWARMS[case]
    with scratch() as folder:
        settings = sized({**ALL_ON, **special}, folder, instruments)
        sides = [(Installation(), settings), (other, settings)]
        found = {row.name: row for row in await compare_swarms(sides, rounds, seconds)}
    period = found["period_ms"]
    assert period.theirs is not None
    rows = {
        "cycles_per_s": replace(period, unit="cycles per second", ours=1e3 / period.ours, theirs=1e3 / period.theirs),
        "cpu_ms": replace(found["processor_ms"], unit="ms per cycle"),
        "orders": replace(found["orders"], unit="orders per cycle"),
        "leader_changes": replace(found["leader_changes"], unit="count"),
    }
    if not (rows["leader_changes"].ours or rows["leader_changes"].theirs):
        del rows["leader_changes"]
    return [replace(row, name=f"against.{name}.{figure}") for figure, row in rows.items()]


async def start_rows(case: str, other: Installation) -> list[Row]:
    """Time `tradetui run --cycles 1` with the kernels cached (`warm`) or not (`cold`). Raises SessionError."""
    sides = {
        each: partial(asyncio.to_thread, measure_start, each, "--toggles=optimised", cold=case == "cold")
        for each in (Installation(), other)
    }
    ours, theirs = (await alternate(sides, ROUNDS_MIN, warm_up=False)).values()
    return [Figure(key, "s").row(f"against.start.{case}.{key}", ours, other.name, theirs) for key in ours[0]]


async def bench_against(
    run: Run, installation: str, name: str, cases: Sequence[str], rounds: int, seconds: float, pairs: int
) -> Rows:
    other = Installation(name, python_of(installation))
    run.title = f"This installation against {name} (ratio above 1: this one is faster)"
    run.settings = {"rounds": rounds, "seconds": seconds, "pairs": pairs}
    check_same_python(other)
    for each in (Installation(), other):
        each.compile_kernels()
    for case in dict.fromkeys(cases):
        run.say(f"measuring case {case}")
        if case == "cpu":
            rows = await efficiency_rows(run, other, ALL_ON, pairs)
            yield [replace(row, name=f"against.simultaneous.{row.name}") for row in rows]
            continue
        yield await (cycle_rows(case, other, rounds, seconds) if case in SWARMS else start_rows(case, other))
