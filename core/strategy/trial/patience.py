"""Decides how long a command waits for its trial, and tells the user what it is waiting for."""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from typing import Final

NOTICE_AFTER_S: Final = 3.0
NOTICE_EVERY_S: Final = 30.0
URGENT_MAX_S: Final = 15.0
"""How long a trial may delay a session that takes over positions with stops."""


class UrgentError(Exception):
    """The trial must end, because positions wait for their stops."""


class CancelledTrialError(Exception):
    """Another thread has cancelled the trial."""


class Patience:
    """The waiting side of one trial."""

    def __init__(
        self, say: Callable[[str], object] = lambda _: None, is_urgent: Callable[[], bool] = lambda: False
    ) -> None:
        """`is_urgent` returns whether positions wait for their stops. It is called at most once, in a long trial."""
        self.say = say
        self._is_urgent = is_urgent
        self._began_s = time.monotonic()
        self._urgent_after_s = URGENT_MAX_S
        self._notice_after_s = NOTICE_AFTER_S
        self._activity = ""
        self._is_cancelled = False

    def cancel(self) -> None:
        self._is_cancelled = True

    def wait_for(self, activity: str, *, may_skip: bool = True) -> None:
        """Note that `activity` is still running. Raises CancelledTrialError, and UrgentError if `may_skip`."""
        if self._is_cancelled:
            raise CancelledTrialError
        waited_s = time.monotonic() - self._began_s
        if activity != self._activity:
            self._activity = activity
            self._notice_after_s = waited_s + NOTICE_AFTER_S
        if waited_s >= self._notice_after_s:
            self._notice_after_s = waited_s + NOTICE_EVERY_S
            self.say(f"trying {activity} ({waited_s:.0f} s so far); Ctrl+C cancels")
        if may_skip and waited_s >= self._urgent_after_s:
            self._urgent_after_s = math.inf
            if self._is_urgent():
                raise UrgentError
