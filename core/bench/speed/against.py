"""`tradetui bench against`: the cycles and the start-up time of this installation and another one, in turns.

Each installation runs one swarm with all toggles on, and the two trade the same market steps in alternating blocks. The
swarm that waits is not suspended, because it would elect a new leader afterwards: it keeps sending heartbeats. A
swarm's CPU time counts only during its own blocks.
"""

from __future__ import annotations

import asyncio
import os
import platform
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from core.bench.cycles import Against, Case, measure_case
from core.bench.kernel_start import first_cycle_s
from core.bench.rows import ROUNDS_MIN, Row, row_of_pairs
from core.bench.speed.installation import Installation
from core.runtime.session import SessionError
from core.strategy.patterns import PATTERNS
from kernels import cache

SWARMS: Final[dict[str, tuple[str, int, dict[str, str]]]] = {
    "20": ("instruments20", 20, {}),
    "500": ("instruments500", 500, {}),
    "pruned": ("pruned500", 500, {"toggles": "optimised,d=topk"}),
    "links": ("link4ms", 20, {"link": "delay=4ms"}),
}
"""Row name, instruments and special settings of each case that measures cycles."""


def check_same_python(other: Installation) -> None:
    """Raise SessionError unless `other` uses the same Python version, because a different one would skew the
    results."""
    printed = subprocess.run([other.python or sys.executable, "-V"], capture_output=True, encoding="utf-8", check=False)
    theirs = printed.stdout.strip().removeprefix("Python ")
    if theirs != platform.python_version():
        raise SessionError(
            f"the other installation uses Python {theirs} and this one uses {platform.python_version()}; install both "
            "with the same Python, so that only tradetui differs"
        )


def cycle_rows(case: str, other: Installation, rounds: int, seconds: float) -> list[Row]:
    """Return cycles per second, CPU time, orders and leader changes for a case of `SWARMS`. Raises SessionError."""
    name, instruments, special = SWARMS[case]
    settings = {"toggles": "optimised", "durability": "strict", **special}
    against = Against(other.name, other.python)
    work = measure_case(Case(instruments, 4, PATTERNS), against, rounds, seconds, 0, settings, lambda: None)
    found = {row.name.rpartition(".")[2]: row for row in asyncio.run(work)}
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


def start_rows(case: str, other: Installation) -> list[Row]:
    """Time `tradetui run --cycles 1` with the kernels cached (`warm`) or not (`cold`). Raises SessionError."""
    sides = (Installation(), other)
    times: tuple[list[tuple[float, float]], ...] = ([], [])
    for turn in range(ROUNDS_MIN):
        for side in (turn % 2, 1 - turn % 2):
            times[side].append(_start_s(sides[side], cold=case == "cold"))
    ours, theirs = (list(zip(*each, strict=True)) for each in times)
    return [
        row_of_pairs(f"against.start.{case}.{figure}", "s", ours[at], other.name, theirs[at])
        for at, figure in enumerate(("first_cycle", "command"))
    ]


def _start_s(installation: Installation, *, cold: bool) -> tuple[float, float]:
    """Return the times from the start of the command to the end of its first cycle, and to its own end."""
    with tempfile.TemporaryDirectory(prefix="tradetui-start-") as name:
        session, kernels = Path(name) / "session", Path(name) / "kernels"
        kernels.mkdir(mode=0o700)
        environment = os.environ | ({cache.VARIABLE: str(kernels)} if cold else {})
        flags = ("--cycles", "1", "--toggles", "optimised", "--session", str(session))
        began_ns = time.time_ns()
        installation.run("tui.entry", "run", *flags, environment=environment)
        command_s = (time.time_ns() - began_ns) / 1e9
        return first_cycle_s(session, began_ns), command_s


def against_rows(cases: Sequence[str], other: Installation, rounds: int, seconds: float) -> Iterator[list[Row]]:
    """Measure each case in turn and yield its rows. Raises SessionError."""
    check_same_python(other)
    for installation in (Installation(), other):
        installation.compile_kernels()
    for case in cases:
        yield cycle_rows(case, other, rounds, seconds) if case in SWARMS else start_rows(case, other)
