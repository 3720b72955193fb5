"""The recorder's folder `alerts/`: the queue, the last valid settings, and the lock against a second recorder."""

from __future__ import annotations

import asyncio
import contextlib
import io
import time
import zlib
from pathlib import Path
from typing import IO, Final

import msgspec

from core.model.text.plain_text import plain
from core.observe.recorder.notify.ledger import LedgerState
from core.session.settings import ConfigError, Settings, read_settings, read_text, read_toml
from core.session.store import Session
from net.bounded import MIB, read_bytes
from net.storage.files import PRIVATE, replace_file, try_lock_file

FOLDER: Final = "alerts"
LOCK_S: Final = 10.0
_LOCK_POLL_S: Final = 0.05


def queue_file(session: Session) -> Path:
    return session.directory / FOLDER / "queue"


def save_queue(path: Path, state: LedgerState) -> None:
    """Write a checksum and the queue as JSON. Raises OSError."""
    data = msgspec.json.encode(state)
    path.parent.mkdir(mode=0o700, exist_ok=True)
    replace_file(path, b"%08x\n%b" % (zlib.crc32(data), data))


def load_queue(path: Path) -> tuple[LedgerState, float]:
    """Return the stored queue and its age in seconds. Raises OSError, or ValueError if it is damaged."""
    checksum, _, data = read_bytes(path, MIB, "the alert queue").partition(b"\n")
    if checksum != b"%08x" % zlib.crc32(data):
        raise ValueError("its checksum is wrong")
    try:
        return msgspec.json.decode(data, type=LedgerState), abs(time.time() - path.stat().st_mtime)
    except msgspec.DecodeError as error:
        raise ValueError(str(error)) from None


def describe_undelivered(session: Session) -> list[str]:
    """Return lines that list the alerts which this host's stopped recorder has left in its queue."""
    try:
        state, _ = load_queue(queue_file(session))
    except FileNotFoundError:
        return []
    except (OSError, ValueError) as error:
        return [plain(f"cannot tell whether every alert was delivered, because the queue is unreadable: {error}")]
    entries = sorted(state.entries.values(), key=lambda each: each.raised_s)
    lines = [f"  {plain(each.text)}" for each in entries if each.text]
    return ["these alerts were not delivered, and wait until this session starts again:", *lines] if lines else []


def _settings_copy(session: Session) -> Path:
    return session.directory / FOLDER / "last-valid.toml"


def current_settings(session: Session) -> Settings:
    """Read `session.toml`, and keep a copy of it if it sets `on_alert` or `heartbeat_url`. Raises ConfigError."""
    settings, copy = read_settings(session.settings_file, to_run=False), _settings_copy(session)
    if copy.exists() and "on_alert" not in read_toml(session.settings_file):
        raise ConfigError(f'{session.settings_file} no longer has on_alert; to turn alerts off, write on_alert = ""')
    with contextlib.suppress(OSError):  # On a full disk the earlier copy remains.
        if settings.on_alert or settings.heartbeat_url:
            copy.parent.mkdir(mode=0o700, exist_ok=True)
            replace_file(copy, read_text(session.settings_file).encode(), mode=PRIVATE)
        else:
            copy.unlink(missing_ok=True)
    return settings


class ForgivingSession(Session):
    """A session that falls back on its last valid settings, so that a recorder can start and report the mistake."""

    def settings(self, *, to_run: bool = False) -> Settings:
        try:
            return current_settings(self)
        except ConfigError:
            if not _settings_copy(self).exists():
                raise
            return read_settings(_settings_copy(self), to_run=False)


def try_lock(session: Session, name: str = "recorder") -> IO[str] | None:
    """Return an open file that holds the lock of this name until it is closed; None if another process holds it."""
    try:
        return try_lock_file(session.folder(FOLDER) / f"{name}.lock")
    except OSError:  # A full disk must be reported, even without the lock.
        return io.StringIO()


async def wait_for_lock(session: Session) -> IO[str] | None:
    """Return the recorder's lock as `try_lock` does, but wait for a recorder that is just stopping."""
    deadline_s = time.monotonic() + LOCK_S
    while (lock := try_lock(session)) is None and time.monotonic() < deadline_s:
        await asyncio.sleep(_LOCK_POLL_S)
    return lock
