"""Finds the sessions on this machine that a command means, and stops one."""

from __future__ import annotations

import contextlib
import os
import signal
from collections.abc import Iterable
from pathlib import Path

from core.model.errors import ConfigError, NewerFormatError, SessionError
from core.session.home import sessions_root
from core.session.process.waiting import wait_until
from core.session.store.directory import Session
from core.session.store.ending import read_end, record_end
from core.session.store.takeover import is_pending, last_active_ns, read_handed_over, read_takeover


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


def ranked_sessions(elsewhere: Iterable[Path] = (), *, programs: bool = False) -> list[Session]:
    """Return the sessions that a command without a name may mean, the one that it does mean first.

    A bot comes before everything else, so that no demonstration hides it. Then a running session comes before a stopped
    one, a running one at an exchange before one on paper, and a newer before an older. A session that was taken over
    comes last. Of the directories `elsewhere`, only bots count. Profiled programs count only with `programs`.
    """
    stored = {Session(path.parent.resolve()) for path in sessions_root().glob("*/session.toml")}
    stored.update(filter(is_bot, map(Session, elsewhere)))
    return sorted((each for each in stored if programs or not each.is_program), key=_rank, reverse=True)


def _rank(session: Session) -> tuple[bool, bool, bool, bool, bool, int, str]:
    has_account = is_bot(session)
    is_running = is_active(session)
    return (
        not is_superseded(session),
        has_account or session.is_spread(),
        is_running,
        is_running and not session.is_program,
        is_running and _is_at_exchange(session),
        last_active_ns(session) if has_account and not is_running else 0,
        session.directory.name,
    )


def is_active(session: Session) -> bool:
    """Return whether the session runs here, under a supervisor or as services, or may run on other hosts."""
    return session.running() is not None or session.is_remote()


def is_bot(session: Session) -> bool:
    """Return whether the session has an account that outlasts it: at an exchange, or on paper with live prices."""
    from core.session.store.request import has_request  # Imported late: `kill` must not wait for pydantic.

    if session.is_program:
        return False
    if has_request(session) or _is_at_exchange(session):
        return True
    with contextlib.suppress(ConfigError, SessionError, NewerFormatError):
        settings = session.settings()
        # Otherwise a tour, an experiment or a sweep made the session. Release 0.7 did not record that.
        return bool(settings.market) and (not settings.beginning.records_request or bool(read_takeover(session)))
    return False


def _is_at_exchange(session: Session) -> bool:
    from core.session.settings import read_toml

    with contextlib.suppress(ConfigError):  # A start reports damaged settings.
        return not session.is_program and bool(read_toml(session.settings_file).get("venue_address"))
    return False


def is_superseded(session: Session) -> bool:
    """Return whether the session can never trade, because it was taken over or its creation was interrupted."""
    with contextlib.suppress(SessionError, NewerFormatError, OSError):
        return is_pending(session) or bool(read_handed_over(session).claims)
    return False


def _how_to_start() -> str:
    """Return the advice for a machine without a running swarm. A bot's owner must learn that it may hold positions."""
    last = next(iter(ranked_sessions()), None)
    if last is None:
        return "start one with `tradetui`"
    name = last.directory.name
    if _is_at_exchange(last):
        return (
            f"the last one, {name}, traded at an exchange, where its positions stay open. `tradetui status {name}` "
            "lists them; repeat the bot's command to manage or close them"
        )
    return f"start one with `tradetui`, or restart the last one with `tradetui attach {name}`"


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
