"""Child processes of benchmarks.

A worker prints one line when it is ready. It then responds to each line of JSON on its standard input with one line of
JSON, and exits when its standard input closes.
"""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any, Final

from core.lab.bench.harness import scratch
from core.session.process.module_command import ONE_THREAD
from core.session.process.process_care import processor_s, resident_bytes
from core.session.store import SessionError

ANSWER_TIMEOUT_S: Final = 180.0
STOP_TIMEOUT_S: Final = 5.0
_LINE_BYTES_MAX: Final = 1 << 24


class ClusterError(RuntimeError):
    """A benchmark process failed. The message names it, and quotes its error output if it exited or hung."""


class Worker:
    """A running child process. Its methods raise ClusterError if it exits or does not respond in time."""

    def __init__(self, name: str, process: asyncio.subprocess.Process, errors: Path) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        self.name = name
        self.process = process
        self._stdin, self._stdout, self._errors = process.stdin, process.stdout, errors
        self._turn = asyncio.Lock()

    @classmethod
    async def spawn(
        cls, name: str, command: Sequence[str], errors: Path, environment: Mapping[str, str] = os.environ
    ) -> Worker:
        """Start `command`, and append its error output to the file `errors`."""
        pipe, variables = asyncio.subprocess.PIPE, {**environment, **ONE_THREAD}
        with errors.open("ab") as file:
            process = await asyncio.create_subprocess_exec(
                *command, stdin=pipe, stdout=pipe, stderr=file, env=variables, limit=_LINE_BYTES_MAX
            )
        return cls(name, process, errors)

    async def ready(self) -> bytes:
        """Wait for the worker's first line, and return it."""
        async with self._turn:
            return await self._line(ANSWER_TIMEOUT_S)

    async def ask(self, timeout_s: float = ANSWER_TIMEOUT_S, **command: Any) -> dict[str, Any]:
        """Send a command and return the response. An error response also raises ClusterError."""
        async with self._turn:
            if not self._stdin.is_closing():
                self._stdin.write(json.dumps(command).encode() + b"\n")
            reply: dict[str, Any] = json.loads(await self._line(timeout_s))
        if "error" in reply:
            raise ClusterError(f"{self.name}: {reply['error']}")
        return reply

    async def _line(self, timeout_s: float) -> bytes:
        try:
            async with asyncio.timeout(timeout_s):
                line = await self._stdout.readline()
        except TimeoutError:
            raise self.failure(f"did not respond within {timeout_s:g} s") from None
        if not line:
            raise self.failure("has exited")
        return line

    def failure(self, what: str) -> ClusterError:
        """Return the error that says `what` happened, with the last line of the worker's error output."""
        lines = self._errors.read_text(errors="replace", encoding="utf-8").strip().splitlines()
        return ClusterError(f"the process of {self.name} {what}" + (f": {lines[-1][:300]}" if lines else ""))

    async def stop(self, timeout_s: float = STOP_TIMEOUT_S) -> None:
        """Close the worker's standard input, and kill the worker if it still runs after `timeout_s` (0: at once)."""
        if timeout_s:
            self._stdin.close()
            with suppress(TimeoutError):
                await asyncio.wait_for(self.process.wait(), timeout_s)
        if self.process.returncode is None:
            self.process.kill()
        await self.process.wait()


@asynccontextmanager
async def running_worker(
    name: str, command: Sequence[str], environment: Mapping[str, str] = os.environ, stop_s: float = STOP_TIMEOUT_S
) -> AsyncIterator[Worker]:
    """Start a worker without waiting until it is ready. On exit, give it `stop_s` seconds to end."""
    with scratch() as folder:
        worker = await Worker.spawn(name, command, folder / "errors", environment)
        try:
            yield worker
        finally:
            await worker.stop(stop_s)


async def answer_commands(answer: Callable[[dict[str, Any]], Awaitable[dict[str, Any]]]) -> None:
    """Run in a worker: report readiness, then respond to commands until standard input closes."""
    reader = asyncio.StreamReader(limit=_LINE_BYTES_MAX)
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    print("ready", flush=True)
    while line := await reader.readline():
        try:
            reply = await answer(json.loads(line))
        except (ValueError, RuntimeError, TimeoutError) as error:
            reply = {"error": f"{type(error).__name__}: {error}"}
        print(json.dumps(reply), flush=True)


def run_watched(name: str, command: Sequence[str]) -> tuple[str, float, float]:
    """Run `command`, and return its output, its peak memory in MB and its CPU seconds. Raises SessionError."""
    peak_bytes, used_s = 0, 0.0
    with tempfile.TemporaryFile("w+", encoding="utf-8") as file:
        with subprocess.Popen(command, stdout=file, stderr=file) as process:
            while process.poll() is None:
                with suppress(OSError):
                    peak_bytes, used_s = max(peak_bytes, resident_bytes(process.pid)), processor_s(process.pid)
                time.sleep(0.02)
        file.seek(0)
        output = file.read()
    if process.returncode:
        raise SessionError(f"{name} ended with exit code {process.returncode}: {output[-1_000:]}")
    return output, peak_bytes / 1e6, used_s
