"""Follows one run of a trial: what its child process reports and prints."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
import threading
from typing import Final

import msgspec

from core.session.process.module_command import environment_of, with_user_threads
from core.session.strategy_source import StrategySource
from core.strategy.child_process import POLL_S, ChildProcess
from core.strategy.trial.messages import Report, Request
from net.bounded import KIB, MIB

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
        self.exit_code: int | None = None
        environment = environment_of("trial") | {"PYTHONUNBUFFERED": "1"}
        self._report_file = tempfile.TemporaryFile()  # noqa: SIM115 (`close` closes it)
        self.child = ChildProcess(
            "core.strategy.trial.child",
            msgspec.json.encode(request).decode(),
            str(self._report_file.fileno()),
            # Starting the threads would only delay a strategy that uses no library for training.
            environment=with_user_threads(environment) if request.records_files else environment,
            descriptors=(self._report_file.fileno(),),
            output=subprocess.PIPE,
        )
        """Its job is the `Inputs`, or None to end after the import."""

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

    def poll(self) -> bool:
        """Wait briefly, update `report`, and return whether the child is still working."""
        self._wait(POLL_S)
        return self.exit_code is None and not self.report.has_ended

    def _wait(self, seconds: float) -> None:
        self.exit_code = self.child.wait(seconds)
        known = len(self._written)
        while more := os.pread(self._report_file.fileno(), MIB, len(self._written)):
            self._written += more
        if len(self._written) > known and (lines := re.findall(rb"^\{.*\n", self._written, re.MULTILINE)):
            self.report = msgspec.json.decode(lines[-1], type=Report)
        self._printed += self.child.read_output(PRINTED_BYTES_MAX)
        del self._printed[: -PRINTED_BYTES_MAX - 1]

    def close(self) -> None:
        """Stop a child that is still working. One that has finished shuts down in the background."""
        if self._report_file.closed:
            return
        with self._report_file:
            if self.report.has_ended:
                self.child.release()
                threading.Thread(target=self._reap, name="trial", daemon=True).start()
                return
            try:
                self.child.interrupt()
                self._wait(STOP_MAX_S)
            finally:
                self.child.close()
                self._reap()

    def _reap(self) -> None:
        self.child.wait(None)
        if self.request.copy_folder:
            shutil.rmtree(self.request.copy_folder, ignore_errors=True)
