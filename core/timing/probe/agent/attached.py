"""The probe in a program that was already running. It leaves for good when its connection ends, for whatever reason."""

from __future__ import annotations

import atexit
import os
import sys

from .carriers import CARRIERS, PROCESS_CARRIERS
from .hooks import begin_hooks, end_hooks
from .lifetime import watch_forks
from .probe import FORK_WARNING, Probe, read_config
from .recording import Recorder

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any


class AttachedProbe(Probe):
    """Unlike a probe that starts with its program, this one watches neither imports, `os._exit` nor child processes."""

    def __init__(self, unload: Callable[[], None]) -> None:
        """`unload` removes this package from `sys.modules`."""
        for name in PROCESS_CARRIERS:
            del CARRIERS[name]
        super().__init__(Recorder(), read_config())
        self._unload = unload
        self._has_left = False

    def stay(self) -> None:
        """Measure the program from the calling thread until the connection ends."""
        recorder = self.recorder
        recorder.pid, recorder.on_first_cycle = os.getpid(), self.before_first_cycle
        report_end = self.threads.register()
        try:
            with self.lock:
                self.installer.undo.append(watch_forks(self.before_fork, self.after_fork))
                atexit.register(self.at_exit)
                begin_hooks(has_tries=False)
                self.connect()
                self.installer.resolve_all()
            if recorder.active:
                self.run()
        finally:
            self.leave()
            self.release()
            atexit.unregister(self.at_exit)
            report_end()

    def after_fork(self) -> None:
        self.forget_threads()
        self.leave()

    def apply(self, command: dict[str, Any]) -> None:
        if self.reporter is not None and command["type"] == "leave":
            self.recorder.guarded(self.send_last, self.reporter)
            self.disconnect()
        elif self.reporter is not None:
            super().apply(command)

    def disconnect(self) -> None:
        self.leave()

    def leave(self) -> None:
        """Undo every change to the program. The connection closes last, which confirms that to the collector."""
        if self._has_left:
            return
        self._has_left = True
        reporter = self.reporter
        self.reporter = None
        self.recorder.pid = 0
        end_hooks(super().disconnect)
        filters = getattr(sys.modules.get("warnings"), "filters", [])
        for each in [each for each in filters if getattr(each[1], "pattern", "") == FORK_WARNING]:
            filters.remove(each)
        self.installer.undo_all()
        self._unload()
        if reporter is not None:
            reporter.link.close()
