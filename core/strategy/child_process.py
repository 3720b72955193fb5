"""Controls a child process that runs a user's strategy for a trial or a repeat check.

Only a process can be stopped inside compiled code, and code that hangs or crashes in it harms neither the command nor
the monitor. The child imports the strategy at once. Its job is a pickle in an unnamed file, whose descriptor is its
last argument, and a byte on standard input announces it. The end of standard input tells the child to stop.
"""

from __future__ import annotations

import contextlib
import os
import pickle
import signal
import subprocess
import tempfile
from collections.abc import Mapping
from typing import Final

from core.session.process.module_command import module_command

POLL_S: Final = 0.01


class ChildProcess:
    """A running child, in a process group of its own. Every method may raise OSError."""

    def __init__(
        self,
        module: str,
        *arguments: str,
        environment: Mapping[str, str],
        descriptors: tuple[int, ...] = (),
        output: int = subprocess.DEVNULL,
    ) -> None:
        """The child inherits `descriptors`. To read what it prints, pass `subprocess.PIPE` as `output`."""
        with contextlib.ExitStack() as files:
            self._job_file = files.enter_context(tempfile.TemporaryFile())
            self._process = subprocess.Popen(
                module_command(module, *arguments, str(self._job_file.fileno())),
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=subprocess.STDOUT,
                pass_fds=(*descriptors, self._job_file.fileno()),
                start_new_session=True,
                env=environment,
            )
            assert self._process.stdin is not None
            self._input = files.enter_context(self._process.stdin)
            if self._process.stdout is not None:
                os.set_blocking(files.enter_context(self._process.stdout).fileno(), False)
            self._files = files.pop_all()

    def send(self, job: object) -> None:
        pickle.dump(job, self._job_file, pickle.HIGHEST_PROTOCOL)
        self._job_file.flush()
        os.lseek(self._job_file.fileno(), 0, os.SEEK_SET)
        with contextlib.suppress(BrokenPipeError):  # `wait` notices that the child has ended.
            self._input.write(b"\n")

    def wait(self, seconds: float | None = POLL_S) -> int | None:
        """Return the exit code, or None if the child still runs after `seconds`."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(seconds)
        return self._process.returncode

    def read_output(self, bytes_max: int) -> bytes:
        return (self._process.stdout and self._process.stdout.read(bytes_max)) or b""

    def interrupt(self) -> None:
        self._input.close()

    def release(self) -> None:
        """Close the files, and let the child shut down by itself."""
        self._files.close()

    def close(self) -> None:
        with self._files, contextlib.suppress(OSError):  # The group includes the workers that the strategy has started.
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()
