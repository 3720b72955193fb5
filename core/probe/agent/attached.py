"""The probe in a program that was already running. It leaves for good when its connection ends, for whatever reason."""

from __future__ import annotations

import atexit
import os
import sys
from functools import partial

from .carriers import CARRIERS, PROCESS_CARRIERS
from .hooks import end_exchanges, hide_exchanges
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
        self._at_fork: dict[str, Any] = {
            "before": partial(self.before_fork),
            "after_in_child": partial(self.disconnect),
        }

    def stay(self) -> None:
        """Measure the program from the calling thread until the connection ends."""
        recorder = self.recorder
        recorder.pid, recorder.on_first_cycle = os.getpid(), self.before_first_cycle
        try:
            with self.lock:
                os.register_at_fork(**self._at_fork)
                atexit.register(self.finish)
                hide_exchanges()
                self.connect()
                self.installer.resolve_all()
            if recorder.active:
                self.run()
        finally:
            self.disconnect()
            self.release()

    def release(self) -> None:
        """Drop all exchanged code. Its constants refer to the probe, and Python collects no cycle through code."""
        recorder = self.recorder
        self.scouts.release()
        for hook in list(recorder.hooks.values()):
            hook.release()
        recorder.points.taken.clear()
        recorder.on_first_cycle, recorder.watch = lambda *_: None, Recorder().watch

    def apply(self, command: dict[str, Any]) -> None:
        if self.reporter is not None and command["type"] == "leave":
            self.recorder.guarded(self.send_last, self.reporter)
            self.disconnect()
        elif self.reporter is not None:
            super().apply(command)

    def disconnect(self) -> None:
        """Undo every change to the program. The connection closes last, which confirms that to the collector."""
        if not self._at_fork:
            return
        handlers, reporter = self._at_fork.values(), self.reporter
        self._at_fork, self.reporter, self.recorder.pid = {}, None, 0
        end_exchanges(super().disconnect)
        for handler in handlers:  # Python cannot remove a fork handler, so each becomes a call of `int`.
            handler.__setstate__((int, (), None, None))
        atexit.unregister(self.finish)
        filters = getattr(sys.modules.get("warnings"), "filters", [])
        for each in [each for each in filters if getattr(each[1], "pattern", "") == FORK_WARNING]:
            filters.remove(each)
        for undo in (*self.installer.undo, self._unload):
            undo()
        if reporter is not None:
            reporter.link.close()
