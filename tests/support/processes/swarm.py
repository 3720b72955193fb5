"""A real swarm for tests: own session folder, real processes on loopback, bounded in time, nothing left behind."""

from __future__ import annotations

import asyncio
import os
import signal
import time
from collections import Counter
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from pathlib import Path

from core.client.client import SwarmClient
from core.launch.start import start_swarm
from core.launch.supervisor import QUICK_DEATH_S, QUICK_DEATHS_MAX
from core.model.phase import RunState
from core.model.records import SwarmSnapshot
from core.model.toggles import FIELD_OF_KEY
from core.runtime.kernel_compiling import all_compiled, compile_in_subprocess
from core.runtime.session import Session, create_session, stop_session
from core.runtime.settings import load_settings
from core.state.signed_changes import TradingState
from tests.support.waiting import until

BACK = ["d", "d", "d", *(key for key in reversed(FIELD_OF_KEY) if key != "d")]
"""Every toggle key again, the DTW kernel first: it must not stay at plain Python, where a cycle takes seconds."""

PATIENT = {"election_timeout_ms": 4_000}
"""Settings under which node 0 leads first and every node votes, even if the nodes start seconds apart.

By default, a late leader is replaced. A node that alone gives up on it casts no vote until the leader next changes.
"""


def process_ids(session: Session) -> dict[str, int]:
    """The processes that the supervisor started, by name."""
    state = session.read_swarm()
    assert state is not None
    return {process.name: process.pid for process in state.processes}


class RunningSwarm:
    """A started session with an attached client."""

    def __init__(self, session: Session, client: SwarmClient) -> None:
        self.session = session
        self.client = client
        self._kills: Counter[str] = Counter()

    def snapshot(self) -> SwarmSnapshot:
        return self.client.snapshot()

    def pid(self, name: str) -> int:
        """Process id of `venue`, `gateway` or `node-K`."""
        return process_ids(self.session)[name]

    def kill(self, name: str) -> int:
        """SIGKILL one process of this swarm; returns its pid."""
        pid = self.pid(name)
        os.kill(pid, signal.SIGKILL)
        return pid

    async def kill_again(self, *names: str) -> None:
        """Kill processes together, but never so often in a row that the supervisor takes it for a crash loop."""
        self._kills.update(names)
        if any(self._kills[name] % (QUICK_DEATHS_MAX - 1) == 0 for name in names):
            await asyncio.sleep(QUICK_DEATH_S)
        for name in names:
            self.kill(name)

    async def cycles(self, count: int, timeout_s: float = 60) -> None:
        """Wait for `count` more cycles."""
        goal = self.last_cycle + count
        await until(lambda: self.last_cycle >= goal, timeout_s, f"cycle {goal} (events: {self.events()[-6:]})")

    @property
    def last_cycle(self) -> int:
        cycles = self.client.cycles
        return cycles[-1].cycle if cycles else 0

    def events(self) -> list[str]:
        return [f"{event.source}: {event.text}" for event in self.snapshot().events]

    async def told(self, words: str) -> None:
        """Wait for an event with these words: who does not lead pushes only two or three times a second."""
        await until(lambda: any(words in event for event in self.events()), 60, f"{words!r} ({self.events()[-6:]})")

    async def rest(self) -> None:
        """Halt trading, and wait until every order has ended and the log was quiet for a second: it has all reports."""
        halted = await self.client.change_trading(TradingState.HALTED, "the test has seen enough")
        assert halted.swarm == "committed: trading is halted", halted

        def all_ended() -> bool:
            snapshot = self.snapshot()
            ended = snapshot.orders_filled_total + snapshot.orders_rejected_total
            return snapshot.trading == TradingState.HALTED and 0 < snapshot.orders_sent_total == ended

        await until(all_ended, 60, "every order ends")
        last, quiet_since = -1, time.monotonic()
        while time.monotonic() - quiet_since < 1.0:
            newest = max(status.replica.commit_index for status in self.snapshot().nodes if status.replica)
            if newest != last:
                last, quiet_since = newest, time.monotonic()
            await asyncio.sleep(0.05)

    def pids(self) -> list[int]:
        state = self.session.read_swarm()
        assert state is not None
        return [state.supervisor_pid, *(process.pid for process in state.processes if process.pid)]


@asynccontextmanager
async def running_swarm(folder: Path, *, cold: bool = False, **flags: object) -> AsyncIterator[RunningSwarm]:
    """Start a swarm, wait for its first cycle; at the end stop it and check that nothing is left.

    Unless `cold`, its kernels are compiled before: what a test times is the swarm, not a compiler beside it.
    """
    if not cold and not all_compiled():
        await compile_in_subprocess(lambda line: None)
    # In a thread: a live market may be asked of an exchange that this loop runs.
    session = await asyncio.to_thread(create_session, load_settings(**flags), folder / "session")
    async with running_session(session) as swarm:
        yield swarm


@asynccontextmanager
async def running_session(session: Session) -> AsyncIterator[RunningSwarm]:
    """Start or resume the swarm of a session, as `running_swarm` does."""
    started = start_swarm(session.settings(), owned=True, session=session)
    client = SwarmClient(session, owns_swarm=True, keep_cycles=20_000)
    swarm = RunningSwarm(session, client)
    try:
        await client.connect()
        await until(lambda: swarm.last_cycle > 0 or client.run_state is RunState.FAILED, 120, "the first cycle")
        assert swarm.last_cycle > 0, swarm.events()
        yield swarm
    finally:
        pids = swarm.pids() if session.read_swarm() is not None else []
        await client.close()
        await stop_session(session)
        await asyncio.to_thread(started.supervisor.wait)
        assert running(pids) == []


def running(pids: Iterable[int]) -> list[int]:
    """Those of the processes that have not ended. A killed one may still run: it ends when its write to disk does."""
    return [pid for pid in pids if process_state(pid) not in (None, "Z") or _thread_count(pid) > 1]


def _thread_count(pid: int) -> int:
    """A process shows as a zombie once its main thread has ended, but keeps its files and locks until all have."""
    try:
        return len(list(Path(f"/proc/{pid}/task").iterdir()))
    except OSError:
        return 0


def process_state(pid: int) -> str | None:
    """The kernel's letter for the state of a process, such as T for stopped; None if there is no such process."""
    try:
        return Path(f"/proc/{pid}/stat").read_text(encoding="utf-8").rsplit(")", 1)[1].split()[0]
    except OSError:
        return None
