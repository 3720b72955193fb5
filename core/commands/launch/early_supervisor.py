"""Starts a supervisor before its session exists, so that its imports run in parallel with those of the command.

The early supervisor touches nothing until the command writes a byte to its standard input, and exits if that pipe
closes instead. Both processes import this module first, so it must import little.
"""

from __future__ import annotations

import contextlib
import gc
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import IO, NamedTuple

from core.commands.launch.key_pipe import supervisor_options
from core.model.phase import RunState
from core.session.home import sessions_root, unnamed_session_directory
from core.session.process.module_command import module_command


class EarlySupervisor(NamedTuple):
    """A supervisor that waits to run the session in `directory`."""

    directory: Path
    owned: bool
    process: subprocess.Popen[bytes]
    is_named: bool

    def release(self) -> None:
        """Let the supervisor run the session."""
        assert self.process.stdin is not None
        with contextlib.suppress(BrokenPipeError):  # its exit is reported like that of any supervisor
            os.write(self.process.stdin.fileno(), b"\n")
        if not self.owned:
            self.process.stdin.close()


_waiting: EarlySupervisor | None = None
_market_file: IO[bytes] | None = None
"""An unnamed file for `offer_market`, which the waiting supervisor has inherited as its standard output."""


def launch(session: str | None, *, owned: bool) -> None:
    """Start a supervisor before its session is created. `session` is the session's name, or None if it has none.

    Do nothing if the session already exists. A failure here is not reported, because `start_swarm` then starts a
    supervisor itself and reports its failure.
    """
    global _waiting, _market_file
    with contextlib.suppress(OSError, RuntimeError):
        if session and any((folder / session / "session.toml").exists() for folder in (Path(), sessions_root())):
            return
        # The directory is on the command line from the start, because that is how a supervisor is recognised.
        directory = (Path(session) if session else unnamed_session_directory()).resolve()
        _market_file = tempfile.TemporaryFile()  # noqa: SIM115 (`_forget` closes it)
        with supervisor_options() as options:
            process = subprocess.Popen(
                module_command(__name__, str(directory), *(["--owned"] if owned else [])),
                stdin=subprocess.PIPE,
                stdout=_market_file,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
                **options,
            )
        _waiting = EarlySupervisor(directory, owned, process, bool(session))


def may_be_running() -> bool:
    """Guess cheaply whether a swarm runs here. If so, an early supervisor is not needed and would only slow it down."""
    with contextlib.suppress(OSError, RuntimeError):
        for file in sessions_root().glob("*/swarm.json"):
            with contextlib.suppress(OSError, ValueError, LookupError, TypeError, OverflowError):
                state = json.loads(file.read_bytes())
                if RunState.of(str(state["phase"])) is not RunState.STOPPED:
                    os.kill(state["supervisor_pid"], 0)
                    return True
    return False


def planned_directory() -> Path | None:
    """Return the session directory that `launch` chose; None if the user named the session or no supervisor waits."""
    return None if _waiting is None or _waiting.is_named else _waiting.directory


def offer_market(pack: Callable[[], bytes]) -> None:
    """If a supervisor waits, leave it the market that `pack` serialises (`core.commands.launch.market_handover`)."""
    if _market_file is not None:
        with contextlib.suppress(OSError):  # The supervisor then loads the market itself.
            _market_file.truncate(0)
            os.pwrite(_market_file.fileno(), pack(), 0)


def take(directory: Path, *, owned: bool) -> EarlySupervisor | None:
    """Return the early supervisor if it waits for this session. Otherwise kill it, and return None."""
    taken = _waiting
    if taken is None or (taken.directory, taken.owned) != (directory, owned) or taken.process.poll() is not None:
        discard()
        return None
    _forget()
    return taken


def discard() -> None:
    if _waiting is not None:
        with _waiting.process as process:
            process.kill()
    _forget()


def _forget() -> None:
    global _waiting, _market_file
    if _market_file is not None:
        _market_file.close()
    _market_file = None
    _waiting = None


def _main() -> None:
    gc.disable()  # until `tune_garbage_collection`
    with (
        open(os.dup(sys.stdout.fileno()), "rb") as market_file,
        tempfile.TemporaryFile() as output,  # there is no log yet
    ):
        _redirect_output(output.fileno())
        try:
            from core.commands.launch.loading.dataclass_cache import cached_dataclasses

            with cached_dataclasses("supervisor"):
                from core.commands.launch import processes

                processes.preload()
        finally:  # an error belongs in the log too
            if not os.read(0, 1):
                os._exit(0)
            with Path(sys.argv[1], "log", "supervisor.log").open("ab") as log:
                output.seek(0)
                shutil.copyfileobj(output, log)
                _redirect_output(log.fileno())
        packed_market = market_file.read()
    processes.run(packed_market)


def _redirect_output(file: int) -> None:
    for stream in (sys.stdout, sys.stderr):
        os.dup2(file, stream.fileno())


if __name__ == "__main__":
    _main()
