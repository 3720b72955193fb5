"""The session directory of a profiled program. It has a recording and events like a swarm's, but no keys or roster."""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import shutil
import time
from dataclasses import dataclass, replace
from pathlib import Path

import msgspec
import psutil
import tomlkit

from core.model.text.masking import mask_stored_command, mask_text
from core.model.text.plain_text import without_controls
from core.session.store import JSON_BYTES_MAX, Session, SessionError, machine, sessions_root
from net.bounded import LimitError, read_bytes
from net.storage.files import PRIVATE, replace_file

TAIL_BYTES_MAX = 8_000
TAIL_LINES_MAX = 20


@dataclass(frozen=True, slots=True)
class ProgramFile:
    """The contents of `program.json`, which the collector keeps up to date."""

    command: str
    """The program, with its arguments masked."""
    socket: str = ""
    """Path of the Unix socket on which the collector serves monitors."""
    pid: int = 0
    started_s: float = 0.0
    """The process's creation time, which distinguishes it from a later process with the same id."""
    exit_code: int | None = None
    """None until the collector has seen the program end; negative for a signal."""
    errors: tuple[str, ...] = ()
    """Why the program could not be profiled as requested."""
    is_attached: bool = False
    """Whether the program was already running. It is then never stopped, and its output is not logged."""

    def write(self, session: Session) -> None:
        """Replace the session's file. Raises OSError."""
        text = json.dumps(msgspec.to_builtins(self), indent=1) + "\n"
        replace_file(session.program_file, text.encode(), mode=PRIVATE)

    @staticmethod
    def read(session: Session) -> ProgramFile:
        """Read the session's file. Raises SessionError."""
        try:
            file = msgspec.json.decode(read_bytes(session.program_file, JSON_BYTES_MAX), type=ProgramFile)
        except (OSError, LimitError, msgspec.DecodeError) as error:
            raise SessionError(f"{session.program_file} cannot be read: {error}") from None
        return replace(file, command=mask_stored_command(file.command))


def log_file(session: Session) -> Path:
    """Return the file that receives the program's standard output and error while a monitor has the terminal."""
    return session.directory / "log" / "program.log"


def log_tail(path: Path) -> str:
    """Return the last lines of a log, safe to print; empty if there is no log."""
    try:
        with path.open("rb") as file:
            file.seek(max(0, file.seek(0, os.SEEK_END) - TAIL_BYTES_MAX))
            lines = file.read(TAIL_BYTES_MAX).decode(errors="replace").splitlines()
    except OSError:
        return ""
    return mask_text(without_controls("\n".join(lines[-TAIL_LINES_MAX:])))


def create_program_session(command: str, directory: Path | None, recording_mb_max: int) -> Session:
    """Make the session of a program whose masked command line is `command`. Raises SessionError."""
    directory = directory or sessions_root() / f"{time.strftime('%Y%m%d-%H%M%S')}-{os.getpid()}"
    session, was_there = Session(directory.resolve()), os.path.lexists(directory)
    try:
        if session.settings_file.exists():
            raise SessionError(f"{directory} already holds a session; choose another --session")
        directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        ProgramFile(command).write(session)
        session.machine_file.write_text(json.dumps(machine(), indent=1) + "\n", encoding="utf-8")
        text = tomlkit.dumps({"recording_mb_max": recording_mb_max})
        replace_file(session.settings_file, text.encode(), mode=PRIVATE)
    except OSError as error:
        if not was_there:
            shutil.rmtree(directory, ignore_errors=True)
        raise SessionError(
            f"no session can be made in {directory}: {error.strerror}; choose a writable folder with --session for "
            "this session, or with TRADETUI_HOME for all"
        ) from None
    return session


def why_not_running(session: Session) -> str:
    """Return the message for a session whose collector is gone, which says whether the program is still running."""
    file, name = ProgramFile.read(session), session.directory.name
    replay = f"`tradetui replay {shlex.quote(str(session.directory))}` shows its recording"
    with contextlib.suppress(psutil.Error, ValueError, OverflowError):
        if file.exit_code is None and file.pid and psutil.Process(file.pid).create_time() == file.started_s:
            return f"the program of {name} runs on as process {file.pid}, but its collector has gone; {replay}"
    return f"the program of {name} has ended; {replay}"
