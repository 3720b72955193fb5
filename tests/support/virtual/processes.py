"""A process of the virtual machine: its own global state, its signals, and what the system releases when it ends."""

from __future__ import annotations

import os
import signal
import sys
import tempfile
import threading
import traceback
from collections.abc import Callable, MutableMapping
from dataclasses import dataclass, field
from typing import Any, TextIO

from core.market.live.quiet_period import QUIET, QuietPeriod
from core.session.hosts.health import HEALTH, Health
from core.timing.causes.flight_recorder import FLIGHT_RECORDER
from core.timing.event_log import EventLog
from net.known_signatures import KNOWN_SIGNATURES, KnownSignatures


@dataclass
class Globals:
    """The global variables of which each process has its own copy."""

    argv: list[str]
    environ: MutableMapping[str, str]
    stdin: TextIO
    stdout: TextIO
    stderr: TextIO
    temporary_folder: str | None = None
    quiet_period: dict[str, Any] = field(default_factory=lambda: vars(QuietPeriod()))
    health: dict[str, Any] = field(default_factory=lambda: vars(Health()))
    known_signatures: dict[str, Any] = field(default_factory=lambda: vars(KnownSignatures()))
    event_log: EventLog = field(default_factory=EventLog)

    @classmethod
    def current(cls) -> Globals:
        return cls(
            argv=sys.argv,
            environ=os.environ,
            stdin=sys.stdin,
            stdout=sys.stdout,
            stderr=sys.stderr,
            temporary_folder=tempfile.gettempdir(),
            quiet_period=vars(QUIET),
            health=vars(HEALTH),
            known_signatures=vars(KNOWN_SIGNATURES),
            event_log=FLIGHT_RECORDER.log,
        )

    def install(self) -> None:
        sys.argv = self.argv
        os.environ = self.environ  # noqa: B003 (the real environment must stay that of the test)
        sys.stdin = self.stdin
        sys.stdout = self.stdout
        sys.stderr = self.stderr
        tempfile.tempdir = self.temporary_folder
        QUIET.__dict__ = self.quiet_period
        HEALTH.__dict__ = self.health
        KNOWN_SIGNATURES.__dict__ = self.known_signatures
        FLIGHT_RECORDER.log = self.event_log


class VirtualProcess:
    """A killed process never runs again: it executes no `finally` block, and what it had buffered is lost."""

    def __init__(self, name: str, pid: int, own_globals: Globals) -> None:
        self.name = name
        self.pid = pid
        self.command = list(own_globals.argv)
        self.may_run = True
        self.returncode: int | None = None
        self.ended = threading.Event()
        self.cpu_s = 0.0
        self.signal_handlers: dict[int, Callable[[], object]] = {}
        self.readers: dict[int, Callable[[], object]] = {}
        """For each file descriptor that the process watches, the function that tells it that there is input."""
        self._globals = own_globals
        self._at_exit: list[Callable[[], object]] = []

    def swap_in(self) -> None:
        self._globals.install()

    def swap_out(self) -> None:
        self._globals.stdout = sys.stdout
        self._globals.stderr = sys.stderr

    def at_exit(self, release: Callable[[], object]) -> None:
        """Call `release` when the process ends, even if it is killed."""
        self._at_exit.append(release)

    def notify_reader(self, descriptor: int) -> None:
        if self.returncode is None and descriptor in self.readers:
            self.readers[descriptor]()

    def run(self, main: Callable[[], object]) -> None:
        """Run `main`, and end with the output and the exit code that the interpreter would give."""
        code = 0
        try:
            main()
        except SystemExit as ending:
            code = ending.code or 0
            if not isinstance(code, int):
                print(code, file=sys.stderr)
                code = 1
        except Exception:
            traceback.print_exc()
            code = 1
        self.exit(code)

    def receive_signal(self, number: int) -> None:
        if number == signal.SIGSTOP:
            self.may_run = False
        elif number == signal.SIGCONT:
            self.may_run = True
        elif number in self.signal_handlers:
            self.signal_handlers[number]()
        elif number:
            self.exit(-number)

    def exit(self, code: int) -> None:
        if self.returncode is not None:
            return
        self.returncode = code
        self.may_run = False
        self.signal_handlers.clear()
        self.readers.clear()
        while self._at_exit:
            self._at_exit.pop()()
        self.ended.set()
