"""The SESSION argument of commands: a directory or a session's name, and the session that is meant without it."""

from __future__ import annotations

import argparse
import shlex
from collections.abc import Callable
from difflib import get_close_matches
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rich.console import Console

from core.model.errors import SessionError
from core.model.text.plain_text import plain
from core.session.home import sessions_root
from core.session.process.consoles import PlainConsole, remarks

if TYPE_CHECKING:
    from core.session.store import Session

RUNNING = "the running one"
NEWEST = "your bot's newest session, else the running or the newest one"
RIVALS_NAMED = 3


def add_session_argument(parser: argparse.ArgumentParser, default: str = RUNNING, *, word: bool = True) -> None:
    """Add `--session` to a command and, if `word`, an equivalent positional SESSION argument.

    `default` describes, for the help text, which session is used if none is named.
    """
    said = f"directory or name of a session; default: {default}"
    if not word:
        parser.add_argument("--session", type=session_directory, metavar="SESSION", help=said)
        return
    either = parser.add_mutually_exclusive_group()
    either.add_argument("session", type=session_directory, nargs="?", action=_Word, metavar="SESSION", help=said)
    either.add_argument(
        "--session",
        type=session_directory,
        metavar="SESSION",
        help="the session to use; the same as the SESSION argument",
    )


class _Word(argparse.Action):
    """Stores the positional SESSION only if it was given; otherwise argparse would overwrite `--session` with None."""

    def __call__(
        self, parser: object, namespace: argparse.Namespace, values: Any, option_string: object = None
    ) -> None:
        if values is not None:
            setattr(namespace, self.dest, values)


def session_directory(text: str) -> Path:
    """Resolve `text` to a session directory: as a path if that exists, otherwise as the name of a stored session."""
    path, named = Path(text), sessions_root() / text
    return named if not path.exists() and (named / "session.toml").exists() else path


def named_session(directory: Path) -> Session:
    """Return the session in `directory`. Raises SessionError, suggesting the closest name, if there is none."""
    from core.session.store import find_session

    if directory.exists():
        return find_session(directory)
    from core.commands.other_swarms import deleted_session

    names = [path.parent.name for path in sessions_root().glob("*/session.toml")]
    nearest = get_close_matches(directory.name, names, 1)
    hint = f"did you mean {nearest[0]}?" if nearest else f"sessions are kept in {sessions_root()}"
    if deleted_session(directory) is not None:
        hint = f"its folder is gone, but its swarm still runs; `tradetui stop {shlex.quote(str(directory))}` stops it"
    raise SessionError(f"there is no session {directory}; {hint}")


def running_session(directory: Path | None) -> Session:
    """Return the swarm's session in `directory`, or else the newest running one.

    Raises SessionError if none exists, or if the choice could miss a swarm at an exchange.
    """
    from core.session.store import active_sessions, find_session

    if directory is not None:
        session = named_session(directory)
        session.must_be_swarm()
        return session
    try:
        session = find_session(None)
    except SessionError as error:
        _note_unlisted_swarms(error)
        raise
    _refuse_beside_exchange_swarm(session)
    if (count := len(active_sessions())) > 1:
        PlainConsole(stderr=True).print(
            f"using session {session.directory.name}, the newest of {count} sessions that are running"
        )
    return session


def _refuse_beside_exchange_swarm(default: Session) -> None:
    """Raise SessionError if another swarm trades at an exchange. A command that missed it would seem to succeed."""
    from core.session.registry.swarms import swarms_at_exchanges

    directory = default.directory.resolve()
    others = [each.name for each in swarms_at_exchanges() if each.session.directory.resolve() != directory]
    if others:
        raise SessionError(
            f"nothing was done, because {default.directory.name} is the newest swarm, but an exchange is traded by "
            f"{' and '.join(others)}; add --session NAME"
        )


def _note_unlisted_swarms(error: SessionError) -> None:
    """Add a note to `error` for each active swarm that is not a default, as it has no folder in the home directory."""
    from core.commands.other_swarms import swarm_sentence
    from core.session.registry.swarms import active_swarms

    for swarm in active_swarms():
        if not swarm.has_folder:
            error.add_note(f"but {swarm_sentence(swarm)}; `tradetui stop {swarm.name}` stops it")
        elif not swarm.is_in_home:
            error.add_note(f"but {swarm_sentence(swarm)}; add `--session {swarm.name}` to use it")


