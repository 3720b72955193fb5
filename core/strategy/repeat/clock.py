"""Sets the wall clock that Python code reads, for the rest of a child's life. Native code still reads the real one."""

from __future__ import annotations

import ctypes
import datetime
import gc
import time
from collections.abc import Callable
from typing import Any


class Clock:
    """Create it before the strategy is imported, which may bind `time.time` to a name of its own."""

    def __init__(self) -> None:
        self._real_ns = time.time_ns
        self._offset_ns = 0
        strftime = time.strftime
        vars(time).update(
            time=self._now_s,
            time_ns=self._now_ns,
            gmtime=self._defaulting_to_now(time.gmtime),
            localtime=self._defaulting_to_now(time.localtime),
            ctime=self._defaulting_to_now(time.ctime),
            strftime=lambda form, moment=None: strftime(form, moment or time.localtime()),
        )
        _add_class_methods(
            datetime.datetime,
            now=lambda kind, tz=None: kind.fromtimestamp(self._now_s(), tz),
            utcnow=lambda kind: kind.fromtimestamp(self._now_s(), datetime.UTC).replace(tzinfo=None),
        )
        _add_class_methods(datetime.date, today=lambda kind: kind.fromtimestamp(self._now_s()))

    def set(self, time_ns: int) -> None:
        """Let the clock run on from `time_ns`."""
        self._offset_ns = time_ns - self._real_ns()

    def _now_ns(self) -> int:
        return self._real_ns() + self._offset_ns

    def _now_s(self) -> float:
        return self._now_ns() / 1e9

    def _defaulting_to_now(self, convert: Callable[[float], Any]) -> Callable[..., Any]:
        return lambda seconds=None: convert(self._now_s() if seconds is None else seconds)


def _add_class_methods(kind: type, **functions: Callable[..., Any]) -> None:
    """Change a built-in class in place. A subclass in its stead would break native libraries, such as pandas."""
    (members,) = gc.get_referents(vars(kind))
    members.update({name: classmethod(function) for name, function in functions.items()})
    ctypes.pythonapi.PyType_Modified(ctypes.py_object(kind))
