"""`tradetui` and `tradetui attach`: start or find a swarm, show its monitor, and stop it on exit if requested."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import shlex
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console

from core.commands.arguments import add_fresh_flag, add_live_flag, add_trust_flag
from core.commands.session_argument import default_bot, profiled_program, running_session, session_directory
from core.commands.settings_flags import SETTINGS_FLAGS, add_settings_flags, settings_of
from core.model.errors import SessionError
from core.model.phase import RunState
from core.session.process.consoles import PlainConsole, print_error, remarks
from core.session.process.interrupts import ended_by_interrupt
from core.session.settings import ConfigError, Settings
from core.session.strategy_source import strategy_sources
from tui.cli.profile import attach_to_program

if TYPE_CHECKING:
    from core.model.records import SwarmSnapshot
    from core.observe.client.client import SwarmClient
    from core.observe.client.place import RemotePlace
    from core.session.store import Session
    from tui.app import MonitorApp

WATCH_INTERVAL_S = 0.5
SETTINGS_WAIT_S = 1.0
_MARKET_AND_ACCOUNT = ("market", "market_address", "step", "venue_address", "venue_keys", "gateway_protocol")


@dataclass(slots=True)
class _Opening:
    """The options with which the monitor is opened on a swarm."""

    keymap: Mapping[str, str]
    read_only: bool = False
    owns_swarm: bool = False
    """Whether this command started the swarm."""
    is_tour: bool = False
    config: Path | None = None
    """The file that the settings screen writes; tradetui.toml by default."""
    was_unattended: bool = False
    """Whether the swarm is a demonstration that was slowed down until this monitor opened."""
    notice: str = ""
    """A warning for the event log."""
    mismatch: str = ""
    """A warning for a dialog: the command asked for another market or account than this swarm's."""
    takeover_warnings: tuple[str, ...] = ()
    """The warnings that the start printed about earlier sessions, and that the monitor would cover."""
    watched: WatchedStrategy | None = None


def add_monitor_arguments(parser: argparse.ArgumentParser, default: str = "the running session") -> None:
    """Add the arguments of `tradetui` without a command, which opens the monitor."""
    parser.add_argument(
        "--session",
        type=session_directory,
        metavar="SESSION",
        help=f"directory or name of a session; a new directory starts a swarm there; default: {default}",
    )
    add_fresh_flag(parser)
    add_live_flag(parser)
    add_trust_flag(parser)
    parser.add_argument(
        "--watch",
        action="store_true",
        help="with --strategy FILE: start a new session whenever the strategy file changes",
    )
    add_settings_flags(parser)
    parser.set_defaults(run=open_monitor)


def must_have_terminal(remedy: str = "`tradetui run` trades without one") -> None:
    """Raise ConfigError if there is no terminal for the monitor, for example under cron."""
    # A page of `tradetui serve` uses its own Textual driver instead of a terminal.
    if "TEXTUAL_DRIVER" not in os.environ and not (os.isatty(0) and os.isatty(2)):
        raise ConfigError(f"the monitor needs a terminal; {remedy}")


def attach_elsewhere(place: RemotePlace, read_only: bool, console: Console) -> int:
    """Open the monitor on a swarm whose session directory is on another machine, or belongs to another user."""
    import uvloop

    from tui.cli.running import print_conclusion
    from tui.keys import own_keys

    keymap = own_keys()
    remarks(console).print(f"attaching to {place.name}", style="dim")
    try:
        _, last, app = uvloop.run(_show(place, _Opening(keymap, read_only)))
    except SessionError:  # The swarm was not reached, and the message explains why.
        raise
    except Exception as error:
        error.add_note(f"this does not stop the swarm at {place.name}; `tradetui stop` on its machine does")
        raise
    uvloop.run(print_conclusion(app, remarks(console)))
    remarks(console).print(left_elsewhere(place.name, last))
    return 0


