"""A host: a network namespace with a small disk, a clock of its own, and services that restart as under systemd."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import multiprocessing
import multiprocessing.forkserver
import os
import shutil
import signal
import socket
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from platformdirs import user_cache_path

from core.session.process.module_command import ONE_THREAD
from core.session.process.process_care import EXIT_STOPPED
from tests.support.hosts import launcher
from tests.support.hosts.network import Network, run
from tests.support.hosts.sandbox import libfaketime

DISK_MB = 64
RESTART_S = 1.0
EXIT_DAMAGED = 78
"""The exit code after which the units of `tradetui service` do not restart."""


class CommandError(RuntimeError):
    """A command on a host failed; the text has its error output."""


@functools.cache
def _fork_server() -> multiprocessing.context.ForkServerContext:
    faked = {
        "LD_PRELOAD": str(libfaketime()),
        "FAKETIME_CACHE_DURATION": "1",
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        "FAKETIME_FORCE_MONOTONIC_FIX": "0",
        "NO_FAKE_STAT": "1",
    }
    context = multiprocessing.get_context("forkserver")
    context.set_forkserver_preload([launcher.__name__])
    with pytest.MonkeyPatch.context() as patch:
        for name, value in (faked | ONE_THREAD | {"TESTS_FORK_SERVER": "1"}).items():
            patch.setenv(name, value)
        multiprocessing.forkserver.ensure_running()
    return context


class Process:
    """`tradetui ARGUMENTS` on a host."""

    def __init__(self, host: str, environment: dict, arguments: tuple[object, ...], streams: list[Path]) -> None:
        call = (host, environment, list(map(str, arguments)), streams)
        self._process = _fork_server().Process(target=launcher.run_tradetui, args=call)
        self._process.start()
        self.pid = self._process.pid

    def signal(self, number: int) -> None:
        if self._process.exitcode is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    async def wait(self) -> int:
        """Return the exit code, or minus the signal. A wait that is cancelled kills the process."""
        ended, loop = asyncio.Event(), asyncio.get_running_loop()
        loop.add_reader(self._process.sentinel, ended.set)
        try:
            await ended.wait()
        finally:
            loop.remove_reader(self._process.sentinel)
            self.signal(signal.SIGKILL)
            self._process.join()
        return self._process.exitcode


class Host:
    """`home` is the host's whole disk. Its `log`, like a central journal, is outside and survives it."""

    def __init__(self, network: Network, name: str, logs: Path) -> None:
        self.name = name
        self.address = network.add(name)
        self.home = Path("/run/hosts") / name
        self.home.mkdir(parents=True)
        run("mount", "-t", "tmpfs", "-o", f"size={DISK_MB}m,mode=700", "none", self.home)
        self.log = logs / f"{name}.log"
        self._clock = Path("/run/hosts") / f"{name}.clock"
        self.set_clock(0)
        self.environment = {
            "HOME": str(self.home),
            "TRADETUI_HOME": str(self.home / "tradetui"),
            "XDG_CACHE_HOME": str(user_cache_path()),  # kernels are compiled once for all hosts
            "FAKETIME_TIMESTAMP_FILE": str(self._clock),
        }
        self.process: Process | None = None
        """The service's process, while it runs."""
        self._service: asyncio.Task[None] | None = None
        self._is_ready = False
        self._notify = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._notify.bind(f"{self.home}.notify")
        asyncio.get_running_loop().add_reader(self._notify, self._notified)

    def __repr__(self) -> str:
        return self.name

    async def tradetui(self, *arguments: object, given: bytes = b"") -> bytes:
        """Run a command with `given` as its input, and return its output. Raises CommandError."""
        with tempfile.TemporaryDirectory(dir="/run") as folder:
            streams = [Path(folder) / name for name in ("in", "out", "errors")]
            streams[0].write_bytes(given)
            code = await Process(self.name, self.environment, arguments, streams).wait()
            output, errors = (path.read_bytes() for path in streams[1:])
        shown = (b"" if arguments[0] == "invite" else output) + errors
        text = f"tradetui {' '.join(map(str, arguments))} on {self.name}: exit code {code}\n{shown.decode()}"
        self.note(text)
        if code:
            raise CommandError(text)
        return output

    def start(self, *arguments: object, on_exit: Callable[[Host, int], None] = lambda host, code: None) -> None:
        """Run a command as this host's service: restart it whenever it ends, unless damaged or stopped."""

        async def supervise() -> None:
            code = 0
            while code not in (EXIT_DAMAGED, EXIT_STOPPED):
                self.note(f"starting tradetui {' '.join(map(str, arguments))}")
                environment = self.environment | {"NOTIFY_SOCKET": self._notify.getsockname()}
                self.process = Process(self.name, environment, arguments, [Path(os.devnull), self.log, self.log])
                try:
                    code = await self.process.wait()
                finally:
                    self.process, self._is_ready = None, False
                self.note(f"the service ended with code {code}")
                on_exit(self, code)
                await asyncio.sleep(RESTART_S)

        self._service = asyncio.create_task(supervise())

    def is_ready(self) -> bool:
        """Return whether the service runs and has finished starting."""
        return self.process is not None and self._is_ready

    def _notified(self) -> None:
        if b"READY=1" in self._notify.recv(4_096) and self.process is not None:
            self._is_ready = True
            self.note("the service is ready")

    def signal(self, number: int) -> None:
        """Send a signal to the service's process, if it runs."""
        if self.process is not None:
            self.process.signal(number)

    async def destroy(self) -> None:
        """Kill the service and erase the disk. The host keeps its address."""
        if self._service is not None:
            self._service.cancel()
            await asyncio.wait([self._service])
        for path in self.home.iterdir():
            shutil.rmtree(path) if path.is_dir() else path.unlink()
        self.note("the disk was erased")

    def set_clock(self, offset_s: int) -> None:
        """Set how far this host's clock is from the machine's. Its processes follow within a second."""
        written = self._clock.with_suffix(".new")
        written.write_text(f"{offset_s:+d}\n", encoding="utf-8")
        written.replace(self._clock)

    @contextlib.contextmanager
    def full_disk(self) -> Iterator[None]:
        """Leave no free space on the disk. The filler has no name, so `destroy` does not free it."""
        with tempfile.TemporaryFile(dir=self.home, buffering=0) as filler:
            for size in (1 << 20, 1 << 12):
                with contextlib.suppress(OSError):
                    while True:
                        filler.write(bytes(size))
            yield

    def note(self, text: str) -> None:
        """Add a line to the host's log."""
        with self.log.open("a", encoding="utf-8") as log:
            log.write(f"--- {time.time():.3f} {text.rstrip()}\n")
