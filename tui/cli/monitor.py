"""`tradetui` and `tradetui attach`: start or find a swarm, show its monitor, and stop it on exit if requested."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import shlex
import signal
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console

from core.commands.arguments import add_live_flag, add_trust_flag
from core.commands.session_argument import profiled_program, running_session, session_directory
from core.commands.settings_flags import SETTINGS_FLAGS, add_settings_flags, settings_of
from core.model.phase import RunState
from core.runtime.consoles import PlainConsole, print_error, remarks
from core.runtime.settings import ConfigError, Settings
from core.runtime.strategy_files import files_beside
from core.runtime.strategy_source import strategy_sources
from tui.cli.profile import attach_to_program

if TYPE_CHECKING:
    from core.client.place import RemotePlace
    from core.model.records import SwarmSnapshot
    from core.runtime.session import Session


WATCH_INTERVAL_S = 0.5


def add_monitor_arguments(parser: argparse.ArgumentParser, default_session: str = "the running session") -> None:
    """Add the arguments of `tradetui` without a command, which opens the monitor."""
    parser.add_argument(
        "--session",
        type=session_directory,
        metavar="SESSION",
        help=f"directory or name of a session; a new directory starts a swarm there; default: {default_session}",
    )
    add_live_flag(parser)
    add_trust_flag(parser)
    parser.add_argument(
        "--watch",
        action="store_true",
        help="with --strategy FILE: start a new session whenever the strategy file changes",
    )
    add_settings_flags(parser)
    parser.set_defaults(run=open_monitor)


def must_have_terminal(remedy: str = "`tradetui run --cycles N` trades without one") -> None:
    """Raise ConfigError if there is no terminal for the monitor, for example under cron."""
    # A page of `tradetui serve` has no terminal and a driver of its own.
    if "TEXTUAL_DRIVER" not in os.environ and not (os.isatty(0) and os.isatty(2)):
        raise ConfigError(f"the monitor needs a terminal; {remedy}")


def attach_elsewhere(place: RemotePlace, read_only: bool, console: Console) -> int:
    """The monitor on a swarm whose session directory is on another machine, or another user's."""
    import uvloop

    from tui.keys import own_keys

    keymap = own_keys()
    remarks(console).print(f"attaching to {place.name}", style="dim")
    seen: list[SwarmSnapshot] = []
    uvloop.run(_show(place, owns_swarm=False, read_only=read_only, keymap=keymap, leaving=seen.append))
    remarks(console).print(*(left_elsewhere(place.name, last) for last in seen), highlight=False)
    return 0


def left_elsewhere(name: str, last: SwarmSnapshot) -> str:
    """Return the exit message for a remote swarm, based on its `last` snapshot."""
    if not any(node.reachable for node in last.nodes):
        return f"no node of the swarm at {name} responds any more: check on that machine whether it is running"
    return f"trading continues at {name}" if last.trading == "active" else f"trading is {last.trading} at {name}"


def open_monitor(arguments: argparse.Namespace, console: Console) -> int:
    """The monitor of the swarm that runs, or of one that is started for it; returns the exit code."""
    watched = _watched(arguments)
    if (program := profiled_program(arguments.session, by_default=arguments.command == "attach")) is not None:
        if arguments.command == "tour":
            raise ConfigError("the tour needs a swarm, but this session is a profiled program; leave out --session")
        return attach_to_program(program, getattr(arguments, "read_only", False), remarks(console))
    code = _open_monitor(arguments, console, watched)
    while watched is not None and watched.has_changed:
        arguments.session = None  # a named session is the first one's
        code = _open_monitor(arguments, console, watched)
    return code


class WatchedStrategy:
    """The files of `--watch`: a change that can be loaded ends the session, and the next one begins."""

    def __init__(self, settings: Settings) -> None:
        """Raises ConfigError where there is no file to watch."""
        self._settings = settings
        self._files = [source.file for source in strategy_sources(settings.strategy) if source.file is not None]
        if not self._files:
            raise ConfigError("--watch: needs --strategy FILE, the file to watch")
        self._code = self._read()
        self.has_changed = False

    def _read(self) -> list[bytes]:
        from core.strategy.load import FILE_BYTES_MAX

        # A file beyond the limit need not be read whole: the check refuses it.
        with contextlib.ExitStack() as stack:
            code = [stack.enter_context(file.open("rb")).read(FILE_BYTES_MAX + 1) for file in self._files]
        with contextlib.suppress(OSError):  # the check reports it
            for path in files_beside(self._files).values():
                status = path.stat()
                code.append(f"{status.st_size} {status.st_mtime_ns}".encode())
        return code

    async def follow(self, end: Callable[[], None], refuse: Callable[[str], None]) -> None:
        """Call `end` once the file has changed; `refuse` with a sentence while it cannot be loaded."""
        from core.strategy.load import check_strategies_async

        self.has_changed = False
        while not self.has_changed:
            await asyncio.sleep(WATCH_INTERVAL_S)
            with contextlib.suppress(OSError):  # an editor may write a new file in place of the old one
                code = self._read()
                if code == self._code:
                    continue
                self._code = code
                try:
                    await check_strategies_async(self._settings)
                except ConfigError as error:
                    refuse(str(error))
                else:
                    self.has_changed = True
        end()