def left_elsewhere(name: str, last: SwarmSnapshot) -> str:
    """Return the message to print after closing the monitor of a remote swarm: its state in the `last` snapshot."""
    if not any(node.reachable for node in last.nodes):
        return f"no node of the swarm at {name} responds any more: check on that machine whether it is running"
    return f"trading continues at {name}" if last.trading == "active" else f"trading is {last.trading} at {name}"


def open_monitor(arguments: argparse.Namespace, console: Console) -> int:
    """Open the monitor on a running swarm or profiled program, or else start a swarm. Return the exit code."""
    watched = _watched(arguments)
    if (program := profiled_program(arguments.session, by_default=arguments.command == "attach")) is not None:
        if arguments.command == "tour":
            raise ConfigError("the tour needs a swarm, but this session is a profiled program; leave out --session")
        return attach_to_program(program, getattr(arguments, "read_only", False), remarks(console))
    code = _open_monitor(arguments, remarks(console), watched)
    while watched is not None and watched.has_changed:
        arguments.session = None  # `--session` and `--fresh` apply only to the first session.
        arguments.fresh = False
        code = _open_monitor(arguments, remarks(console), watched)
    return code


class WatchedStrategy:
    """Watches the strategy files for `--watch`. A change that passes its trial starts a new session."""

    def __init__(self, settings: Settings) -> None:
        """Read the files. Raises ConfigError if `settings` name no strategy file."""
        self._settings = settings
        self._files = [source.file for source in strategy_sources(settings.strategy) if source.file is not None]
        if not self._files:
            raise ConfigError("--watch: needs --strategy FILE, the file to watch")
        self._code = self._read()
        self.has_changed = False

    def _read(self) -> dict[Path, bytes]:
        from core.session.project.imports import CODE_BYTES_MAX
        from core.session.project.project import watched_files

        # The trial refuses a file above the limit, so the rest need not be read.
        with contextlib.ExitStack() as stack:
            code = {file: stack.enter_context(file.open("rb")).read(CODE_BYTES_MAX + 1) for file in self._files}
        with contextlib.suppress(OSError):  # The trial reports the error.
            for path in sorted(set(watched_files(self._files)).difference(self._files)):
                status = path.stat()
                code[path] = f"{status.st_size} {status.st_mtime_ns}".encode()
        return code

    async def follow(self, end: Callable[[], None], refuse: Callable[[str], None]) -> None:
        """Call `end` once a changed strategy starts. Call `refuse` with the error after each change that does not."""
        self.has_changed = False
        self._watch_tried_files()
        while not self.has_changed:
            await asyncio.sleep(WATCH_INTERVAL_S)
            with contextlib.suppress(OSError):  # The file may be missing briefly while an editor replaces it.
                code = self._read()
                if code == self._code:
                    continue
                self._code = code
                try:
                    await self._try()
                except ConfigError as error:
                    self._watch_tried_files()
                    refuse(str(error))
                else:
                    self.has_changed = True
        end()

    def _watch_tried_files(self) -> None:
        """Watch the files that the latest trial has used, without taking their discovery for a change."""
        with contextlib.suppress(OSError):
            self._code = {path: self._code.get(path, content) for path, content in self._read().items()}

    async def _try(self) -> None:
        """Raise ConfigError if a new session would refuse the strategies."""
        from core.commands.launch.preflight import check_new_session
        from core.strategy.trial.patience import Patience

        patience = Patience()
        try:
            _, readiness = await asyncio.to_thread(check_new_session, self._settings, patience)
        finally:
            patience.cancel()
        readiness.accept()


def _watched(arguments: argparse.Namespace) -> WatchedStrategy | None:
    """Return a watcher of the strategy files if `--watch` was given, otherwise None. Raises ConfigError."""
    if not getattr(arguments, "watch", False):
        return None
    if arguments.command == "attach":
        raise ConfigError(
            "--watch cannot be used with `attach`, because a running session cannot change its strategy code; start a "
            "new session to use --watch"
        )
    return WatchedStrategy(settings_of(arguments))


