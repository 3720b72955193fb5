"""The files that a member serves, and a snapshot of them that can be read page by page while the member runs.

A request names a group of files (`Part`), never a path. Both sides accept only the names that `FILES` lists for that
group. So a client cannot read keys, settings or secrets, and a member cannot make the client write elsewhere.
"""

from __future__ import annotations

import contextlib
import hashlib
import re
import shutil
import sqlite3
import subprocess
import tempfile
from collections.abc import Callable
from enum import StrEnum
from pathlib import Path
from typing import Final

PAGE_BYTES: Final = 32_768
"""Size of a page. Sending one occupies a member's event loop for a few milliseconds."""
PAGES_MAX: Final = 256
"""Maximum number of pages that one request may compare."""
COPIES_MAX: Final = 3


class Part(StrEnum):
    """A group of a member's files that a client can download. `verify` needs the first three copied in this order."""

    VENUE = "venue"
    LOG = "log"
    JOURNAL = "journal"
    RECORDING = "recording"
    PRICES = "prices"


def _copy_database(source: Path, target: Path) -> None:
    with (
        contextlib.closing(sqlite3.connect(f"{source.as_uri()}?mode=ro", uri=True)) as theirs,
        contextlib.closing(sqlite3.connect(target)) as ours,
    ):
        theirs.backup(ours)


def _copy_retired_database(source: Path, target: Path) -> None:
    try:
        _copy_database(source, target)
    except sqlite3.Error:  # the database was retired because of this damage
        shutil.copyfile(source, target)


def _copy_recording(source: Path, target: Path) -> None:
    """Copy the recording with `cp`, because closing the file in the recorder's process would drop DuckDB's lock."""
    for _ in range(COPIES_MAX):
        written_ns = source.stat().st_mtime_ns
        copied = subprocess.run(["cp", source, target], capture_output=True, text=True, check=False)
        if copied.returncode:
            raise OSError(copied.stderr.strip())
        log = Path(f"{target}.wal")
        log.write_bytes(b"")
        with contextlib.suppress(FileNotFoundError):
            shutil.copyfile(f"{source}.wal", log)
        if source.stat().st_mtime_ns == written_ns:
            return
    raise OSError(f"{source.name} changed each time that it was copied; try again")


def _copied_above(source: Path, target: Path) -> None:
    """Do nothing, because `_copy_recording` has already copied this file."""


FILES: Final[dict[Part, tuple[tuple[str, Callable[[Path, Path], object] | None], ...]]] = {
    Part.VENUE: (
        ("venue/venue.journal", shutil.copyfile),
        ("venue/archive/*.events", shutil.copyfile),
        ("venue/archive/*.zst", None),
    ),
    Part.LOG: (("{member}/log", shutil.copyfile), ("{member}/history/*.zst", None)),
    Part.JOURNAL: (
        ("{member}/orders.sqlite", _copy_database),
        ("{member}/archive/*.zst", None),
        ("{member}/*/orders.sqlite", _copy_retired_database),
        ("{member}/*/reason.txt", None),
        ("{member}/*/archive/*.zst", None),
    ),
    Part.RECORDING: (("recording.duckdb", _copy_recording), ("recording.duckdb.wal", _copied_above)),
    Part.PRICES: (("market.csv", shutil.copyfile),),
}
"""Each part's file name patterns, with the function that copies a match; None for files that never change.

A file is listed before the archives that it refers to, so that a snapshot includes all of those archives.
"""


def is_in_part(name: str, part: Part, member: str) -> bool:
    """Return whether the relative path `name` matches one of the file patterns that `FILES` allows for `part`."""
    patterns = (re.escape(pattern.format(member=member)) for pattern, _ in FILES[part])
    return any(re.fullmatch(pattern.replace(r"\*", r"[\w-]{1,80}"), name, re.ASCII) for pattern in patterns)


def page_digest(page: bytes) -> bytes:
    return hashlib.sha256(page).digest()[:16]


class Snapshot:
    """A snapshot of a member's files for one client. The methods block, and raise OSError or sqlite3.Error."""

    def __init__(self, directory: Path, member: str) -> None:
        self._directory = directory
        self._member = member
        self._copies = tempfile.TemporaryDirectory(prefix="tradetui-snapshot-", ignore_cleanup_errors=True)
        self._files: dict[str, Path] = {}

    def close(self) -> None:
        self._copies.cleanup()

    def take(self, part: Part) -> dict[str, int]:
        """Add the current files of the group `part` to the snapshot, and return their sizes by name."""
        sizes = {}
        for pattern, copy in FILES[part]:
            for path in sorted(self._directory.glob(pattern.format(member=self._member))):
                name = path.relative_to(self._directory).as_posix()
                if not is_in_part(name, part, self._member):
                    continue
                served = path if copy is None else Path(self._copies.name, name.replace("/", "+"))
                with contextlib.suppress(FileNotFoundError):  # it has just moved to an archive, which is listed later
                    if copy is not None:
                        copy(path, served)
                    sizes[name], self._files[name] = served.stat().st_size, served
        return sizes

    def read(self, name: str, page: int, digests: list[bytes]) -> tuple[int, bytes | None]:
        """Compare pages from `page` on with `digests`, and return the number and content of the first that differs.

        If all are equal, return the next page's number and None. Raises ValueError for a file outside the snapshot.
        """
        if name not in self._files:
            raise ValueError("the snapshot has no such file")
        if page < 0 or not 0 < len(digests) <= PAGES_MAX:
            raise ValueError(f"a request must compare 1 to {PAGES_MAX} pages of the file")
        with self._files[name].open("rb") as file:
            file.seek(page * PAGE_BYTES)
            for number, digest in enumerate(digests, page):
                if page_digest(data := file.read(PAGE_BYTES)) != digest:
                    return number, data
        return page + len(digests), None