def _watched(arguments: argparse.Namespace) -> WatchedStrategy | None:
    """Raises ConfigError for `--watch` without a file to watch."""
    if not getattr(arguments, "watch", False):
        return None
    if arguments.command == "attach":
        raise ConfigError(
            "--watch cannot be used with `attach`, because a running session cannot change its strategy code; start a "
            "new session to use --watch"
        )
    return WatchedStrategy(settings_of(arguments))


def _open_monitor(arguments: argparse.Namespace, console: Console, watched: WatchedStrategy | None) -> int:
    remarks(console).print("opening the monitor", style="dim")  # its libraries take seconds on a busy machine
    import uvloop

    from core.commands.trust import confirm_trust
    from core.gateway.adapters.live_venue import confirm_live
    from core.launch import early_supervisor
    from core.launch.start import check_data, new_session, start_swarm, take_from_exchange
    from core.runtime.session import active_sessions, stop_session
    from core.strategy.load import check_strategies
    from tui.keys import own_keys, parse_keys

    console = remarks(console)  # the result is what the monitor shows
    attaching = arguments.command == "attach" or (
        arguments.session is not None and (arguments.session / "session.toml").exists()
    )
    read_only = getattr(arguments, "read_only", False)
    notice = ""
    is_tour = arguments.command == "tour"
    wants_running = not (arguments.session or watched is not None or is_tour)
    running = next(filter(_goes_on, active_sessions()), None) if wants_running else None
    is_new = not attaching and running is None
    if not is_new:
        early_supervisor.discard()
        session = running or running_session(arguments.session)
        if is_tour:
            _must_have_own_venue(session.settings())
        if read_only:  # whoever only looks on, from a served page too, does not start trading
            session.must_run()
        keymap = own_keys(getattr(arguments, "config", None), session.settings().keys)
        started = session.running() is None and not session.is_remote()
        if session.running() is None:
            confirm_trust(session, getattr(arguments, "trust", False), console)
        if started:
            check_data(session.settings(to_run=True), session.instruments())
            confirm_live(session.settings(to_run=True), arguments.live)
            start_swarm(session.settings(to_run=True), owned=False, session=session, live=arguments.live)
        console.print(f"attaching to {session.directory.name}", style="dim")
        notice = _unused_settings(arguments, session)
    else:
        settings = settings_of(arguments)
        if is_tour:
            _must_have_own_venue(settings)
        keymap = parse_keys(settings.keys) or own_keys()
        check_strategies(settings)

        def say(text: str) -> None:
            console.print(text, style="dim", highlight=False, markup=False)

        traded = check_data(settings, say=say, with_dates=True)
        confirm_live(settings, arguments.live)
        settings, traded = take_from_exchange(settings, traded, say)
        session = new_session(settings, arguments.session, traded, console)
        start_swarm(settings, owned=False, session=session, live=arguments.live)
        started = True
    if notice:
        console.print(notice, style="yellow", highlight=False)
    config = arguments.config if not attaching else None
    shown = _show(
        session,
        owns_swarm=started,
        read_only=read_only,
        config=config,
        keymap=keymap,
        tour=is_tour,
        is_new=is_new,
        notice=notice,
        watched=watched,
    )
    try:
        stop = uvloop.run(shown)
    except KeyboardInterrupt:  # before there is a screen, which takes the key for itself
        stop = started
    if stop and not read_only:
        console.print("stopping the swarm", style="dim")
        asyncio.run(stop_session(session))
        return 0
    console.print(way_back(session), highlight=False)
    return 0


def _must_have_own_venue(settings: Settings) -> None:
    if settings.venue_address:
        raise ConfigError(
            "the tour switches optimisations and kills the leader, so it does not run on a swarm that trades at an "
            "outside venue; run `tradetui tour` without a session and without the setting venue_address"
        )


