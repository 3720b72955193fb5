"""Counters that several processes share through a small file.

A counter only grows until it expires, so two copies merge by taking the larger value. Each process keeps its own copy
and writes it back, which repairs a damaged or deleted file. The lock is `flock`, which the kernel releases when its
holder dies; a holder that is merely stopped is waited for briefly and then ignored.
"""

from __future__ import annotations

import json
import logging
import os
import time
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from net.storage.files import take_lock

LOCK_WAIT_S: Final = 0.05
"""The longest that a caller's event loop is blocked. The lock is normally held for less than a millisecond."""
LOCK_RETRY_S: Final = 5.0
"""After a wait for the lock times out, the process does not wait for the lock again for this long."""
_CLOCK_SLACK_S: Final = 5.0
_FILE_BYTES_MAX: Final = 1 << 16

_Entry = tuple[float, float, float]
"""A counter's value, when it was written, and when it expires (Unix seconds)."""


class SharedCounters:
    """Named counters that expire, shared among processes through a file. Use them inside `with counters.synced()`."""

    def __init__(self, file: Path | None, clock_s: Callable[[], float] = time.time) -> None:
        """Without `file`, the counters are not shared with other processes."""
        self._file = file
        self._clock_s = clock_s
        self._entries: dict[str, _Entry] = {}
        self._impatient_until_s = 0.0
        self._has_warned = False
        self.now_s = clock_s()
        """Unix time of the latest call of `synced`."""

    def get(self, name: str) -> float:
        return self._entries[name][0] if name in self._entries else 0.0

    def raise_to(self, name: str, value: float, lifetime_s: float) -> None:
        """Set a counter for `lifetime_s`, unless it is at least `value` already."""
        if value > self.get(name):
            self._entries[name] = (value, self.now_s, self.now_s + lifetime_s)

    @contextmanager
    def synced(self) -> Iterator[None]:
        """Load the counters from the shared file before the block, and save them after it. Do not await inside."""
        descriptor = self._open()
        try:
            stored = {} if descriptor is None else self._read(descriptor)
            self.now_s = now_s = self._clock_s()
            merged: dict[str, _Entry] = {}
            for name, entry in (*self._entries.items(), *stored.items()):
                # An entry from the future was written before the clock was set back, and would outlive its purpose.
                if entry[1] - _CLOCK_SLACK_S <= now_s < entry[2]:
                    merged[name] = max(entry, merged.get(name, entry))
            self._entries = merged
            yield
            if descriptor is not None and self._entries != stored:
                self._write(descriptor)
        finally:
            if descriptor is not None:
                os.close(descriptor)

    def _open(self) -> int | None:
        if self._file is None:
            return None
        try:
            if not self._file.parent.is_dir():
                self._file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            return os.open(self._file, os.O_RDWR | os.O_CREAT | os.O_NONBLOCK | os.O_NOFOLLOW, 0o600)
        except OSError as error:
            self._warn(error)
            return None

    def _lock(self, descriptor: int) -> None:
        if time.monotonic() < self._impatient_until_s:
            take_lock(descriptor)
        elif not take_lock(descriptor, wait_s=LOCK_WAIT_S):
            self._impatient_until_s = time.monotonic() + LOCK_RETRY_S

    def _read(self, descriptor: int) -> dict[str, _Entry]:
        try:
            self._lock(descriptor)
            checksum, _, text = os.pread(descriptor, _FILE_BYTES_MAX, 0).partition(b"\n")[0].partition(b" ")
            if int(checksum, 16) != zlib.crc32(text):
                return {}
            return {name: (float(a), float(b), float(c)) for name, (a, b, c) in json.loads(text).items()}
        except OSError as error:
            self._warn(error)
        except (ValueError, TypeError, AttributeError):
            pass  # The file is new or damaged; the processes' own copies refill it.
        return {}

    def _write(self, descriptor: int) -> None:
        text = json.dumps(self._entries).encode()
        line = b"%08x %b\n" % (zlib.crc32(text), text)
        try:
            os.pwrite(descriptor, line, 0)
            os.ftruncate(descriptor, len(line))
        except OSError as error:
            self._warn(error)

    def _warn(self, error: OSError) -> None:
        if not self._has_warned:
            self._has_warned = True
            logging.getLogger("tradetui").warning(
                "cannot use %s (%s), so this process counts its requests to the exchange alone; make that path a "
                "writable file, or set TRADETUI_HOME",
                self._file,
                error.strerror,
            )
