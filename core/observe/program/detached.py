"""Runs a collector in its own process, so that the program and its recording outlive the monitor and the terminal.

The plan and the environment arrive on standard input, because a command line is visible to other users. The starting
process keeps that pipe open while its monitor runs; the collector stays until it closes, even if the program has ended.
With `--pid`, the collector detaches when the pipe closes.
"""

from __future__ import annotations

import asyncio
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Mapping
from dataclasses import asdict
from pathlib import Path
from typing import Any, Final

from core.observe.program.plan import Plan
from core.observe.program.session import ProgramFile, log_tail
from core.session.process.module_command import ONE_THREAD, module_command
from core.session.process.process_care import give_way
from core.session.store import Session, SessionError

POLL_S: Final = 0.05


def _log_file(session: Session) -> Path:
    return session.folder("log") / "collector.log"


def start_collector(
    plan: Plan, session: Session, environment: Mapping[str, str], recording_mb_max: int
) -> subprocess.Popen[bytes]:
    """Start a collector, which starts the program in `environment`."""
    with _log_file(session).open("ab") as log:
        collector = subprocess.Popen(
            module_command(__name__, str(session.directory)),
            stdin=subprocess.PIPE,
            stdout=log,
            stderr=log,
            start_new_session=True,
            env=os.environ | ONE_THREAD,
        )
    assert collector.stdin is not None
    # Unlike msgspec, `json` carries arguments and variables that are not valid UTF-8.
    collector.stdin.write(json.dumps([asdict(plan), dict(environment), recording_mb_max]).encode() + b"\n")
    collector.stdin.flush()
    return collector


def wait_until_serving(collector: subprocess.Popen[bytes], session: Session) -> None:
    """Wait until the program has been started and monitors can connect. Raises SessionError if that failed."""
    while not ProgramFile.read(session).socket:
        if collector.poll() is not None:
            errors = ProgramFile.read(session).errors
            raise SessionError(errors[0] if errors else f"the collector failed:\n{log_tail(_log_file(session))}")
        time.sleep(POLL_S)


async def _collect(plan: Plan, session: Session, environment: Mapping[str, str], recording_mb_max: int) -> None:
    from core.observe.program.attached_collector import AttachedCollector
    from core.observe.program.collector import Collector

    loop, leaving, starter_left = asyncio.get_running_loop(), asyncio.Event(), asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        loop.add_signal_handler(number, leaving.set)

    def on_end_of_input() -> None:
        loop.remove_reader(0)
        starter_left.set()
        if plan.pid:
            leaving.set()

    loop.add_reader(0, on_end_of_input)
    collector = (AttachedCollector if plan.pid else Collector)(plan, session, recording_mb_max)
    async with collector.running(environment, detached=True):
        give_way()  # Only after the start, or the program would inherit the scheduling policy.
        await collector.follow(leaving)
        while not leaving.is_set() and (collector.monitors.has_monitors or not starter_left.is_set()):
            await asyncio.sleep(POLL_S)


def main() -> None:
    fields, environment, recording_mb_max = json.loads(sys.stdin.buffer.readline())
    plan = Plan(**{name: _tuples(value) for name, value in fields.items()})
    asyncio.run(_collect(plan, Session(Path(sys.argv[1])), environment, recording_mb_max))


def _tuples(value: Any) -> Any:
    return tuple(map(_tuples, value)) if isinstance(value, list) else value


if __name__ == "__main__":
    main()
