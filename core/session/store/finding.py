"""Finds the sessions that run on this machine, and stops one."""

from __future__ import annotations

import contextlib
import os
import signal
from pathlib import Path

from core.model.errors import ConfigError, SessionError
from core.session.home import sessions_root
from core.session.process.waiting import wait_until
from core.session.store.directory import Session
from core.session.store.ending import read_end, record_end


def running_sessions(*, programs: bool = False) -> list[Session]:
    """Return the running swarms under `sessions_root`, newest first; with `programs`, the profiled programs instead.

    The two are never mixed, so that `tradetui kill` cannot pick a program while a swarm trades.
    """
    found = [Session(p.parent) for p in sessions_root().glob("*/swarm.json")]
    alive = [session for session in found if session.is_program == programs and session.running() is not None]
    return sorted(alive, key=lambda session: session.directory.name, reverse=True)


def active_sessions() -> list[Session]:
    """Return the sessions under `sessions_root` that run here, then the remote ones; each group newest first."""
    running = running_sessions()
    others = (Session(path.parent) for path in sorted(sessions_root().glob("*/session.toml"), reverse=True))
    return running + [session for session in others if session not in running and session.is_remote()]


def default_sessions() -> list[Session]:
    """Return `active_sessions`; the first is the default for commands. Raises SessionError if the choice is ambiguous.

    It is ambiguous if there are several sessions and any of them comes from `tradetui init` or `join`. Such a session
    cannot be ranked by age, and `kill`, `stop` or `revoke` must not hit the wrong swarm.
    """
    found = active_sessions()
    if len(found) > 1 and any(session.is_joined for session in found):
        names = ", ".join(session.directory.name for session in found)
        raise SessionError(f"this machine has several swarms ({names}), so nothing was done; add --session NAME")
    return found


def find_session(directory: Path | None) -> Session:
    """Return the session at `directory`, or the first of `default_sessions`. Raises SessionError."""
    if directory is not None:
        session = Session(directory.resolve())
        if not session.settings_file.exists():
            raise SessionError(f"{directory} holds no session (no session.toml)")
        return session
    running = default_sessions()
    if not running:
        advice = _how_to_start()
        if programs := running_sessions(programs=True):
            name = programs[0].directory.name
            advice += (
                f". A program is being profiled: `tradetui attach {name}` shows it, `tradetui stop {name}` ends it"
            )
        raise SessionError(f"no swarm is running here; {advice}")
    return running[0]


def _how_to_start() -> str:
    """Return the advice for a machine without a running swarm. A bot's owner must learn that it may hold positions."""
    stored = (Session(path.parent) for path in sessions_root().glob("*/session.toml"))
    last = max((session.directory.name for session in stored if not session.is_program), default="")
    if not last:
        return "start one with `tradetui`"
    with contextlib.suppress(ConfigError):  # Whatever starts that session reports its damaged settings.
        if Session(sessions_root() / last).settings().venue_address:
            return (
                f"the last one, {last}, traded at an exchange, where its positions stay open. `tradetui status "
                f"{last}` lists them; repeat the bot's command to manage or close them"
            )
    return f"start one with `tradetui`, or restart the last one with `tradetui attach {last}`"


async def stop_session(session: Session, timeout_s: float = 60.0, *, is_ordered: bool = True) -> bool:
    """Stop a session's supervisor and its processes. Return False if none was running.

    Unless `is_ordered`, the end raises an alert. Raises SessionError if the supervisor is still running after
    `timeout_s`.
    """
    state = session.running()
    if state is None:
        return False
    if is_ordered and read_end(session) is None:
        record_end(session)
    with contextlib.suppress(ProcessLookupError):
        os.kill(state.supervisor_pid, signal.SIGTERM)
        os.kill(state.supervisor_pid, signal.SIGCONT)  # A frozen supervisor would not handle SIGTERM.
    if not await wait_until(lambda: session.running() is None, timeout_s):
        raise SessionError(f"the swarm's supervisor (process {state.supervisor_pid}) did not stop in {timeout_s:g} s")
    return True
