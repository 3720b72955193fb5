"""Tracks whether anybody is watching a demonstration, so that a forgotten one does not run at full speed for ever.

A swarm is a demonstration while its session has the folder `attendance`. Each monitor holds an exclusive lock on a file
of its own in that folder. The system releases the lock however the monitor ends, so a monitor that crashes or loses its
window has nothing to send.
"""

from __future__ import annotations

import contextlib
import math
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

from core.market.pace import seconds_per_step
from net.storage.files import take_lock

if TYPE_CHECKING:
    from core.session.settings import Settings
    from core.session.store.directory import Session

UNATTENDED_INTERVAL_S: Final = 10.0
"""Interval between the cycles of an unattended demonstration. After 30 s without a cycle, an alert is raised."""
UNATTENDED_PACE: Final = f"one cycle every {UNATTENDED_INTERVAL_S:g} s"


def runs_endlessly_at_full_speed(settings: Settings) -> bool:
    """Return whether the swarm repeats recorded prices at the embedded venue, with no pace and no last cycle."""
    is_simulated = not settings.market and not settings.venue_address
    is_paced = seconds_per_step(settings.pace) > 0
    return is_simulated and not is_paced and not settings.cycles


class Attendance:
    """Records and checks who is watching one session."""

    def __init__(self, session: Session) -> None:
        self._folder = session.directory / "attendance"

    @property
    def is_required(self) -> bool:
        return self._folder.is_dir()

    def require(self) -> None:
        """Make the swarm slow down whenever nobody is watching. Raises OSError."""
        self._folder.mkdir(mode=0o700, exist_ok=True)

    def waive(self) -> None:
        """Let the swarm run at full speed while nobody is watching."""
        shutil.rmtree(self._folder, ignore_errors=True)

    @contextlib.contextmanager
    def attending(self) -> Iterator[None]:
        """Count this process as watching while the block runs."""
        with contextlib.ExitStack() as stack:
            # Only a demonstration has the folder. After any other error, the captions show that it is still slowed.
            with contextlib.suppress(OSError):
                descriptor, name = tempfile.mkstemp(dir=self._folder)
                file = stack.enter_context(open(descriptor, "wb"))
                stack.callback(Path(name).unlink, missing_ok=True)
                take_lock(file, wait_s=math.inf)
            yield

    def is_unattended(self) -> bool:
        """Return whether the swarm is a demonstration that nobody is watching."""
        try:
            for path in self._folder.iterdir():
                with path.open("rb") as file:
                    if not take_lock(file, shared=True):
                        return False
        except OSError:  # There is no folder, or the file system has no locks.
            return False
        return True
