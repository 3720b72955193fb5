"""Records whether anybody ordered a swarm's end. A signal cannot tell that, since a shutdown sends SIGTERM too."""

from __future__ import annotations

import contextlib
from enum import StrEnum
from typing import Final

import msgspec

from core.model.phase import RunState
from core.session.store.directory import Session, read_if_intact
from net.storage.files import replace_file

_FILE: Final = "end.json"


class Ending(StrEnum):
    """How a session's last run ended. `sessions --json` and `status --json` print the values."""

    STOPPED = "stopped"
    INTERRUPTED = "interrupted"
    """The swarm shut down in good order, but nobody had ordered that."""
    CRASHED = "crashed"
    FAILED = "failed"


class EndRecord(msgspec.Struct, frozen=True):
    started_ns: int
    """The start of the run that has ended."""
    cause: str
    """Why the swarm ended although nobody ordered it; empty for an ordered end."""


def record_end(session: Session, cause: str = "") -> None:
    """Record that the current run ends by an order, or else because of `cause`."""
    if (status := session.read_swarm()) is not None:
        with contextlib.suppress(OSError):  # On a full disk, an ordered end raises an alert too.
            record = msgspec.json.encode(EndRecord(status.started_ns, cause))
            replace_file(session.directory / _FILE, record, durable=False)


def read_end(session: Session) -> EndRecord | None:
    """Return the record about the current or last run; None if there is none."""
    record = read_if_intact(session.directory / _FILE, EndRecord)
    status = session.read_swarm()
    return record if record and status and status.started_ns == record.started_ns else None


def last_ending(session: Session) -> tuple[Ending, str]:
    """Return how a session that no longer runs has ended, and the cause unless it was stopped."""
    status = session.read_swarm()
    record = read_end(session)
    cause = "" if record is None else record.cause
    if status is not None and status.run_state is RunState.FAILED:
        return Ending.FAILED, status.phase.removeprefix("failed: ")
    if status is not None and status.run_state is RunState.STOPPED:
        if RunState.of(cause) is RunState.FAILED:
            return Ending.FAILED, cause.removeprefix("failed: ")
        return (Ending.INTERRUPTED if cause else Ending.STOPPED), cause
    # A power loss can leave the status empty. A supervisor that is stopped while it imports writes none of its own.
    has_begun = session.swarm_file.exists() if status is None else bool(status.processes)
    if has_begun and not session.is_program:
        return Ending.CRASHED, cause or "it was killed, or its machine went down"
    return Ending.STOPPED, ""
