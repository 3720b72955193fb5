"""Lists the sessions below the home directory, and removes old ones.

Automatic removal never touches a session that is in use. It also keeps a session that traded at an outside venue or on
live prices, which cannot be repeated, and a session whose settings cannot be read. A start removes only sessions of its
own kind, so demonstrations and profiles never displace each other.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from core.session.settings import ConfigError, read_toml
from core.session.store import Session, SessionError, sessions_root
from core.session.store.ending import Ending, last_ending
from core.session.store.use import OtherProcesses, exclusive

State = Literal["running", "in use"] | Ending
Venue = Literal["embedded", "outside", "unknown", "none"]


@dataclass(frozen=True, slots=True)
class StoredSession:
    """One session below the home directory."""

    directory: Path
    age_s: float
    """Time since the session last started or stopped. Negative if the clock has been set back since."""
    state: State
    """`running` if a supervisor runs the session; `in use` if only a monitor or a manually started process uses it."""
    venue: Venue
    """Where the session traded; `none` for a profiled program."""
    has_live_prices: bool = False

    @property
    def is_active(self) -> bool:
        return self.state in ("running", "in use")

    @property
    def is_disposable(self) -> bool:
        """Whether the session may be removed without `--force`."""
        # A joined host's folder holds the only copy of its key.
        return not self.is_active and self.venue in ("embedded", "none") and not Session(self.directory).is_joined

    def size_bytes(self) -> int:
        total = 0
        for folder, _, files in os.walk(self.directory):
            for name in files:
                with contextlib.suppress(OSError):  # A running swarm replaces files.
                    total += os.lstat(os.path.join(folder, name)).st_size
        return total


def _directories() -> list[Path]:
    """Return the session directories, skipping symbolic links to sessions that the user keeps elsewhere."""
    return [file.parent for file in sessions_root().glob("*/session.toml") if not file.parent.is_symlink()]


def stored_sessions() -> list[StoredSession]:
    """Return the sessions below the home directory, newest first."""
    others, found = OtherProcesses(), []
    for directory in _directories():
        with contextlib.suppress(FileNotFoundError):  # Another command is removing it.
            session = Session(directory)
            age_s = time.time() - _started_or_stopped_s(session)
            state = _state(session, others)
            found.append(StoredSession(directory, age_s, state, _venue(session), _has_live_prices(session)))
    # A session dated in the future was made before the clock was set back, so it is older than the rest.
    return sorted(found, key=lambda each: (each.age_s < 0, each.age_s))


def _started_or_stopped_s(session: Session) -> float:
    """Return the Unix time at which a running session started, or at which any other last wrote its own records.

    The folder's timestamp serves only for a session that never ran: a report changes it, and trading does not.
    """
    if (status := session.running()) is not None:
        return status.started_ns / 1e9
    written_s = []
    for pattern in ("swarm.json", "recording.duckdb*", "node-*/*"):
        for file in session.directory.glob(pattern):
            with contextlib.suppress(OSError):
                written_s.append(file.stat().st_mtime)
    return max(written_s, default=session.directory.stat().st_mtime)


def _state(session: Session, others: OtherProcesses) -> State:
    if session.running() is not None:
        return "running"
    with contextlib.suppress(PermissionError), exclusive(session.directory) as free:
        if not free:
            return "in use"
    if others.use(session.directory):
        return "in use"
    return last_ending(session)[0]


def _venue(session: Session) -> Venue:
    if session.is_program:
        return "none"
    try:
        settings = read_toml(session.settings_file)
    except ConfigError:
        return "unknown"
    if settings.get("venue_address"):
        return "outside"
    # The settings may have been edited or truncated. A journal without a `venue` folder implies an outside venue.
    has_journal = any(session.directory.glob("gateway/*.sqlite"))
    return "unknown" if has_journal and not (session.directory / "venue").is_dir() else "embedded"


def _has_live_prices(session: Session) -> bool:
    if session.is_program:
        return False
    try:
        return session.market_folder.is_dir() or bool(read_toml(session.settings_file).get("market"))
    except ConfigError:
        return False  # Its venue is unknown, so it is never removed automatically.


def remove_session(stored: StoredSession) -> None:
    """Delete a session's directory. Raises SessionError if it is in use or cannot be deleted."""
    directory = stored.directory
    try:
        with exclusive(directory) as free:
            if stored.is_active or not free:
                remedy = "close its monitors and end the processes that were started by hand"
                if stored.state == "running":
                    remedy = f"`tradetui stop {directory.name}` stops it"
                raise SessionError(f"session {directory.name} is in use; {remedy}")
            shutil.rmtree(directory)
    except OSError as error:
        raise SessionError(f"{directory} could not be removed completely: {error}") from None


def trim_recordings(earlier: Sequence[Session], mb_max: int) -> list[str]:
    """Delete the recordings of a bot's `earlier` sessions, newest first, that exceed `mb_max` together.

    The first is always kept. Neither the ledger nor `verify` needs a recording. Return messages for the user.
    """
    removed = []
    sentences = []
    total_bytes = 0
    for session in earlier:
        files = list(session.directory.glob(f"{session.recording_file.name}*"))
        try:
            total_bytes += sum(file.stat().st_size for file in files if file.is_file())
            if not files or session is earlier[0] or total_bytes <= mb_max * 1_000_000:
                continue
            with exclusive(session.directory) as free:
                if free:  # Otherwise a replay has it open, and the next takeover tries again.
                    for file in filter(Path.is_file, files):
                        file.unlink()
                    removed.append(session.directory.name)
        except OSError as error:
            sentences.append(f"the recording of session {session.directory.name} could not be removed: {error}")
    if removed:
        sentences.append(
            f"removed the recording, but not the trades, of {', '.join(removed)}: this bot's earlier sessions keep "
            f"{mb_max:,} MB of recordings together (recording_mb_max)"
        )
    return sentences


def prune_sessions(kept: int, *, programs: bool = False) -> list[str]:
    """Delete the disposable sessions of one kind except the newest `kept`, and return messages for the user.

    The kinds are profiled `programs` and swarms on recorded prices. 0 deletes none.
    """
    if not kept or len(_directories()) <= kept:
        return []
    removed, sentences = [], []
    disposable = [each for each in stored_sessions() if each.is_disposable]
    alike = [each for each in disposable if (each.venue == "none") == programs and not each.has_live_prices]
    for stored in alike[kept:]:
        try:
            remove_session(stored)
        except SessionError as error:
            if stored.directory.exists():  # Otherwise another start removed it, and reports that.
                sentences.append(str(error))
        else:
            removed.append(stored.directory.name)
    if removed:
        count = f"{len(removed)} old session{'s' if len(removed) > 1 else ''}"
        sentences.append(f"removed {count} (kept_sessions = {kept}; 0 keeps all): {', '.join(removed)}")
    return sentences
