"""Starts the command `tradetui`, the supervisor and its children as virtual processes.

Any other program is a real process, and the clock stands still while its parent waits for it.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from core.commands.launch import supervisor
from core.commands.launch.key_pipe import PIPE_VARIABLE, read_keys
from core.commands.launch.process import run_supervised
from core.observe.ledger import bot_results
from core.session.store import Session, market
from tests.support.virtual.machine import VirtualMachine
from tests.support.virtual.processes import Globals
from tui.cli.commands import main as run_command

_REAL_TIME = SimpleNamespace(sleep=time.sleep)
_REAL_PROCESS_S_MAX = 60.0


@dataclass(frozen=True)
class _Program:
    name: str
    main: Callable[[], object]


def _program_of(command: Sequence[Any]) -> _Program | None:
    """Return the program that a command line starts, or None if it cannot run as a virtual process."""
    match list(map(str, command)):
        case [script, name, *_] if Path(script) == Path(sys.executable).with_name("tradetui"):
            return _Program(name, run_command)
        case [*_, "core.commands.launch.process", name, directory]:
            return _Program(name, partial(run_supervised, name, Path(directory)))
        case [*_, "core.commands.launch.processes", directory] | [
            *_,
            "core.commands.launch.processes",
            directory,
            "--owned",
        ]:
            return _Program("supervisor", partial(_supervise, Path(directory)))
        case [*_, "core.observe.ledger.bot_results", directory, step]:
            return _Program("ledger", partial(bot_results.main, directory, step))
    return None


def _supervise(directory: Path) -> None:
    """Run the supervisor. Its children share the market, as they do when they are forked."""
    with contextlib.suppress(Exception):  # Each child then tries for itself, and reports the error.
        market.share_market(Session(directory))
    try:
        supervisor.main(directory, owned="--owned" in sys.argv)
    finally:
        market._shared.pop(directory, None)


class _Output(io.TextIOBase):
    """Standard output or standard error, without a buffer."""

    encoding = "utf-8"

    def __init__(self, deliver: Callable[[bytes], object]) -> None:
        self._deliver = deliver

    def write(self, text: str) -> int:
        self._deliver(text.encode())
        return len(text)


class _Child:
    """What the process classes of `subprocess` and `asyncio` have in common."""

    def __init__(self, machine: VirtualMachine, command: Sequence[Any], options: dict[str, Any]) -> None:
        program = _program_of(command)
        assert program is not None, f"asyncio cannot start {command} in virtual time; use real processes"
        self.args = list(map(str, command))
        self._machine = machine
        self._files = contextlib.ExitStack()
        stdin = self._files.enter_context(open(os.devnull, encoding="utf-8"))  # noqa: SIM115 (closed at the exit)
        environ = dict(options.get("env") or os.environ)
        if PIPE_VARIABLE in environ:  # Virtual processes share their descriptors, and the parent closes this one next.
            environ |= read_keys(os.dup(int(environ.pop(PIPE_VARIABLE))))
        own_globals = Globals(
            argv=self.args,
            environ=environ,
            stdin=stdin,
            stdout=self._open_output("stdout", options.get("stdout")),
            stderr=self._open_output("stderr", options.get("stderr")),
        )
        self._process = machine.start(program.name, program.main, own_globals)
        self._process.at_exit(self._files.close)
        self.pid = self._process.pid
        # The child's standard input ends with its parent.
        machine.current.at_exit(partial(self._process.notify_reader, stdin.fileno()))

    def _open_output(self, name: str, target: Any) -> Any:
        if target is None:
            return getattr(sys, name)
        if target == subprocess.PIPE:
            return _Output(partial(self._receive, name))
        if target == subprocess.DEVNULL:
            return _Output(lambda data: None)
        file = self._files.enter_context(os.fdopen(os.dup(target.fileno()), "ab", buffering=0))
        return _Output(file.write)

    def _receive(self, name: str, data: bytes) -> None:
        """Take what the process wrote to the pipe `stdout` or `stderr`."""
        raise NotImplementedError

    @property
    def returncode(self) -> int | None:
        return self._process.returncode

    def send_signal(self, number: int) -> None:
        if self.returncode is None:
            self._machine.kill(self.pid, number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


class _BlockingChild(_Child):
    """Stands in for `subprocess.Popen`."""

    def __init__(self, machine: VirtualMachine, command: Sequence[Any], options: dict[str, Any]) -> None:
        super().__init__(machine, command, options)
        self._pipes = {"stdout": bytearray(), "stderr": bytearray()}
        self._is_text = bool(options.get("text") or options.get("encoding"))

    def __enter__(self) -> _BlockingChild:
        return self

    def __exit__(self, *error: object) -> None:
        self.wait()

    def _receive(self, name: str, data: bytes) -> None:
        self._pipes[name] += data

    def poll(self) -> int | None:
        return self.returncode

    def wait(self, timeout: float | None = None) -> int | None:
        if not self._process.ended.wait(timeout):
            raise subprocess.TimeoutExpired(self.args, timeout)
        return self.returncode

    def communicate(self, input: None = None, timeout: float | None = None) -> tuple[Any, ...]:
        assert input is None, "a virtual process has no input"
        self.wait(timeout)
        return tuple(data.decode() if self._is_text else bytes(data) for data in self._pipes.values())


class _AsyncChild(_Child):
    """Stands in for `asyncio.subprocess.Process`."""

    def __init__(self, machine: VirtualMachine, command: Sequence[Any], options: dict[str, Any]) -> None:
        super().__init__(machine, command, options)
        self.stdout = asyncio.StreamReader()
        self.stderr = asyncio.StreamReader()
        self._ended = asyncio.Event()
        self._loop = asyncio.get_running_loop()
        self._process.at_exit(partial(self._call_in_parent, self._end))

    def _receive(self, name: str, data: bytes) -> None:
        self._call_in_parent(getattr(self, name).feed_data, data)

    def _call_in_parent(self, callback: Callable[..., object], *arguments: Any) -> None:
        if not self._loop.is_closed():
            self._loop.call_soon_threadsafe(callback, *arguments)

    def _end(self) -> None:
        self.stdout.feed_eof()
        self.stderr.feed_eof()
        self._ended.set()

    async def wait(self) -> int | None:
        await self._ended.wait()
        return self.returncode

    async def communicate(self) -> tuple[bytes, bytes]:
        return await self.stdout.read(), await self.stderr.read()


def install(machine: VirtualMachine, patch: pytest.MonkeyPatch) -> None:
    class Popen(subprocess.Popen):
        def __new__(cls, args: Sequence[Any], *more: Any, **options: Any) -> Any:
            if machine.scheduler.has_caller() and _program_of(args) is not None:
                return _BlockingChild(machine, args, options)
            return super().__new__(cls)

        def poll(self) -> int | None:
            """Give a real process time to end. Otherwise a parent that polls would reach its deadline at once."""
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.wait(_REAL_PROCESS_S_MAX)
            return self.returncode

    async def create_subprocess_exec(*command: Any, **options: Any) -> _AsyncChild:
        return _AsyncChild(machine, command, options)

    patch.setattr(subprocess, "Popen", Popen)
    patch.setattr(subprocess, "time", _REAL_TIME)
    patch.setattr(asyncio, "create_subprocess_exec", create_subprocess_exec)
