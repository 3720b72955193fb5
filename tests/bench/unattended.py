"""`python -m tests.bench idle` and `memory`: what a swarm costs that is left to trade.

A local exchange runs in the benchmark's own process, and is not counted.

`memory.swarm` is the proportional set size of all processes with the monitor, which counts each shared page once. Other
Python programs lower it, because they share the libraries' pages. `memory.anonymous` is the part that no file backs.
The rows of single processes are resident sizes, which do not add up.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from statistics import fmean, median
from typing import Final

import psutil

from core.lab.bench import latency
from core.lab.bench.harness import Rows, Run, scratch
from core.lab.bench.installation import Installation, python_of
from core.lab.bench.latency.measure import OpenVenue, client_environment
from core.lab.bench.rows import Figure, Row
from core.lab.bench.swarm import START_TIMEOUT_S, process_ids, running_swarm, wait_for
from core.market.pace import seconds_per_step
from core.model.records import SwarmSnapshot, VenueState
from core.observe.client.link import SwarmLink
from core.session.process.process_care import processor_s, resident_bytes
from core.session.process.termination import cancelled_by_sigterm
from core.session.process.waiting import wait_until
from core.session.registry.stranded import stop_swarm
from core.session.settings import ConfigError
from core.session.store import Session, SessionError
from net.transport.loopback import host_port
from tests.bench.screen import OperatedScreen
from tests.bench.speed.against import check_same_python
from tests.bench.speed.start import DRAWN_CYCLE

SETTLE_S: Final = 12.0
"""Time for the work that follows a start, such as building the monitor's screens."""
MEMORY_SAMPLES: Final = 12
READING_INTERVAL_S: Final = 1.0
STRATEGY: Final = Path(latency.__file__).with_name("rotation.py")
_CPU_UNIT: Final = "% of a core"


@dataclass(frozen=True, slots=True)
class _Swarm:
    session: Session
    pids: dict[str, int]
    """The id of each measured process, by name. Reading a process that has ended raises OSError."""

    def cpu_s(self) -> dict[str, float]:
        return {name: processor_s(pid) for name, pid in self.pids.items()}

    def memory_mb(self) -> dict[str, float]:
        return {name: resident_bytes(pid) / 1e6 for name, pid in self.pids.items()}

    def total_mb(self) -> dict[str, float]:
        """Return the PSS of all processes (`swarm`), and its `anonymous` part. Empty if the system reports no PSS.

        PSS divides a page among the processes that share it. The benchmark shares the libraries, so its part is added.
        """
        own = _pss_mb("self")
        if "Pss_Anon" not in own:
            return {}
        pids = set(self.pids.values())
        with suppress(psutil.Error):
            pids.update(child.pid for child in psutil.Process(self.pids["supervisor"]).children(recursive=True))
        parts = [_pss_mb(pid) for pid in pids]
        return {
            "swarm": own["Pss_File"] + sum(each.get("Pss", 0.0) for each in parts),
            "anonymous": sum(each.get("Pss_Anon", 0.0) for each in parts),
        }


def _pss_mb(pid: int | str) -> dict[str, float]:
    """Return Linux's totals of a process's memory by name. Empty if it has exited, and on other systems."""
    try:
        lines = Path(f"/proc/{pid}/smaps_rollup").read_text(encoding="ascii").splitlines()[1:]
    except OSError:
        return {}
    return {name.removesuffix(":"): int(kib) * 1024 / 1e6 for name, kib, _ in map(str.split, lines)}


async def _ready_snapshot(session: Session) -> SwarmSnapshot:
    """Attach until the swarm is able to trade, and return its state. Raises SessionError."""
    link = SwarmLink(session, owns_swarm=False, read_only=True, past_cycles=False)

    def is_ready() -> bool:
        snapshot = link.snapshot()
        return link.ready and snapshot.leader is not None and snapshot.venue is VenueState.CONNECTED

    try:
        await link.connect()
        await wait_for(link, is_ready, "a leader and a connected venue", poll_s=0.2)
        return link.snapshot()
    finally:
        await link.close()


