"""`python -m tests.bench against`: this installation compared with another one, case by case.

In the cases of `SWARMS`, each installation runs one swarm, and the two trade the same market steps in alternating
blocks. The swarm that waits is not suspended, because it would elect a new leader afterwards: it keeps sending
heartbeats. A swarm's CPU time counts only during its own blocks. All other cases start fresh processes for each pair.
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

from core.lab.bench.harness import Rows, Run, alternate, scratch
from core.lab.bench.installation import Installation, python_of
from core.lab.bench.latency.measure import OpenVenue, measure_block, rows_of, swarm_client
from core.lab.bench.rows import Row, row_of_any_pairs
from core.lab.bench.speed.alone import Speed, measure_alone, speed_rows
from core.lab.bench.speed.delays import FAR_MS, MEASURED_CYCLES, NEAR_MS, LinkSpeeds, delay_rows, over_links
from core.lab.bench.speed.live_delays import TOGGLES, LivePlan, live_rows
from core.lab.bench.speed.stepped import Settings, sized
from core.session.store import SessionError
from tests.bench.speed.cycles import compare_swarms
from tests.bench.speed.simultaneous import efficiency_rows
from tests.bench.speed.start import measure_backtest, measure_monitor_start, measure_start

ALL_ON: Final = {"toggles": "optimised", "durability": "strict", "nodes": 4}
SWARMS: Final[dict[str, tuple[str, int, dict[str, str]]]] = {
    "20": ("instruments20", 20, {}),
    "500": ("instruments500", 500, {}),
    "pruned": ("pruned500", 500, {"toggles": "optimised,d=topk"}),
    "links": ("link4ms", 20, {"link": "delay=4ms"}),
}
"""Row name, instruments and special settings of each case with alternating blocks."""
BYZANTINE: Final = ALL_ON | {"toggles": TOGGLES["bft"]}
ALONE: Final[dict[str, tuple[str, Settings, range]]] = {
    "alone": ("alone", ALL_ON, range(50, 350)),
    "bft": ("bft.nodes4", BYZANTINE, range(40, 200)),
    "bft10": ("bft.nodes10", BYZANTINE | {"nodes": 10}, range(40, 100)),
}
"""Row name, settings and measured cycles of each case in which one swarm runs at a time, without injected delay."""
LIVE: Final = {"live": "auto", "bft-live": "bft"}
"""Consensus mode of each case that counts message delays on a live market."""
LATENCY_BARS: Final = 10


async def measure_in_turns(
    run: Run, sides: Sequence[tuple[Installation, Settings]], cycles: range, rounds: int
) -> list[list[Speed]]:
    """Start a swarm of each side in each round, and return each side's speeds in `cycles`. Raises SessionError."""

    async def measure(installation: Installation, settings: Settings) -> Speed:
        (speed,) = await measure_alone(installation, settings, [cycles])
        run.say(f"{installation.name}: {speed.period_ms:.1f} ms per cycle, {speed.fill_ms:.1f} ms to the fill")
        return speed

    turns = {index: partial(measure, *side) for index, side in enumerate(sides)}
    return list((await alternate(turns, rounds, warm_up=False)).values())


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


async def alone_rows(run: Run, case: str, other: Installation, pairs: int) -> list[Row]:
    """Compare this installation with `other` on the swarm `ALONE[case]`. Raises SessionError."""
    name, settings, cycles = ALONE[case]
    ours, theirs = await measure_in_turns(run, [(Installation(), settings), (other, settings)], cycles, pairs)
    return speed_rows(f"against.{name}", ours, other.name, theirs)


async def installation_rows(run: Run, prefix: str, other: Installation, settings: Settings, pairs: int) -> list[Row]:
    """Compare this installation with `other` on `pairs` pairs of swarms for each link delay. Raises SessionError."""
    sides = [(each, over_links(settings, ms)) for ms in (NEAR_MS, FAR_MS) for each in (Installation(), other)]
    our_near, their_near, our_far, their_far = await measure_in_turns(run, sides, MEASURED_CYCLES, pairs)
    return [
        *delay_rows(prefix, LinkSpeeds(our_near, our_far), other.name, LinkSpeeds(their_near, their_far)),
        *speed_rows(f"{prefix}.link{NEAR_MS}ms", our_near, other.name, their_near),
        *speed_rows(f"{prefix}.link{FAR_MS}ms", our_far, other.name, their_far),
    ]


async def latency_rows(other: Installation, open_venue: OpenVenue, pairs: int) -> list[Row]:
    """Compare the times from a bar's close to the first order, like `tradetui bench latency`. Raises SessionError."""
    clients = [swarm_client(Installation()), swarm_client(other)]
    turns = {index: partial(measure_block, client, LATENCY_BARS, open_venue) for index, client in enumerate(clients)}
    await alternate(turns, pairs, warm_up=False)
    return [replace(row, name=f"against.{row.name}") for row in rows_of(clients)]


async def _time_start(case: str, installation: Installation) -> dict[str, float]:
    if case == "monitor":
        return await measure_monitor_start(installation)
    if case == "backtest":
        return await asyncio.to_thread(measure_backtest, installation)
    return await asyncio.to_thread(measure_start, installation, "--toggles=optimised", cold=case == "cold")


async def start_rows(case: str, other: Installation, pairs: int) -> list[Row]:
    """Compare the times of a command, in the case `warm`, `cold`, `monitor` or `backtest`. Raises SessionError."""
    sides = {each: partial(_time_start, case, each) for each in (Installation(), other)}
    # A command's first run may have to write bytecode and caches.
    ours, theirs = (await alternate(sides, pairs, warm_up=case != "cold")).values()
    return [
        row_of_any_pairs(
            name=f"against.start.{case}.{key}",
            unit="s",
            ours=[times_s[key] for times_s in ours],
            against=other.name,
            theirs=[times_s[key] for times_s in theirs],
        )
        for key in ours[0]
    ]


async def bench_against(
    run: Run,
    installation: str,
    name: str,
    cases: Sequence[str],
    rounds: int,
    seconds: float,
    pairs: int,
    open_venue: OpenVenue,
) -> Rows:
    other = Installation(name, python_of(installation))
    run.title = f"This installation against {name} (ratio above 1: this one is faster)"
    run.settings = {"rounds": rounds, "seconds": seconds, "pairs": pairs}
    check_same_python(other)
    for each in (Installation(), other):
        each.compile_kernels()
    for case in dict.fromkeys(cases):
        run.say(f"measuring case {case}")
        if case in SWARMS:
            yield await cycle_rows(case, other, rounds, seconds)
        elif case in ALONE:
            yield await alone_rows(run, case, other, pairs)
        elif case == "cpu":
            rows = await efficiency_rows(run, other, ALL_ON, pairs)
            yield [replace(row, name=f"against.simultaneous.{row.name}") for row in rows]
        elif case == "bft-links":
            yield await installation_rows(run, prefix="against.bft", other=other, settings=BYZANTINE, pairs=pairs)
        elif case in LIVE:
            async for found in live_rows(run, LIVE[case], plan=LivePlan(pairs), open_venue=open_venue, other=other):
                yield found
        elif case == "latency":
            yield await latency_rows(other, open_venue, pairs)
        else:
            yield await start_rows(case, other, pairs)