def _open_monitor(arguments: argparse.Namespace, console: Console, watched: WatchedStrategy | None) -> int:
    console.print("opening the monitor", style="dim")  # Its libraries take seconds to load on a busy machine.
    is_tour = arguments.command == "tour"
    is_fresh = getattr(arguments, "fresh", False)
    is_attaching = arguments.command == "attach" or (not is_fresh and _names_session_to_attach(arguments))
    wants_running = not (arguments.session or watched is not None or is_tour or is_fresh)
    running = _running_swarm(arguments) if wants_running else None
    if is_attaching or running is not None:
        session, opening = _existing_swarm(running, arguments, console)
    else:
        session, opening = _new_swarm(arguments, console)
    opening.is_tour, opening.watched, opening.config = is_tour, watched, None if is_attaching else arguments.config
    try:
        _attend(session, opening, console)
    except Exception as error:
        error.add_note(way_back(session))
        raise
    return 0


def _names_session_to_attach(arguments: argparse.Namespace) -> bool:
    """Return whether `--session` names a stored session, unless this command resumes it as its own."""
    from core.session.store import Session

    if arguments.session is None or not (arguments.session / "session.toml").exists():
        return False
    session = Session(arguments.session.resolve())
    return arguments.command == "tour" or _goes_on_here(session) or not _is_unchanged(arguments, session)


def _running_swarm(arguments: argparse.Namespace) -> Session | None:
    """Return the session to show instead of starting one: that of the command's bot, or else the first that runs."""
    settings = _given_settings(arguments)
    if settings is not None and settings.market:
        from core.session.registry.bots import newest_of_bot

        try:
            newest = newest_of_bot(settings)
        except SessionError:  # The start repairs the damage, or reports it.
            return None
        if newest is not None:
            return newest.session if _goes_on_here(newest.session) else None
    return _shown_by_default()


def _shown_by_default() -> Session | None:
    from core.session.store.finding import ranked_sessions

    return next(filter(_goes_on_here, ranked_sessions()), None)


def _given_settings(arguments: argparse.Namespace) -> Settings | None:
    """Return the command's settings; None if it has none, or bad ones, which must not keep a monitor from opening."""
    if arguments.command == "attach":
        return None
    try:
        return settings_of(arguments)
    except ConfigError:
        return None


def _is_unchanged(arguments: argparse.Namespace, session: Session) -> bool:
    """Return whether the command repeats the one that created the session on a live market."""
    from core.session.store.request import changes_since

    settings = _given_settings(arguments)
    return settings is not None and changes_since(session, settings) == []


def _attend(session: Session, opening: _Opening, console: Console) -> None:
    """Show the monitor, then stop the swarm or say that it keeps running, and print the session's conclusion."""
    from core.commands.early_end import reporting_early_end, unmanaged_text

    with reporting_early_end(session, console):  # These imports can take seconds.
        import uvloop

        from core.commands.hosts.stop import print_undelivered
        from core.session.left_stops import describe_left
        from core.session.registry.stranded import stop_swarm
        from core.session.store.attendance import Attendance, runs_endlessly_at_full_speed
        from tui.cli.running import print_conclusion

    attendance = Attendance(session)
    opening.was_unattended = attendance.is_unattended()
    if opening.owns_swarm and runs_endlessly_at_full_speed(session.settings()):
        attendance.require()
    with attendance.attending():
        try:
            stop, _, app = uvloop.run(_show(session, opening))
            is_finished = opening.watched is None or not opening.watched.has_changed
        except KeyboardInterrupt:  # Only before the screen opens: the app handles Ctrl-C itself.
            stop = opening.owns_swarm
            is_finished = False
            app = None
        if stop and not opening.read_only:
            console.print("stopping the swarm", style="dim")
            began_ns = time.time_ns()
            asyncio.run(stop_swarm(session))
            attendance.waive()
            try:
                if app is not None:  # Only now, because reading a long recording must not delay the stop.
                    asyncio.run(print_conclusion(app, console))
            finally:  # The user may interrupt that reading, and must still see the warnings.
                print_undelivered(session, console)
                if app is None and (text := unmanaged_text(session)):
                    console.print(f"interrupted; {text}", style="yellow", soft_wrap=True)
                if is_finished and (text := "\n".join(describe_left(session, began_ns))):
                    PlainConsole(stderr=True).print(text, style="yellow")
        else:
            if app is not None:
                asyncio.run(print_conclusion(app, console))
            if opening.was_unattended and not attendance.is_required:
                console.print("the demonstration now runs at full speed, even without a monitor")
            console.print(way_back(session))


