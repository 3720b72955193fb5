"""The user's tradetui folder: it holds sessions, themes and the record of which sessions are trusted."""

from __future__ import annotations

import contextlib
import hashlib
import os
import time
from pathlib import Path

import platformdirs

SYSTEM_UNITS = Path("/etc/systemd/system")


def default_home() -> Path:
    """Return the user's state directory."""
    return platformdirs.user_state_path("tradetui")


def home_directory() -> Path:
    """Return `TRADETUI_HOME`, or else `default_home`, with links resolved."""
    home = os.environ.get("TRADETUI_HOME")
    return (Path(home) if home else default_home()).resolve()


def sessions_root() -> Path:
    """Return the folder that holds the sessions, with links resolved as in `Session.directory`."""
    return (home_directory() / "sessions").resolve()


def unnamed_session_directory() -> Path:
    """Return the directory for a new session that the user did not name."""
    named_s = time.mktime(time.localtime())
    while True:
        directory = sessions_root() / f"{time.strftime('%Y%m%d-%H%M%S', time.localtime(named_s))}-{os.getpid()}"
        if not os.path.lexists(directory):
            return directory
        named_s += 1  # One process can create several sessions within a second.


def trust_marker(directory: Path, evidence: bytes) -> Path:
    """Return the path of the file that marks the session in `directory` as trusted.

    The name depends on `evidence`, so changed evidence ends the trust. The file is outside the session, so a session
    cannot vouch for itself.
    """
    return home_directory() / "trusted" / hashlib.sha256(os.fsencode(directory) + b"\0" + evidence).hexdigest()


def trusted_directories() -> list[Path]:
    """Return the session directories that have a trust marker. Every release marks those that it creates elsewhere."""
    directories = []
    with contextlib.suppress(OSError):
        for marker in (home_directory() / "trusted").iterdir():
            with contextlib.suppress(OSError):
                if named := marker.read_bytes():
                    directories.append(Path(os.fsdecode(named)))
    return directories


def set_trust_marker(directory: Path, evidence: bytes) -> None:
    """Create the `trust_marker` file, and delete the markers of sessions that are gone. Raises OSError."""
    marker = trust_marker(directory, evidence)
    marker.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    for other in marker.parent.iterdir():
        with contextlib.suppress(OSError):  # Another command dropped it first.
            # An empty marker is still being written.
            if (named := other.read_bytes()) and not os.path.isdir(named):
                other.unlink()
    marker.write_bytes(os.fsencode(directory))
