"""Controls one child process of a trial.

Only a process can be stopped inside compiled code, and code that hangs or crashes in it harms neither the command nor
the monitor.
"""

from __future__ import annotations

import contextlib
import os
import pickle
import re
import shutil
import signal
import subprocess
import tempfile
import threading
from typing import Final

import msgspec

from core.runtime.module_command import environment_of, module_command, with_user_threads
from core.runtime.strategy_source import StrategySource
from core.strategy.trial.messages import Inputs, Report, Request
from net.bounded import KIB, MIB

POLL_S: Final = 0.01
STOP_MAX_S: Final = 2.0
"""How long an interrupted child may take to shut down."""
PRINTED_BYTES_MAX: Final = 64 * KIB


class TrialProcess:
    """A running child, and what it has reported so far."""

    def __init__(self, request: Request) -> None:
        """Start the child, which imports the strategies at once. Raises OSError."""
        self.request = request
        self.report = Report()
        self._written = bytearray()
        """The content of the report file: lines of JSON, and the stacks of a child that was stopped or has crashed."""
        self._printed = bytearray()
        environment = environment_of("trial") | {"PYTHONUNBUFFERED": "1"}
        with contextlib.ExitStack() as files:
            self._report_file = files.enter_context(tempfile.TemporaryFile())
            self._inputs_file = files.enter_context(tempfile.TemporaryFile())
            descriptors = (self._report_file.fileno(), self._inputs_file.fileno())
            arguments = (*map(str, descriptors), msgspec.json.encode(request).decode())
            self._child = subprocess.Popen(
                module_command("core.strategy.trial.child", *arguments),
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                pass_fds=descriptors,
                start_new_session=True,
                # Starting the threads would only delay a strategy that uses no library for training.
                env=with_user_threads(environment) if request.records_files else environment,
            )
            assert self._child.stdin is not None
            assert self._child.stdout is not None
            self._input = files.enter_context(self._child.stdin)
            self._output = files.enter_context(self._child.stdout)
            os.set_blocking(self._output.fileno(), False)
            self._files = files.pop_all()

    @property
    def exit_code(self) -> int | None:
        return self._child.returncode

    @property
    def printed(self) -> str:
        """The end of the child's output."""
        text = self._printed[-PRINTED_BYTES_MAX:].decode(errors="replace").rstrip()
        if len(self._printed) > PRINTED_BYTES_MAX:
            return f"(only the last {PRINTED_BYTES_MAX:,} bytes of the strategy's output are shown)\n{text}"
        return text

    def place(self, source: StrategySource) -> str:
        """Name the strategy and, if it is known, the line at which it was stopped."""
        if source.file is None:
            return source.module
        pattern = rf'^ +File "(?:.*/)?{re.escape(source.file.name)}", line (\d+)'
        frame = re.search(pattern, self._written.decode(errors="replace"), re.MULTILINE)
        return f"{source.file.name}, line {frame[1]}" if frame else source.file.name

    def send(self, inputs: Inputs | None) -> None:
        """Let the child call the strategies or, without `inputs`, end after their import. Raises OSError."""
        pickle.dump(inputs, self._inputs_file, pickle.HIGHEST_PROTOCOL)
        self._inputs_file.flush()
        os.lseek(self._inputs_file.fileno(), 0, os.SEEK_SET)
        with contextlib.suppress(BrokenPipeError):  # `poll` notices that the child has ended.
            self._input.write(b"\n")

    def poll(self) -> bool:
        """Wait briefly, update `report`, and return whether the child is still working."""
        self._wait(POLL_S)
        return self.exit_code is None and not self.report.has_ended

    def _wait(self, seconds: float) -> None:
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._child.wait(seconds)
        known = len(self._written)
        while more := os.pread(self._report_file.fileno(), MIB, len(self._written)):
            self._written += more
        if len(self._written) > known and (lines := re.findall(rb"^\{.*\n", self._written, re.MULTILINE)):
            self.report = msgspec.json.decode(lines[-1], type=Report)
        self._printed += self._output.read(PRINTED_BYTES_MAX) or b""
        del self._printed[: -PRINTED_BYTES_MAX - 1]

    def close(self) -> None:
        """Stop a child that is still working. One that has finished shuts down in the background."""
        if self._input.closed:
            return
        with self._files:
            self._input.close()
            if self.report.has_ended:
                threading.Thread(target=self._reap, name="trial", daemon=True).start()
                return
            try:
                self._wait(STOP_MAX_S)
            finally:
                with contextlib.suppress(OSError):  # The group includes the workers that the strategy has started.
                    os.killpg(self._child.pid, signal.SIGKILL)
                self._reap()

    def _reap(self) -> None:
        self._child.wait()
        if self.request.copy_folder:
            shutil.rmtree(self.request.copy_folder, ignore_errors=True)