def _existing_swarm(
    running: Session | None, arguments: argparse.Namespace, console: Console
) -> tuple[Session, _Opening]:
    """Prepare to attach to the session `running` or, if that is None, to the one named on the command line. A stopped
    local swarm is restarted. Return the session and the options for opening the monitor."""
    from core.commands.early_end import reporting_early_end
    from core.commands.launch import early_supervisor
    from core.commands.trust import confirm_trust
    from tui.keys import own_keys

    early_supervisor.discard()
    session = running or _session_to_attach(arguments.session, console)
    read_only = getattr(arguments, "read_only", False)
    _check_tour(arguments, session.settings())
    if read_only:  # An observer, such as a page of `tradetui serve`, must not start trading.
        session.must_run()
    keymap = own_keys(getattr(arguments, "config", None), session.settings().keys)
    must_start = session.running() is None and not session.is_remote()
    trust = getattr(arguments, "trust", False)
    if must_start:
        with reporting_early_end(session, console):
            from core.commands.restart import restart

            restart(session, console, live=arguments.live, trust=trust)
    elif session.running() is None:  # Its settings name the addresses to which the monitor connects.
        confirm_trust(session, trust, console)
    console.print(f"attaching to {session.directory.name}", style="dim")
    if notice := _unused_settings(arguments, session):
        console.print(notice, style="yellow")
    mismatch = _mismatch(arguments, session) if notice else ""
    return session, _Opening(keymap, read_only, owns_swarm=must_start, notice=notice, mismatch=mismatch)


def _session_to_attach(directory: Path | None, console: Console) -> Session:
    """Return the named session, or else the bot that runs. A stopped bot starts to trade only if it is named."""
    bot = None if directory else default_bot(console, _goes_on_here)
    return bot or running_session(directory)


def _new_swarm(arguments: argparse.Namespace, console: Console) -> tuple[Session, _Opening]:
    with ended_by_interrupt():
        from core.commands.early_end import reporting_early_end
        from core.commands.swarm.starting import start_bot, start_new_swarm
        from core.model.records import Severity
        from tui.keys import own_keys, parse_keys

    settings = settings_of(arguments)
    _check_tour(arguments, settings)
    keymap = parse_keys(settings.keys) or own_keys()
    if arguments.command == "tour":
        started = start_new_swarm(settings, arguments.session, console, owned=False, live=arguments.live)
    else:
        with reporting_early_end(settings, console):
            started = start_bot(
                settings,
                arguments.session,
                console,
                owned=False,
                live=arguments.live,
                fresh=arguments.fresh,
                config=arguments.config,
            )
    if started.earlier is not None:
        return started.session, _Opening(keymap, owns_swarm=True)
    events, _ = started.session.read_events()
    warnings = tuple(each.text for each in events if each.source == "takeover" and each.severity == Severity.WARNING)
    return started.session, _Opening(keymap, owns_swarm=True, takeover_warnings=warnings)


def _check_tour(arguments: argparse.Namespace, settings: Settings) -> None:
    from core.commands.research.tune import refuse_outside_venue

    if arguments.command == "tour":
        refuse_outside_venue(settings)


