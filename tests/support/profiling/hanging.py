"""Bots that hang in the function `stuck`, and the means to watch them."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from core.observe.program import wire
from core.observe.program.observation import Observation
from core.observe.program.plan import Plan

TIMEOUT_S = 60.0
_HEAD = """\
import os, re, signal, socket, subprocess, threading, time, queue
ours, theirs = socket.socketpair()
lock = threading.Lock()

def helper():
    return sum(range(1_000))

"""
_SYNC = """\
from concurrent.futures import ThreadPoolExecutor

def stuck():
    {body}

def step(number):
    helper()
    if number == {at}:
        {call}

def main():
    for number in range(1, 10**6):
        step(number)
        time.sleep(0.02)

main()
"""
_ASYNC = """\
import asyncio

async def stuck():
    {body}

async def step(number):
    helper()
    if number == {at}:
        {call}

async def main():
    for number in range(1, 10**6):
        await step(number)
        await asyncio.sleep(0.02)

asyncio.run(main())
"""


def hanging_bot(body: str, call: str = "stuck()", at: int = 5) -> str:
    """Return a bot whose cycle `at` runs `call`. It uses asyncio if `call` awaits something."""
    template = _ASYNC if "await" in call else _SYNC
    return _HEAD + template.format(body=body, call=call, at=at)


def place_of(source: str) -> str:
    """Return the first line in the body of `stuck`, as a hang names it."""
    lines_before = source.partition("def stuck")[0].count("\n")
    return f"bot:stuck:{lines_before + 2}"


class WatchedBot:
    def __init__(self, plan: Plan, listener: wire.Listener, pid: int) -> None:
        self.seen = Observation(plan)
        self.log = self.seen.hangs.log
        self.pid = pid
        self.messages: list[object] = []
        self._listener = listener

    def follow_until(self, is_done: Callable[[], object]) -> None:
        deadline_s = time.monotonic() + TIMEOUT_S
        while not is_done():
            assert time.monotonic() < deadline_s, self.log.hangs
            time.sleep(0.05)
            for program, message in self._listener.poll():
                self.messages.append(message)
                self.seen.take(program, message)
            self.seen.steer(time.monotonic())
            self.seen.hangs.look_if_silent(lambda pid: pid == self.pid)


@contextlib.contextmanager
def watched_bot(source: str, cycle: str = "bot:step") -> Iterator[WatchedBot]:
    """Run `source` with a probe, and kill it and its children afterwards."""
    plan = Plan((sys.executable, "bot.py"), cycle)
    with tempfile.TemporaryDirectory() as folder:  # A socket needs a short path.
        Path(folder, "bot.py").write_text(source, encoding="utf-8")
        with contextlib.closing(wire.Listener(Path(folder, "probe"), plan.probe_config())) as listener:
            environment = listener.environment(os.environ)
            with subprocess.Popen(plan.command, cwd=folder, env=environment, start_new_session=True) as process:
                try:
                    yield WatchedBot(plan, listener, process.pid)
                finally:
                    os.killpg(process.pid, signal.SIGKILL)
