"""Samples a process's native code with `perf`, as an independent check of the span timers.

CPython 3.11 does not expose Python functions to perf (3.12 has `-X perf`), so samples are grouped by the file from
which the code was mapped. Machine code without a file was compiled by numba.
"""

from __future__ import annotations

import asyncio
import math
import re
import shutil
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path, PurePath
from typing import Final

from core.lab.bench.rows import Row
from core.model.loop import SWARM_SPANS
from core.model.records import CycleRecord
from core.model.spans import INDEX

HZ: Final = 997
"""Sampling rate: a prime, so that it does not synchronise with periodic timers."""
NUMBA: Final = "numba"
NUMBA_SPANS: Final = (*SWARM_SPANS.family("pattern_matching_dtw"), "risk_var_calculation", "strategy_indicators")
"""Spans that consist almost entirely of calls to compiled kernels."""
_GROUPS: Final = (
    (NUMBA, re.compile(r"^perf-\d+\.map$|^\[JIT\]|^//anon")),
    ("kernel", re.compile(r"^\[(guest\.)?kernel")),
    ("crypto", re.compile(r"^_sodium|^libsodium|^_rust\.|^_crypto\.|^libcrypto|^libssl")),
    ("interpreter", re.compile(r"^(lib)?python3")),
    ("numpy", re.compile(r"^_multiarray|^_umath|openblas")),
)
OTHER: Final = "other"
GROUPS: Final = (*(name for name, _ in _GROUPS), OTHER)
_SAMPLE: Final = re.compile(r"^\s*(?P<time>[\d.]+):\s+(?P<ns>\d+)\s+[0-9a-f]+\s+\((?P<file>.*)\)\s*$", re.MULTILINE)


class PerfError(RuntimeError):
    """perf is unavailable or failed."""


@dataclass(frozen=True, slots=True)
class NativeSamples:
    """The result of sampling with perf for `seconds`. `ms` has the CPU time of each kind of code in `GROUPS`."""

    seconds: float
    ms: dict[str, float]


@dataclass(frozen=True, slots=True)
class ScheduledTime:
    """Total time that a process's main thread has run, and has waited for a CPU while runnable."""

    ran_ns: int
    waited_ns: int


async def sample_native(pid: int, seconds: float) -> NativeSamples:
    """Sample all threads of `pid` for `seconds`. Raises PerfError."""
    if shutil.which("perf") is None:
        raise PerfError("the profiler perf is not on PATH; install it to sample native code")
    with tempfile.TemporaryDirectory(prefix="tradetui-perf-") as folder:
        data = str(Path(folder) / "perf.data")
        chosen = ("-e", "cpu-clock", "-F", str(HZ), "-p", str(pid), "-o", data)
        await _perf("record", "--no-buildid-cache", *chosen, "--", "sleep", f"{seconds:g}")
        return parse_samples(await _perf("script", "-i", data, "-F", "time,period,ip,dso"))


async def _perf(*arguments: str) -> str:
    process = await asyncio.create_subprocess_exec(
        "perf", *arguments, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE
    )
    out, errors = await process.communicate()
    if process.returncode:
        said = " ".join(errors.decode(errors="replace").split())
        raise PerfError(f"perf {arguments[0]} ended with code {process.returncode}: {said[:300]}")
    return out.decode(errors="replace")


def parse_samples(text: str) -> NativeSamples:
    """Parse the output of `perf script -F time,period,ip,dso`. Raises PerfError for fewer than two samples."""
    ms = dict.fromkeys(GROUPS, 0.0)
    times = []
    for found in _SAMPLE.finditer(text):
        times.append(float(found["time"]))
        ms[group_of(found["file"])] += int(found["ns"]) / 1e6
    if len(times) < 2:
        raise PerfError(
            f"perf took {len(times)} samples: the process did not run, or perf lacks permission to sample it"
        )
    return NativeSamples(max(times) - min(times), ms)


def group_of(file: str) -> str:
    """Return the kind of code, one of `GROUPS`, in the executable or library `file` that perf sampled."""
    name = file if file.startswith("//") else PurePath(file).name
    return next((group for group, pattern in _GROUPS if pattern.search(name)), OTHER)


def scheduled_time(pid: int) -> ScheduledTime:
    """Read the scheduler statistics of `pid`. Raises PerfError if it has exited or the kernel keeps none."""
    try:
        ran, waited, _ = Path(f"/proc/{pid}/schedstat").read_text(encoding="utf-8").split()
    except (OSError, ValueError) as error:
        raise PerfError(f"cannot read /proc/{pid}/schedstat (Linux only): {error}") from None
    return ScheduledTime(int(ran), int(waited))


def waits_of(before: ScheduledTime, after: ScheduledTime) -> float:
    """Return (run time + time waiting for a CPU) ÷ run time between two readings; 1 if the thread never waited."""
    return 1.0 + (after.waited_ns - before.waited_ns) / max(1, after.ran_ns - before.ran_ns)


def native_rows(samples: NativeSamples, cycles: Sequence[CycleRecord], waits: float) -> list[Row]:
    """Return a row of CPU ms per cycle for each kind of code. The numba row compares perf with the span timers.

    `cycles` are the two or more cycles that ran during sampling. Spans measure wall time, so their exclusive times are
    divided by `waits` (see `waits_of`).
    """
    period_s = (cycles[-1].started_ns - cycles[0].started_ns) / 1e9 / (len(cycles) - 1)
    a_cycle = {group: ms / samples.seconds * period_s for group, ms in samples.ms.items()}
    wall = math.fsum(float(record.exclusive_ms[INDEX[span]]) for record in cycles for span in NUMBA_SPANS) / len(cycles)
    unit = "ms of processor a cycle"
    rows = [Row(f"timers.native.{NUMBA}", unit, wall / waits, "perf", a_cycle.pop(NUMBA))]
    return rows + [Row(f"timers.native.{group}", f"{unit}, by perf", ms) for group, ms in a_cycle.items()]


def explained_native(numba: Row, waits: float) -> list[str]:
    """Explain why span timers and perf give different times for numba code, and why other code has no matching span."""
    assert numba.theirs is not None
    return [
        f"numba: {numba.ours:.2f} ms by the spans of its kernels, {numba.theirs:.2f} by perf. Only the spans include"
        " Python and numpy calls around the kernels; only perf includes kernels outside those spans. The spans' wall"
        f" time is {numba.ours * waits:.2f} ms: the leader's loop took {waits:.2f} times its CPU time, because it"
        " waited for a processor",
        "crypto, kernel: these have no span of their own. Signatures and QUIC's ciphers run within the quic spans and"
        " between cycles; waiting for the disk is part of voting and uses no CPU, so perf does not see it",
    ]
