"""The entry point of the trial's child process. It imports neither the settings nor numba, which would delay a start.

The end of its standard input interrupts the user's code as Ctrl+C would, so the child also ends with a killed parent.
"""

from __future__ import annotations

import atexit
import contextlib
import faulthandler
import os
import pickle
import shutil
import signal
import sys
import threading
import time
from typing import Final

import msgspec

from core.session.project.recorder import FileRecorder
from core.strategy.trial.calls import Calls
from core.strategy.trial.messages import Inputs, Report, Request
from core.strategy.user.process_exit import HANDLERS_MAX_S, THREADS_MAX_S, limited_exit
from kernels.readiness import TRADING, postpone

_EXIT_MAX_S: Final = THREADS_MAX_S + HANDLERS_MAX_S + 2.0


class _Child:
    def __init__(self, request: Request, *, report_file: int, inputs_file: int) -> None:
        self._request = request
        self._report_file = report_file
        self._inputs_file = inputs_file
        self._report = Report()
        self._recorder = FileRecorder() if request.records_files else None
        self._has_inputs = threading.Event()
        self._is_stopped = False
        self._pid = os.getpid()

    def run(self) -> None:
        atexit.register(self._remove_copy)  # The user's handlers run earlier, and may still use the copy.
        parent = os.dup(0)
        _discard(0)  # As on a node, `input()` fails instead of waiting.
        calls = Calls(self._request, self._report, self._publish)
        with contextlib.suppress(KeyboardInterrupt), self._recorder or contextlib.nullcontext():
            threading.Thread(target=self._follow_parent, args=(parent,), name="trial", daemon=True).start()
            if calls.load() and (inputs := self._read_inputs()) is not None:
                calls.run(inputs)
        with contextlib.suppress(OSError, ValueError):
            sys.stdout.flush()
        _discard(1, 2)  # The parent stops reading, and a broken pipe would fail the user's `atexit` handlers.
        self._report.has_ended = True
        self._publish()

    def _read_inputs(self) -> Inputs | None:
        self._has_inputs.wait()
        with open(self._inputs_file, "rb") as file:
            inputs: Inputs | None = pickle.load(file)
        return inputs

    def _publish(self) -> None:
        if self._is_stopped:  # What the interrupt causes is no failure of the strategy.
            return
        if self._recorder is not None:
            self._report.usage = self._recorder.usage()
            self._recorder.resume_tracing()
        os.write(self._report_file, msgspec.json.encode(self._report) + b"\n")

    def _follow_parent(self, pipe: int) -> None:
        while os.read(pipe, 1):
            self._has_inputs.set()
        if not self._report.has_ended:
            with contextlib.suppress(RuntimeError):  # The strategy opened a file while the recorder listed them.
                self._publish()
            self._is_stopped = True
            faulthandler.dump_traceback(self._report_file)
            signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGINT)
        time.sleep(_EXIT_MAX_S)
        self._remove_copy()
        os.killpg(self._pid, signal.SIGKILL)

    def _remove_copy(self) -> None:
        if self._request.copy_folder and os.getpid() == self._pid:
            shutil.rmtree(self._request.copy_folder, ignore_errors=True)


def _discard(*descriptors: int) -> None:
    with open(os.devnull, "r+b") as null:
        for descriptor in descriptors:
            os.dup2(null.fileno(), descriptor)


def main() -> None:
    inputs_file = int(sys.argv.pop())
    report_file = int(sys.argv.pop())
    request = msgspec.json.decode(sys.argv.pop(), type=Request)
    sys.path += [folder for folder in request.search_path if folder not in sys.path]
    sys.dont_write_bytecode = True  # A run in place leaves nothing in the user's project.
    postpone(TRADING)  # For one call of `market.indicators`, numpy is faster than loading a kernel.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    faulthandler.enable(report_file)
    for number in (signal.SIGPROF, signal.SIGALRM):
        signal.signal(number, signal.SIG_DFL)
        faulthandler.register(number, report_file, chain=True)
    with limited_exit():
        _Child(request, report_file=report_file, inputs_file=inputs_file).run()


if __name__ == "__main__":
    main()