def profiled_program(directory: Path | None, *, by_default: bool = False) -> Session | None:
    """Return the session in `directory` if `tradetui profile` created it, otherwise None.

    If `directory` is None and `by_default` is set, return the newest running profile, unless a swarm is running.
    """
    from core.session.store import Session, active_sessions, running_sessions

    if directory is not None:
        return session if (session := Session(directory.resolve())).is_program else None
    return next(iter(running_sessions(programs=True)), None) if by_default and not active_sessions() else None


def session_and_changes(arguments: argparse.Namespace) -> tuple[Session, list[str]]:
    """Split the `SESSION|NAME=VALUE ...` arguments in `changes` into the session and the assignments."""
    directory, changes = arguments.session, arguments.changes
    if directory is None and changes and "=" not in changes[0]:
        directory, changes = session_directory(changes[0]), changes[1:]
    return running_session(directory), changes


def default_bot(console: Console, is_wanted: Callable[[Session], bool]) -> Session | None:
    """Return the default session and print its name, if it is a bot that `is_wanted`. Raises SessionError."""
    from core.session.store.finding import is_bot

    found = _candidates(programs=False)
    return _announce_first(found, console) if found and is_bot(found[0]) and is_wanted(found[0]) else None


def _candidates(*, programs: bool) -> list[Session]:
    """Return `ranked_sessions`, including bots outside the home directory. Raises SessionError."""
    from core.session.registry.index import read_entries
    from core.session.store.finding import default_sessions, ranked_sessions

    found = ranked_sessions((Path(entry.directory) for entry in read_entries()), programs=programs)
    if any(each.is_joined for each in found):
        default_sessions()  # Refuses to choose among joined swarms, but reads every roster again.
    return found


def newest_session(directory: Path | None, console: Console, *, programs: bool = False) -> Session:
    """Return the session in `directory`, or else the default session, whose name is then printed.

    Sessions of `tradetui profile` count only if `programs` is set. Raises SessionError if there is no session.
    """
    if directory is not None:
        session = named_session(directory)
        if not programs:
            session.must_be_swarm()
        return session
    found = _candidates(programs=programs)
    if not found:
        raise SessionError(f"there is no session in {sessions_root()}; give the path of a session directory")
    return _announce_first(found, console)


def _announce_first(found: list[Session], console: Console) -> Session:
    text = f"session {found[0].argument}{_passed_over(found[0], found[1:])}"
    remarks(console).print(plain(text), style="dim", markup=False, soft_wrap=True)
    return found[0]


def bot_chain(session: Session, console: Console) -> list[Session]:
    """Return `session` and its bot's later sessions, and print the newest one's name if it is another."""
    from core.session.store.lineage import chain_from

    chain = chain_from(session)
    if len(chain) > 1:
        text = f"using session {chain[-1].argument}, which continues {session.argument}"
        remarks(console).print(plain(text), markup=False, soft_wrap=True)
    return chain


def _passed_over(chosen: Session, others: list[Session]) -> str:
    """Return a clause that names what the user may have meant instead: another bot, or what runs or ran later."""
    from core.session.store.finding import is_active, is_bot, is_superseded
    from core.session.store.request import read_request

    current = [each for each in others if not is_superseded(each)]
    bots = [each for each in current if is_bot(each)]
    started_ns = _started_ns(chosen)
    later = [each for each in current if each not in bots and (is_active(each) or _started_ns(each) > started_ns)]
    named = [f"the bot {each.argument}" for each in bots[:RIVALS_NAMED]] + [each.argument for each in later[:1]]
    if not named:
        return ""
    market = (read_request(chosen) or {}).get("market")
    whose = f", of the bot on {market}" if market else ""
    return f"{whose}; to use {' or '.join(named)} instead, name it"


def _started_ns(session: Session) -> int:
    status = session.read_swarm()
    return 0 if status is None else status.started_ns


def recording_to_open(path: Path | None, console: Console) -> Path:
    """Return the recording that `path` names, as a file or a session. None selects the default session.

    Raises SessionError if there is no such recording.
    """
    if path is None:
        return newest_session(None, console, programs=True).recording_file
    if not path.exists():
        return named_session(path).recording_file
    return path / "recording.duckdb" if path.is_dir() else path
