"""Runs the check of a user's strategies in a child process, with limits on the time that an import may take.

Only a process can be stopped inside compiled code, and an import that hangs or crashes then harms neither the command
nor the monitor. The child's own timers end it, so it never outlives a killed parent for long. Its report is a file: a
line of JSON before each import, then one with the verdict or, if a timer ended it, faulthandler's stack dump.
"""

from __future__ import annotations

import contextlib
import faulthandler
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Generator, Sequence
from typing import IO, Any, Final

from core.runtime.module_command import module_command
from core.runtime.settings import ConfigError
from core.runtime.strategy_source import StrategySource
from net.bounded import KIB

IMPORT_CPU_MAX_S: Final = 12.0
IMPORT_MAX_S: Final = 40.0
"""Limit on an import's elapsed time; it catches imports that sleep or block."""
POLL_S: Final = 0.02
PRINTED_BYTES_MAX: Final = 64 * KIB
REMEDY: Final = "move slow work into start()"

_START_MAX_S: Final = 20.0
"""Margin on the parent's deadline for the child. That deadline applies only if a strategy disables the child's
timers."""
_TIMERS: Final = {signal.SIGPROF: signal.ITIMER_PROF, signal.SIGALRM: signal.ITIMER_REAL}


class UnloadableError(ConfigError):
    """A strategy's import failed in a way that a node survives, so a session could still apply its stops."""


def run_trial(module: str, arguments: Sequence[str], sources: Sequence[StrategySource]) -> Generator[None, None, Any]:
    """Test-load the strategies in a child process that runs `module`, which must call `serve_trial`.

    Yields repeatedly while the child runs; closing the generator kills it. Returns the result of the child's check.
    Raises ConfigError if the child rejects a strategy, crashes or times out.
    """
    request = {"arguments": arguments, "path": list(map(str, sys.path)), "limits_s": (IMPORT_CPU_MAX_S, IMPORT_MAX_S)}
    deadline_s = time.monotonic() + _START_MAX_S + len(sources) * IMPORT_MAX_S
    printed = bytearray()
    with tempfile.TemporaryFile() as report:
        with subprocess.Popen(
            [*module_command(module), json.dumps(request | {"report": report.fileno()})],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            pass_fds=[report.fileno()],
        ) as child:
            assert child.stdout is not None
            os.set_blocking(child.stdout.fileno(), False)
            try:
                while (code := child.poll()) is None and time.monotonic() < deadline_s:
                    _drain(child.stdout, printed)
                    yield
            finally:
                child.kill()
            _drain(child.stdout, printed)
        report.seek(0)
        text = report.read().decode(errors="replace")
    state: dict[str, Any] = {"importing": 0}
    for line in text.splitlines():
        if line.startswith("{"):
            state |= json.loads(line)
    if printed:
        cut = f"\n(only the first {PRINTED_BYTES_MAX:,} bytes are shown)\n" if len(printed) > PRINTED_BYTES_MAX else ""
        sys.stderr.write(printed[:PRINTED_BYTES_MAX].decode(errors="replace") + cut)
    refusal = state["refusal"] if "refusal" in state else _stopped(sources[state["importing"]], code, text)
    if state.get("is_unloadable"):
        raise UnloadableError(refusal)
    if refusal:
        raise ConfigError(refusal)
    return state["result"]


def _drain(pipe: IO[bytes], printed: bytearray) -> None:
    with contextlib.suppress(BlockingIOError):
        printed += os.read(pipe.fileno(), PRINTED_BYTES_MAX)
        del printed[PRINTED_BYTES_MAX + 1 :]


def _stopped(source: StrategySource, code: int | None, stack: str) -> str:
    """Return the error message for a strategy whose import timed out or crashed the child process.
    `code` is the child's exit code, or None if the parent killed it."""
    place = source.module
    if source.file is not None:
        frame = re.search(rf'File "(?:.*/)?{re.escape(source.file.name)}", line (\d+)', stack)
        place = f"{source.file.name}, line {frame[1]}" if frame else source.file.name
    if code == -signal.SIGPROF:
        what = f"took more than {IMPORT_CPU_MAX_S:g} s of CPU time and was stopped; {REMEDY}"
    elif code is None or code == -signal.SIGALRM:
        what = f"took more than {IMPORT_MAX_S:g} s and was stopped; {REMEDY}"
    else:
        what = f"ended the process ({signal.strsignal(-code) if code < 0 else f'exit code {code}'})"
    return f"--strategy: {place}: the import {what}"


def serve_trial(check: Callable[..., object]) -> None:
    """In the child: call `check(importing, *arguments)`, report its JSON result or its ConfigError, and exit.

    `check` calls `importing(index)` before it imports each strategy, which restarts the timers.
    """
    request = json.loads(sys.argv.pop())
    sys.path += [folder for folder in request["path"] if folder not in sys.path]
    report = request["report"]

    def write(**values: object) -> None:
        os.write(report, json.dumps(values).encode() + b"\n")

    def importing(index: int) -> None:
        write(importing=index)
        for timer, limit_s in zip(_TIMERS.values(), request["limits_s"], strict=True):
            signal.setitimer(timer, limit_s)

    signal.signal(signal.SIGINT, signal.SIG_DFL)
    for number in _TIMERS:
        signal.signal(number, signal.SIG_DFL)
        faulthandler.register(number, report, chain=True)
    try:
        result = check(importing, *request["arguments"])
    except ConfigError as error:
        write(refusal=str(error), is_unloadable=isinstance(error, UnloadableError))
    else:
        write(refusal="", result=result)
    with contextlib.suppress(OSError, ValueError):
        sys.stdout.flush()
    os._exit(0)  # threads that a strategy started must not keep the child alive
