"""`tradetui sessions`: lists the stored sessions, and removes them on request."""

from __future__ import annotations

import argparse
from pathlib import Path

from rich.console import Console
from rich.table import Column, Table

from core.commands.other_swarms import swarm_sentence
from core.commands.session_argument import named_session, session_directory
from core.model.errors import NewerFormatError, SessionError
from core.model.market.symbols import plain_symbol
from core.model.text.plain_text import age, plain
from core.session.home import sessions_root
from core.session.process.consoles import print_error, remarks
from core.session.process.output_file import write_json
from core.session.registry.swarms import active_swarms
from core.session.retention import StoredSession, remove_session, stored_sessions
from core.session.settings import ConfigError
from core.session.store import Session
from core.session.store.takeover import read_handed_over
from core.session.strategy_source import strategy_sources
from net.bounded import shorten

_DAY_S = 86_400
_COMMAND_CHARACTERS_MAX = 60


def run_list(arguments: argparse.Namespace, console: Console) -> int:
    numbers = (Column(name, justify="right") for name in ("age", "size, MB"))
    table = Table(Column("session", overflow="fold"), *numbers, "state", "venue", box=None)
    stored, rows = stored_sessions(), []
    if has_programs := any(each.venue == "none" for each in stored):
        table.add_column("profiled program", overflow="fold")
    if has_bots := any(each.has_live_prices for each in stored):
        table.add_column("bot", overflow="fold")
    for each in stored:
        bot, successor = _bot(each, console)
        name, size_bytes, program = each.directory.name, each.size_bytes(), _program(each)
        cells = [plain(name), _age(each.age_s), f"{size_bytes / 1e6:,.1f}", each.state, each.venue]
        if has_programs:
            cells.append(shorten(plain(program), _COMMAND_CHARACTERS_MAX))
        if has_bots:
            cells.append(shorten(plain(f"continued by {successor}" if successor else bot), _COMMAND_CHARACTERS_MAX))
        table.add_row(*cells)
        rows.append(
            {"name": name, "directory": str(each.directory), "age_s": each.age_s, "size_bytes": size_bytes}
            | {"state": each.state, "venue": each.venue}
            | ({"program": program} if program else {})
            | ({"bot": bot, "continued_by": successor or None} if bot else {})
        )
    if rows:
        console.print(table)
    count = f"{len(rows) or 'no'} session{'' if len(rows) == 1 else 's'}"
    remarks(console).print(f"{count} in {sessions_root()}", style="dim")
    elsewhere = _list_elsewhere(console)
    if arguments.json is not None:
        write_json(arguments.json, {"sessions": rows, "elsewhere": elsewhere})
    return 0


def _list_elsewhere(console: Console) -> list[dict[str, object]]:
    """Print the active swarms that have no folder in the home directory, and return their JSON rows."""
    rows: list[dict[str, object]] = []
    for swarm in active_swarms():
        if swarm.is_in_home and swarm.has_folder:
            continue
        remarks(console).print(swarm_sentence(swarm), soft_wrap=True)
        state = swarm.activity.name.lower()
        rows.append({"directory": str(swarm.session.directory), "state": state, "has_folder": swarm.has_folder})
    return rows


def _program(stored: StoredSession) -> str:
    """Return the command line of a profiled program; empty for a swarm."""
    from core.observe.program.session import ProgramFile

    try:
        return ProgramFile.read(Session(stored.directory)).command
    except SessionError:
        return ""


def _bot(stored: StoredSession, console: Console) -> tuple[str, str]:
    """Return the strategies and the live market of a session, and its successor's name. Each is empty if unknown."""
    if not stored.has_live_prices:
        return "", ""
    session = Session(stored.directory)
    try:
        settings = session.settings()
        handed = read_handed_over(session)
    except (ConfigError, SessionError, OSError):
        return "", ""
    except NewerFormatError as error:
        remarks(console).print(str(error), style="yellow", soft_wrap=True)
        return "", ""
    strategies = ",".join(source.name for source in strategy_sources(settings.strategy)) or "built-in"
    # A claim without positions is that of `--fresh`, which begins another bot.
    successor = "" if handed.positions is None else Path(handed.claims[-1].successor).name
    return f"{strategies} on {settings.market}", successor


def _is_continued(stored: StoredSession) -> bool:
    """Return whether successors hold the books and the ledger of all the session's symbols. Raises SessionError."""
    session = Session(stored.directory)
    handed = read_handed_over(session)
    if handed.positions is None or session.is_joined or (instruments := session.instruments()) is None:
        return False
    return handed.symbols.issuperset(map(plain_symbol, instruments.symbols))


def _age(age_s: float) -> str:
    if age_s < 0:
        return "unknown"
    return age(age_s) if age_s < 2 * _DAY_S else f"{age_s // _DAY_S:.0f} days"


def run_remove(arguments: argparse.Namespace, console: Console) -> int:
    from core.observe.ledger.chain import secure_ledgers

    code = 0
    for stored in _chosen(arguments.names, arguments.older_than_days):
        name = stored.directory.name
        is_paper_account = stored.is_disposable and stored.has_live_prices and not _bot(stored, console)[1]
        if is_paper_account and not (arguments.names or arguments.force):
            remarks(console).print(f"kept: {name} holds a paper account; name it, or add --force, to remove it")
            continue
        try:
            is_allowed = stored.is_disposable or arguments.force or (arguments.names and _is_continued(stored))
            if stored.is_active or is_allowed:
                secure_ledgers(Session(stored.directory))
                remove_session(stored)
                console.print(f"{name}: removed")
                continue
            traded = "traded" if stored.venue == "outside" else "may have traded"
            reason = f"{name} {traded} at an outside venue and holds the order journal; add --force to remove it"
            if Session(stored.directory).is_joined:
                reason = f"{name} holds the only copy of this host's key in its swarm; add --force to remove it"
        except (SessionError, NewerFormatError) as error:
            reason = str(error)
        if arguments.names or stored.is_disposable:
            print_error(reason, console)
            code = 2
        else:
            remarks(console).print(f"kept: {reason}")
    return code


def _chosen(names: list[str], older_than_days: float | None) -> list[StoredSession]:
    """Return the sessions to remove. All names are resolved first, so that nothing is removed if one is mistyped."""
    if bool(names) == (older_than_days is not None):
        raise ConfigError("give either the names of sessions or --older-than-days N; `tradetui sessions` lists them")
    stored = {each.directory: each for each in stored_sessions()}
    if older_than_days is not None:
        if not older_than_days >= 0:
            raise ConfigError(f"--older-than-days {older_than_days:g}: must be 0 or more")
        return [each for each in stored.values() if each.age_s > older_than_days * _DAY_S]
    directories = dict.fromkeys(named_session(session_directory(name)).directory for name in names)
    for directory in directories:
        if directory not in stored:
            raise SessionError(
                f"{directory} is not in {sessions_root()} and may hold other files of yours; delete it by hand"
            )
    return [stored[directory] for directory in directories]