async def _started_process_ids(session: Session) -> dict[str, int]:
    """Wait for every process, and return the ids. The recorder starts after the swarm is ready. Raises SessionError."""

    def starting() -> list[str]:
        state = session.running()
        if state is None:
            return []
        return [process.name for process in state.processes if not process.pid]

    if not await wait_until(lambda: not starting(), START_TIMEOUT_S):
        raise SessionError(f"the measured swarm did not start {', '.join(starting())}")
    return process_ids(session)


async def _started_swarm(session: Session) -> _Swarm:
    """Wait until the swarm trades and all its processes run. Raises SessionError."""
    await _ready_snapshot(session)
    pids = await _started_process_ids(session)
    if (state := session.running()) is not None:
        pids["supervisor"] = state.supervisor_pid
    return _Swarm(session, pids)


@asynccontextmanager
async def _live_swarm(
    installation: Installation, open_venue: OpenVenue, *, step: str, toggles: str, has_monitor: bool
) -> AsyncIterator[_Swarm]:
    """Run a swarm at an exchange of its own during the block. Raises SessionError."""
    async with AsyncExitStack() as stack:
        folder = stack.enter_context(scratch())
        venue = open_venue(folder / "exchange", False)
        address = host_port(venue.settings.host, await venue.start())
        stack.push_async_callback(venue.stop)
        settings = {
            "toggles": toggles,
            "step": step,
            "strategy": str(STRATEGY),
            "market": f"binance:{','.join(venue.exchange.scale.instruments)}",
            "market_address": f"http://{address}",
            "venue_address": f"ws://{address}",
            "venue_keys": str(venue.settings.keys_file),
        }
        session = Session(folder / "session")
        await stack.enter_async_context(running_swarm(installation, session, settings, client_environment()))
        swarm = await _started_swarm(session)
        if has_monitor:
            screen = OperatedScreen(session, installation=installation)
            screen.start()
            stack.push_async_callback(screen.stop)
            swarm.pids["monitor"] = screen.pid
        yield swarm
        if has_monitor and not resident_bytes(swarm.pids["monitor"]):
            raise SessionError(f"the monitor of {installation.name} has ended; check `tradetui attach`")


@asynccontextmanager
async def _replaying_swarm(*, pace: str, toggles: str) -> AsyncIterator[_Swarm]:
    """Run `tradetui monitor` on the bundled prices during the block. Raises ConfigError or SessionError."""
    try:
        seconds_per_step(pace)
    except ValueError as error:
        raise ConfigError(str(error)) from None
    # Unlike the other benchmarks' swarms, a monitor's swarm outlives this process.
    with cancelled_by_sigterm(), scratch() as folder:
        session = Session(folder / "session")
        flags = (f"--session={session.directory}", f"--pace={pace}", f"--toggles={toggles}")
        screen = OperatedScreen(session)
        screen.start(screen.installation.command("tui.entry", "monitor", *flags))
        try:
            await screen.wait_for(DRAWN_CYCLE, START_TIMEOUT_S)
            swarm = await _started_swarm(session)
            swarm.pids["monitor"] = screen.pid
            yield swarm
            if not resident_bytes(screen.pid):
                raise SessionError("the measured monitor has ended; check `tradetui monitor`")
        finally:
            await screen.stop()
            await stop_swarm(session)


async def _cpu_shares(swarm: _Swarm, rounds: int, seconds: float) -> list[dict[str, float]]:
    """Return each round's percentage of a core by process. `swarm` is the sum of all except the monitor."""
    samples = []
    for _ in range(rounds):
        began_s = time.monotonic()
        before = swarm.cpu_s()
        await asyncio.sleep(seconds)
        elapsed_s = time.monotonic() - began_s
        shares = {name: 100 * (cpu_s - before[name]) / elapsed_s for name, cpu_s in swarm.cpu_s().items()}
        shares["swarm"] = sum(shares.values()) - shares.get("monitor", 0.0)
        samples.append(shares)
    return samples