def way_back(session: Session) -> str:
    """Return the message to print after the monitor closes: whether the swarm still runs, and how to get back to it."""
    from core.session.store import running_sessions
    from core.session.store.attendance import UNATTENDED_PACE, Attendance

    name, place = session.directory.name, shlex.quote(str(session.directory))
    if session.is_remote():
        return (
            f"closing the monitor does not stop {name}; `tradetui status {place}` shows whether it trades, "
            f"`tradetui stop {place}` ends it"
        )
    if session.running() is None:
        return f"{name} is no longer running; `tradetui attach {place}` starts it again"
    state = f"trading continues in {name}"
    if Attendance(session).is_required:
        state += f", at {UNATTENDED_PACE} while no monitor is attached"
    newest = next(iter(running_sessions()), None)
    if newest is not None and newest == session == _shown_by_default():
        return f"{state}; `tradetui` shows it again, `tradetui stop` ends it"
    return f"{state}; `tradetui attach {place}` shows it again, `tradetui stop {place}` ends it"


def _goes_on(session: Session) -> bool:
    """Return whether the session's swarm will keep running, i.e. is not shutting down. Always True if it is remote."""
    state = session.read_swarm()
    return session.is_remote() or (state is not None and state.run_state is not RunState.STOPPING)


def _goes_on_here(session: Session) -> bool:
    """Return whether a session that may be stopped has a swarm that will keep running."""
    return session.is_remote() or (session.running() is not None and _goes_on(session))


def _unused_settings(arguments: argparse.Namespace, session: Session) -> str:
    """Return a warning that names the settings flags which an existing session ignores; empty if there are none."""
    given = [name for name in ("config", *SETTINGS_FLAGS) if getattr(arguments, name, None) is not None]
    if not given or _is_unchanged(arguments, session):
        return ""
    flags = ", ".join(f"--{name.replace('_', '-')}" for name in given)
    return (
        f"not applied: {flags}; {session.directory.name} has its own settings. `tradetui --session DIR` with a new DIR "
        "starts another swarm"
    )


def _mismatch(arguments: argparse.Namespace, session: Session) -> str:
    """Return a warning if the command asks for another market or account than the session's; otherwise empty."""
    from core.commands.other_swarms import session_and_venue

    try:
        wanted = settings_of(arguments).model_dump(exclude_unset=True)
    except ConfigError:  # Settings that are not applied must not keep the monitor from opening.
        wanted = vars(arguments)
    stored = session.settings().model_dump()
    if wanted.get("venue_keys") and os.path.realpath(wanted["venue_keys"]) == os.path.realpath(stored["venue_keys"]):
        stored["venue_keys"] = wanted["venue_keys"]
    differing = [name for name in _MARKET_AND_ACCOUNT if wanted.get(name) not in (None, stored[name])]
    if not differing:
        return ""
    return (
        f"This monitor shows the existing {session_and_venue(session)}, and its keys act on that swarm.\n\n"
        f"None of your settings were applied. These differ: {', '.join(differing)}.\n\n"
        "To start another swarm, repeat your command with `--session DIR` and a new DIR."
    )


