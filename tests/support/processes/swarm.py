"""A swarm for tests: own session folder, bounded in time, nothing left behind.

Its processes are real and talk on loopback, unless the test is marked `virtual`.
"""

from __future__ import annotations

import asyncio
import os
import signal
from collections import Counter
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from pathlib import Path

import psutil

from core.commands.launch.start import start_swarm
from core.commands.launch.supervisor import QUICK_DEATH_S, QUICK_DEATHS_MAX
from core.model.phase import RunState
from core.model.records import SwarmSnapshot
from core.model.state.signed_changes import TradingState
from core.model.toggles import FIELD_OF_KEY
from core.observe.client.client import SwarmClient
from core.session.process.kernel_compiling import all_compiled, compile_in_subprocess
from core.session.settings import load_settings, read_settings
from core.session.store import Session, create_session, stop_session
from tests.support.waiting import until

BACK = ["d", "d", "d", *(key for key in reversed(FIELD_OF_KEY) if key != "d")]
"""Every toggle key again, the DTW kernel first: it must not stay at plain Python, where a cycle takes seconds."""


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

    async def first_cycle(self) -> None:
        def has_traded_or_failed() -> bool:
            return self.last_cycle > 0 or self.client.run_state is RunState.FAILED

        await until(has_traded_or_failed, 120, "the first cycle")
        assert self.last_cycle > 0, self.events()

    async def leader(self) -> int:
        """Wait for a leader and return it. A snapshot has none in an election, or while the leader's push is late."""
        leader = None

        def is_known() -> bool:
            nonlocal leader
            leader = self.snapshot().leader
            return leader is not None

        await until(is_known, what="a leader")
        assert leader is not None
        return leader

    async def cycles(self, count: int, timeout_s: float = 60) -> None:
        """Wait for `count` more cycles."""
        goal = self.last_cycle + count
        await until(lambda: self.last_cycle >= goal, timeout_s, f"cycle {goal}")

    @property
    def last_cycle(self) -> int:
        cycles = self.client.cycles
        return cycles[-1].cycle if cycles else 0

    def events(self) -> list[str]:
        return [f"{event.source}: {event.text}" for event in self.snapshot().events]

    async def told(self, words: str) -> None:
        """Wait for an event with these words: who does not lead pushes only two or three times a second."""
        await until(lambda: any(words in event for event in self.events()), 60, repr(words))

    async def rest(self) -> None:
        """Halt trading, and wait until every order has ended and the log has all reports."""
        halted = await self.client.change_trading(TradingState.HALTED, "the test has seen enough")
        assert halted.swarm == "committed: trading is halted", halted

        def all_ended() -> bool:
            snapshot = self.snapshot()
            ended = snapshot.orders_filled_total + snapshot.orders_rejected_total
            return snapshot.trading == TradingState.HALTED and 0 < snapshot.orders_sent_total == ended

        await until(all_ended, 60, "every order ends")
        await until(self._is_log_settled, 60, "the log has the halt and the end of every order")

    def _is_log_settled(self) -> bool:
        """Return whether every reachable node has applied a halt, and has no open decision."""
        # A snapshot shows the gateway's trading state, which changes before the log's.
        reports = [self.client._news._nodes[status.node] for status in self.snapshot().nodes if status.reachable]
        return bool(reports) and all(
            report.trading == TradingState.HALTED and report.results.orders_open == 0 for report in reports
        )

    def pids(self) -> list[int]:
        return _all_pids(self.session)


@asynccontextmanager
async def running_swarm(folder: Path, *, cold: bool = False, **flags: object) -> AsyncIterator[RunningSwarm]:
    """Start a swarm, wait for its first cycle; at the end stop it and check that nothing is left.

    Unless `cold`, its kernels are compiled before: what a test times is the swarm, not a compiler beside it.
    """
    if not cold and not all_compiled():
        await compile_in_subprocess(lambda line: None)
    async with running_session(await new_session(folder, **flags)) as swarm:
        yield swarm


async def new_session(folder: Path, **flags: object) -> Session:
    # In a thread: a live market may be asked of an exchange that this loop runs.
    return await asyncio.to_thread(create_session, load_settings(**flags), folder / "session")


@asynccontextmanager
async def running_session(session: Session) -> AsyncIterator[RunningSwarm]:
    """Start or resume the swarm of a session, as `running_swarm` does."""
    async with attached_to_new_processes(session) as client:
        swarm = RunningSwarm(session, client)
        await swarm.first_cycle()
        yield swarm


@asynccontextmanager
async def attached_to_new_processes(session: Session) -> AsyncIterator[SwarmClient]:
    """Start the processes of a session and attach a client. At the end, stop them and check that none is left.

    The `cycles` with which the session was created apply to each such start.
    """
    started = start_swarm(read_settings(session.settings_file), owned=True, session=session)
    client = SwarmClient(session, owns_swarm=True, keep_cycles=20_000)
    try:
        await client.connect()
        yield client
    except AssertionError as failure:
        events = [f"{event.source}: {event.text}" for event in client.snapshot().events[-10:]]
        failure.add_note("\n  ".join([f"The last events of {session.directory}:", *events]))
        raise
    finally:
        pids = _all_pids(session)
        await client.close()
        await stop_session(session)
        await asyncio.to_thread(started.supervisor.wait)
        assert running(pids) == []


def _all_pids(session: Session) -> list[int]:
    state = session.read_swarm()
    if state is None:
        return []
    return [state.supervisor_pid, *(process.pid for process in state.processes if process.pid)]


def running(pids: Iterable[int]) -> list[int]:
    """Those of the processes that have not ended. A killed one may still run: it ends when its write to disk does."""
    return [pid for pid in pids if _is_running(pid)]


def _is_running(pid: int) -> bool:
    """A process shows as a zombie once its main thread has ended, but keeps its files and locks until all have."""
    try:
        process = psutil.Process(pid)
        return process.status() != psutil.STATUS_ZOMBIE or process.num_threads() > 1
    except psutil.NoSuchProcess:
        return False


def is_paused(pid: int) -> bool:
    return psutil.Process(pid).status() == psutil.STATUS_STOPPED