def way_back(session: Session) -> str:
    """Return the exit message. It names the session unless commands would find it by default."""
    from core.runtime.session import running_sessions

    name, place = session.directory.name, shlex.quote(str(session.directory))
    if session.is_remote():
        return f"closing the monitor does not stop {name}; `tradetui status {place}` shows whether it trades"
    if session.running() is None:
        return f"{name} is no longer running; `tradetui attach {place}` starts it again"
    newest = next(iter(running_sessions()), None)
    if newest is not None and newest.directory == session.directory:
        return f"trading continues in {name}; `tradetui` shows it again, `tradetui stop` ends it"
    return f"trading continues in {name}; `tradetui attach {place}` shows it again, `tradetui stop {place}` ends it"


def _goes_on(session: Session) -> bool:
    """Whether a swarm that runs is there to stay: one that is being stopped has nothing to show."""
    state = session.read_swarm()
    return session.is_remote() or (state is not None and state.run_state is not RunState.STOPPING)


def _unused_settings(arguments: argparse.Namespace, session: Session) -> str:
    """What to say of settings that were given for a swarm that has its own; empty where none were."""
    given = [name for name in ("config", *SETTINGS_FLAGS) if getattr(arguments, name, None) is not None]
    if not given:
        return ""
    flags = ", ".join(f"--{name.replace('_', '-')}" for name in given)
    return (
        f"not applied: {flags}; {session.directory.name} has its own settings. `tradetui --session DIR` with a new DIR "
        "starts another swarm"
    )


async def _show(
    session: Session | RemotePlace,
    *,
    owns_swarm: bool,
    read_only: bool,
    config: Path | None = None,
    keymap: Mapping[str, str],
    tour: bool = False,
    is_new: bool = False,
    notice: str = "",
    leaving: Callable[[SwarmSnapshot], None] = lambda last: None,
    watched: WatchedStrategy | None = None,
) -> bool:
    """Run the monitor; True when the swarm is to be stopped, as it is when `watched` has changed. `notice` stands in
    its event log; `leaving` is told how the swarm stands once the screen is closed."""
    from core.client.client import SwarmClient
    from core.client.seats import MissingKeyError
    from core.model.node_status import strategy_faults, strategy_warnings
    from core.model.records import Severity
    from core.runtime.process_care import SCREENS, give_way, tune_garbage_collection
    from core.runtime.session import Session, SessionError, sessions_root
    from tui.app import FRAME_S, MonitorApp
    from tui.keys import keys_file
    from tui.textual_mends import leave_terminal

    give_way()
    client = SwarmClient(session, owns_swarm=owns_swarm, read_only=read_only)
    try:
        await client.connect()
    except MissingKeyError:
        if read_only:
            raise
        client = SwarmClient(session, owns_swarm=owns_swarm, read_only=True)  # an observer's machine
        await client.connect()
    try:
        await client.must_reach()
    except SessionError:
        await client.close()
        raise
    if notice:
        client.add_event(Severity.WARNING, notice)
    try:
        kept = client.kept_experiments()
    except OSError as error:
        kept = []
        client.add_event(Severity.WARNING, f"earlier experiments cannot be read: {error}")
    app = MonitorApp(
        client,
        tick_s=FRAME_S,
        config_file=config or Path("tradetui.toml"),
        keymap=keymap,
        keys_file=keys_file(),
        experiments=kept,
        session_file=session.settings_file if isinstance(session, Session) else None,
        read_experiments=client.kept_experiments,
        theme_file=sessions_root().parent / "theme",
        table_directory=session.directory / "tables" if isinstance(session, Session) else None,
    )
    app.guide.is_wanted, app.guide.is_new_session = tour, is_new
    tune_garbage_collection(SCREENS, collect=False)
    loop = asyncio.get_running_loop()

    def refuse(sentence: str) -> None:
        client.add_event(Severity.ERROR, f"{sentence}; the swarm keeps running the previous strategy code")
        app.notify(sentence, title="strategy file not loaded", severity="error", timeout=15, markup=False)

    watching = None if watched is None else asyncio.create_task(watched.follow(lambda: app.exit(True), refuse))
    claiming = None if client.read_only else asyncio.create_task(client.take_control_if_free())
    for number in (signal.SIGHUP, signal.SIGTERM):
        # The terminal is gone, or we are asked to go: leave, trading goes on.
        loop.add_signal_handler(number, app.exit, False)
    try:
        return bool(await app.run_async())
    finally:
        leave_terminal()
        for task in (claiming, watching):
            if task is not None:
                task.cancel()
        console = PlainConsole(stderr=True)
        if app.unsettled:
            console.print("waiting until the toggles are restored", style="dim")
        for sentence in (*await app.settle(), *strategy_faults(client.snapshot().nodes)):
            print_error(sentence, console)
        for sentence in strategy_warnings(client.snapshot().nodes):
            console.print(sentence, style="yellow", highlight=False, markup=False)
        leaving(client.snapshot())
        await client.close()
