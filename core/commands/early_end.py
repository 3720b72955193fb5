"""Says in which state a start leaves its bot, if it is interrupted or fails."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shlex
from collections.abc import Iterator

import psutil
from rich.console import Console

from core.model.errors import ConfigError, NewerFormatError, SessionError
from core.model.text.plain_text import plain
from core.session.process.consoles import remarks
from core.session.process.interrupts import interrupted_by_sigterm
from core.session.settings import Settings
from core.session.store import Session, stop_session
from core.session.store.takeover import must_own_positions


@contextlib.contextmanager
def reporting_early_end(bot: Settings | Session, console: Console, *, owned: bool = False) -> Iterator[None]:
    """Report the state of `bot` if the block raises. SIGTERM interrupts the block, as Ctrl-C does.

    If `owned`, a swarm that this process has started would end with it, and is stopped first.
    """
    try:
        with interrupted_by_sigterm():
            yield
    except KeyboardInterrupt:
        session = _session_of(bot)
        if owned and session is not None and _was_started_here(session):
            asyncio.run(stop_session(session))
        if session is not None:
            remarks(console).print(f"interrupted; {unmanaged_text(session) or _status_hint(session)}", soft_wrap=True)
        else:
            remarks(console).print("interrupted")
        raise
    except Exception as error:
        if (session := _session_of(bot)) is not None and (text := unmanaged_text(session)):
            error.add_note(text)
        raise


def unmanaged_text(session: Session) -> str:
    """Say that nothing manages the positions of a stopped bot. Return nothing if it may run, or trades a recording."""
    try:
        settings = session.settings()
    except ConfigError:  # The command reports that itself.
        return ""
    if not settings.market or session.running() is not None or session.is_remote() or not _owns_positions(session):
        return ""
    stops = "only stop orders that rest at the venue act" if settings.venue_address else "no stop acts"
    return (
        f"session {plain(session.directory.name)} is stopped: no swarm manages its positions, and {stops}; "
        f"`tradetui start {_argument(session)}` continues it"
    )


def _owns_positions(session: Session) -> bool:
    try:
        must_own_positions(session)
    except (SessionError, NewerFormatError):
        return False
    return True


def _status_hint(session: Session) -> str:
    state = "keeps running" if session.running() is not None else "was not started by this command"
    return f"session {plain(session.directory.name)} {state}; see `tradetui status {_argument(session)}`"


def _argument(session: Session) -> str:
    return plain(shlex.quote(str(session.directory)))


def _session_of(bot: Settings | Session) -> Session | None:
    """Return the session that owns the bot's positions now. A takeover moves them all at once, or not at all."""
    from core.session.registry.bots import newest_of_bot

    if isinstance(bot, Session):
        return bot
    try:
        newest = newest_of_bot(bot)
    except (ConfigError, SessionError, NewerFormatError, OSError):
        return None
    return None if newest is None else newest.session


def _was_started_here(session: Session) -> bool:
    status = session.running()
    try:
        return status is not None and psutil.Process(status.supervisor_pid).ppid() == os.getpid()
    except psutil.Error:
        return False