async def _show(place: Session | RemotePlace, opening: _Opening) -> tuple[bool, SwarmSnapshot, MonitorApp]:
    """Run the monitor until it exits. Return whether the caller must stop the swarm, the last snapshot, and the app.

    The swarm must be stopped if the user chose that, or if `--watch` found a changed strategy.
    """
    from core.model.records import Severity
    from core.observe.ledger.bot_results import LedgerReader
    from core.session.process.process_care import (
        SCREENS,
        give_way,
        release_free_memory_forever,
        tune_garbage_collection,
    )
    from core.session.store import Session
    from core.session.store.attendance import UNATTENDED_PACE, Attendance
    from tui.cli.running import Ending, announce_checks, new_app, run_app
    from tui.dialogs.other_swarm import OtherSwarmDialog
    from tui.keys import keys_file
    from tui.screens import first_mode

    give_way()
    client = await _connect(place, opening)
    if opening.notice:
        client.add_event(Severity.WARNING, opening.notice)
    try:
        kept = client.kept_experiments()
    except OSError as error:
        kept = []
        client.add_event(Severity.WARNING, f"earlier experiments cannot be read: {error}")
    app = new_app(
        client,
        config_file=opening.config or Path("tradetui.toml"),
        keymap=opening.keymap,
        keys_file=keys_file(),
        experiments=kept,
        read_experiments=client.kept_experiments,
        session_file=place.settings_file if isinstance(place, Session) else None,
        ledger_reader=LedgerReader(place) if isinstance(place, Session) else None,
        table_directory=place.directory / "tables" if isinstance(place, Session) else None,
        mode=first_mode(client.snapshot().settings),
    )
    app.tuning.is_wanted = opening.is_tour
    if opening.takeover_warnings:
        text = "\n\n".join(opening.takeover_warnings)
        app.notify(text, title="at the start (kept in the events)", severity="warning", timeout=10, markup=False)
    if opening.mismatch:
        app.call_later(app.push_screen, OtherSwarmDialog(opening.mismatch))
    if opening.was_unattended:
        text = f"It slowed down to {UNATTENDED_PACE} while no monitor was attached, and now runs at full speed again."
        app.notify(text, title="the demonstration kept running", timeout=15)
    tune_garbage_collection(SCREENS, collect=False)

    def refuse(sentence: str) -> None:
        client.add_event(Severity.ERROR, f"{sentence}; the swarm keeps running the previous strategy code")
        app.notify(sentence, title="strategy file not loaded", severity="error", timeout=15, markup=False)

    watching = [] if opening.watched is None else [opening.watched.follow(lambda: app.exit(True), refuse)]
    claiming = [] if client.read_only else [client.take_control_if_free()]
    announcing = [announce_checks(app)] if opening.owns_swarm else []
    try:
        ending = await run_app(app, release_free_memory_forever(), *watching, *claiming, *announcing)
        if ending is Ending.LEAVE and isinstance(place, Session) and not client.read_only:
            Attendance(place).waive()
    finally:
        last = await _leave(app, client)
    return ending is Ending.STOP, last, app


async def _connect(place: Session | RemotePlace, opening: _Opening) -> SwarmClient:
    """Connect to the swarm, read-only if this host has no operator's key. Raises SessionError if that fails."""
    from core.observe.client.client import SwarmClient
    from core.observe.client.connection_keys import MissingKeyError

    client = SwarmClient(place, owns_swarm=opening.owns_swarm, read_only=opening.read_only)
    try:
        await client.connect()
    except MissingKeyError:
        if opening.read_only:
            raise
        client = SwarmClient(place, owns_swarm=opening.owns_swarm, read_only=True)
        await client.connect()
    try:
        await client.must_reach()
    except SessionError:
        await client.close()
        raise
    await client.wait_for_settings(SETTINGS_WAIT_S)  # They choose the first screen.
    client.trace_slow_cycles()
    return client


async def _leave(app: MonitorApp, client: SwarmClient) -> SwarmSnapshot:
    """Restore the toggles, print the strategy's and the GPU's problems, and disconnect. Return the last snapshot."""
    from core.commands.launch.run import GpuNotices
    from core.model.node_status import strategy_faults, strategy_warnings

    console = PlainConsole(stderr=True)
    if app.unsettled:
        console.print("waiting until the toggles are restored", style="dim")
    problems = await app.settle()
    last = client.snapshot()
    for sentence in (*problems, *strategy_faults(last.nodes)):
        print_error(sentence, console)
    for sentence in (*strategy_warnings(last.nodes), *GpuNotices().lines(last)):
        console.print(sentence, style="yellow")
    await client.close()
    return last
