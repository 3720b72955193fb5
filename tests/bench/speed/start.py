"""Times commands from their start: the first cycle with and without cached kernels, the monitor, and a backtest.

Without a cache, the first cycles run in numpy while the kernels compile in the background. The row `start.kernels` is
the compile time that a user would otherwise have waited for.
"""

from __future__ import annotations

import asyncio
import os
import time
from contextlib import closing
from functools import partial
from pathlib import Path
from subprocess import PIPE
from typing import Final

from core.lab.bench.harness import Rows, alternate, scratch
from core.lab.bench.installation import TIMEOUT_S, Installation
from core.lab.bench.rows import Figure
from core.lab.bench.swarm import START_TIMEOUT_S
from core.observe.recorder.recording import SessionRecording
from core.session.registry.stranded import stop_swarm
from core.session.store import Session, SessionError
from kernels import cache
from tests.bench.screen import OperatedScreen

DRAWN_CYCLE: Final = b"Time per stage"
"""The title that the monitor's first screen gives its table of stages once that table has a cycle."""
BACKTEST_STRATEGY: Final = Path(__file__).with_name("crossing.py")


def measure_start(installation: Installation, *flags: str, cold: bool, kernels: Path | None = None) -> dict[str, float]:
    """Time `tradetui run --cycles 1`. Return the seconds until its cycle ends (`first_cycle`) and it exits (`command`).

    A `cold` start has an empty kernel cache. Otherwise the cache is the folder `kernels`, or the user's own.
    """
    with scratch() as folder, scratch() as empty:
        session, kernels = folder / "session", empty if cold else kernels
        environment = os.environ | ({cache.VARIABLE: str(kernels)} if kernels else {})
        began_ns = time.time_ns()
        installation.run("tui.entry", "run", "--cycles=1", f"--session={session}", *flags, environment=environment)
        command_s = (time.time_ns() - began_ns) / 1e9
        with closing(SessionRecording(Session(session).recording_file, read_only=True)) as recording:
            return {"first_cycle": (recording.end_of_cycle_ns(1) - began_ns) / 1e9, "command": command_s}


async def measure_monitor_start(installation: Installation) -> dict[str, float]:
    """Time `tradetui monitor` with a new swarm, until it draws a cycle (`drawn_cycle`). Raises SessionError."""
    with scratch() as folder:
        session = Session(folder / "session")
        screen = OperatedScreen(session, installation=installation)
        began_s = time.perf_counter()
        screen.start(installation.command("tui.entry", "monitor", f"--session={session.directory}"))
        try:
            return {"drawn_cycle": await screen.wait_for(DRAWN_CYCLE, START_TIMEOUT_S) - began_s}
        except TimeoutError:
            raise SessionError(
                f"the monitor of {installation.name} drew no cycle within {START_TIMEOUT_S:g} s; check that its "
                "`tradetui monitor` works"
            ) from None
        finally:
            await screen.stop()
            await stop_swarm(session)


def measure_backtest(installation: Installation) -> dict[str, float]:
    """Time `tradetui backtest` on the bundled market. Raises SessionError.

    Return the seconds until it has printed its result (`result`), and until it has also shut down (`command`).
    """
    command = installation.command("tui.entry", "backtest", f"--strategy={BACKTEST_STRATEGY}", "--account=margin")
    return asyncio.run(_time_output(command))


async def _time_output(command: list[str]) -> dict[str, float]:
    """Return the seconds until the last write of `command` to its standard output, and until its exit."""
    began_s = printed_s = time.perf_counter()
    process = await asyncio.create_subprocess_exec(*command, stdout=PIPE, stderr=PIPE)
    assert process.stdout is not None
    assert process.stderr is not None
    errors = asyncio.create_task(process.stderr.read())
    try:
        async with asyncio.timeout(TIMEOUT_S):
            async for _ in process.stdout:
                printed_s = time.perf_counter()
            code = await process.wait()
    except TimeoutError:
        process.kill()
        await process.wait()
        raise SessionError(f"`{' '.join(command)}` did not finish within {TIMEOUT_S} s") from None
    ended_s = time.perf_counter()
    error_text = (await errors).decode(errors="replace")
    if code:
        raise SessionError(f"`{' '.join(command)}` exited with code {code}: {error_text[-400:]}")
    return {"result": printed_s - began_s, "command": ended_s - began_s}


def _loading_s(kernels: Path) -> float:
    """Compile or load the kernels in a child process, and return the sum of the times that it reports."""
    output = Installation().run("kernels.warm", environment=os.environ | {cache.VARIABLE: str(kernels)})
    return sum(float(line.split()[-2]) for line in output.splitlines())


async def start_rows(rounds: int) -> Rows:
    """Yield the seconds to load the kernels and to finish a first cycle, with a full cache and an empty one."""

    def measure(cold: bool) -> dict[str, float]:
        with scratch() as empty:
            loading_s = _loading_s(empty if cold else full)
        return {"kernels": loading_s} | measure_start(Installation(), cold=cold, kernels=full)

    with scratch() as full:
        _loading_s(full)
        sides = {cold: partial(asyncio.to_thread, measure, cold) for cold in (False, True)}
        warm, cold = (await alternate(sides, rounds, warm_up=False)).values()
    yield [Figure(key, "s").row(f"start.{key}", warm, "an empty cache", cold) for key in ("kernels", "first_cycle")]