async def bench_idle(
    run: Run,
    open_venue: OpenVenue,
    against: str | None,
    name: str,
    toggles: str,
    rounds: int,
    seconds: float,
    monitor: bool,
) -> Rows:
    run.title = "CPU time between hourly bars (ratio above 1: this installation uses less)"
    run.settings = {"toggles": toggles, "rounds": rounds, "seconds": seconds, "monitor": monitor}
    installations = [Installation()]
    if against is not None:
        installations.append(Installation(name, python_of(against)))
        check_same_python(installations[-1])
    for each in installations:
        each.compile_kernels()
    async with AsyncExitStack() as stack:
        swarms = []
        for each in installations:
            run.say(f"starting the swarm of {each.name}")
            starting = _live_swarm(each, open_venue, step="1h", toggles=toggles, has_monitor=monitor)
            swarms.append(await stack.enter_async_context(starting))
        await asyncio.sleep(SETTLE_S)
        ours, *others = await asyncio.gather(*(_cpu_shares(swarm, rounds, seconds) for swarm in swarms))
    theirs = others[0] if others else []
    rows = [Figure("swarm", _CPU_UNIT).row("idle.swarm", ours, name, theirs)]
    # One process can use less than the clock's 10 ms in a round, so these rows have means and no ratio.
    for process in swarms[0].pids:
        our_share = fmean(sample[process] for sample in ours)
        their_share = fmean(sample[process] for sample in theirs) if theirs else None
        rows.append(Row(f"idle.{process}", _CPU_UNIT, our_share, name if theirs else None, their_share))
    yield rows


async def _memory_readings(swarm: _Swarm, seconds: float) -> list[dict[str, float]]:
    """Return readings of each process's resident memory and of the swarm's totals, taken during `seconds`."""
    count = math.ceil(seconds / READING_INTERVAL_S)
    began_s = time.monotonic()
    readings = []
    for number in range(1, count + 1):
        await asyncio.sleep(began_s + seconds * number / count - time.monotonic())
        readings.append(swarm.total_mb() | swarm.memory_mb())
    return readings


async def bench_memory(run: Run, open_venue: OpenVenue, toggles: str, minutes: float, pace: str | None) -> Rows:
    prices = "one-second bars" if pace is None else f"recorded prices at pace {pace}"
    run.title = f"Memory after {minutes / 2:g} and {minutes:g} minutes of {prices}: PSS in total, RSS by process"
    run.settings = {"toggles": toggles, "minutes": minutes, "pace": pace}
    Installation().compile_kernels()
    if pace is None:
        starting = _live_swarm(Installation(), open_venue, step="1s", toggles=toggles, has_monitor=True)
    else:
        starting = _replaying_swarm(pace=pace, toggles=toggles)
    medians = []
    peaks = []
    async with starting as swarm:
        for number in range(1, MEMORY_SAMPLES + 1):
            readings = await _memory_readings(swarm, 60 * minutes / MEMORY_SAMPLES)
            medians.append({name: median(each[name] for each in readings) for name in readings[0]})
            peaks.append({name: max(each[name] for each in readings) for name in readings[0]})
            sizes = ", ".join(f"{name} {mb:.1f}" for name, mb in medians[-1].items())
            run.say(f"MB after {number * minutes / MEMORY_SAMPLES:.3g} minutes: {sizes}")
        snapshot = await _ready_snapshot(swarm.session)
    if snapshot.trading != "active":
        run.details.append(f"Trading was {snapshot.trading} at the end: {snapshot.trading_reason}")
    if "swarm" not in medians[-1]:
        run.details.append("The totals are missing, because this system does not report PSS.")
    rows = [
        Row("memory.cycles", "count", snapshot.cycles_total),
        Row("memory.filled_orders", "count", snapshot.orders_filled_total),
    ]
    for name, end_mb in medians[-1].items():
        middle_mb = medians[MEMORY_SAMPLES // 2 - 1][name]
        rows.append(Row(f"memory.{name}.middle", "MB", middle_mb))
        rows.append(Row(f"memory.{name}.end", "MB", end_mb))
        rows.append(Row(f"memory.{name}.peak", "MB", max(each[name] for each in peaks)))
        rows.append(Row(f"memory.{name}.growth", "%", 100 * (end_mb / middle_mb - 1)))
    yield rows
