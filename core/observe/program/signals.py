"""Makes signals reach a child in the foreground exactly as they would without this process in between.

The child shares our process group, so it keeps the terminal and job control. A signal to the group, such as Ctrl-C,
reaches it directly; a signal to our process id must be forwarded. Forwarding both would interrupt a bot's clean-up with
a second Ctrl-C. A receiver cannot distinguish the two, so a witness process in the same group reports what it received.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import resource
import signal
import subprocess
import sys
from collections.abc import Callable
from typing import Final, NoReturn

RELAYED: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2)
GROUP_DELAY_S: Final = 0.02
"""How long a signal to a group may take to reach all its members."""

_WITNESS: Final = """
import os, signal
while request := os.read(0, 1):
    is_pending = request[0] in signal.sigpending()
    if is_pending:
        signal.sigwait([request[0]])
    os.write(1, bytes([is_pending]))
"""


class SignalRelay:
    """Forwards this process's signals to the profiled child process.

    Create it before starting the child. Otherwise a signal in between would end only this process.
    """

    def __init__(self, child_pid: Callable[[], int | None]) -> None:
        """`child_pid` returns None once the child has ended."""
        self._child_pid = child_pid
        # An ignored signal stays ignored, so that the child inherits that, as under nohup.
        self._numbers = [number for number in RELAYED if signal.getsignal(number) is not signal.SIG_IGN]
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, RELAYED)  # The witness inherits the mask.
        try:
            self._witness = subprocess.Popen(
                [sys.executable, "-I", "-S", "-c", _WITNESS],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                bufsize=0,
            )
            loop = asyncio.get_running_loop()
            for number in self._numbers:
                loop.add_signal_handler(number, loop.call_later, GROUP_DELAY_S, self._relay, number)
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    def _relay(self, number: int) -> None:
        pid = self._child_pid()
        if pid is not None:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                if not self._reached_group(number) or os.getpgid(pid) != os.getpgrp():
                    os.kill(pid, number)

    def _reached_group(self, number: int) -> bool:
        assert self._witness.stdin is not None
        assert self._witness.stdout is not None
        try:
            self._witness.stdin.write(bytes([number]))
            return self._witness.stdout.read(1) == b"\x01"
        except (OSError, ValueError):  # Without a witness, forward it: a duplicate is better than a loss.
            return False

    def close(self) -> None:
        """End the helper process that detects group signals. The handlers stay, so that the results can be written."""
        self._witness.kill()
        self._witness.communicate()


def shell_code(exit_code: int) -> int:
    """Return an exit code as a shell reports it: 128 plus the number of the signal, if one ended the process."""
    return exit_code if exit_code >= 0 else 128 - exit_code


def end_like(exit_code: int) -> NoReturn:
    """Exit with the child's exit code, or die of its signal, so that a calling shell script stops on Ctrl-C."""
    if exit_code < 0:
        sys.stderr.flush()
        with contextlib.suppress(OSError, ValueError):  # Python reports a refused limit as ValueError.
            resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # Our core dump would replace the child's.
        with contextlib.suppress(OSError):  # SIGKILL has no handler to reset.
            signal.signal(-exit_code, signal.SIG_DFL)
        os.kill(os.getpid(), -exit_code)
    sys.exit(shell_code(exit_code))
