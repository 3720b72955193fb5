"""Opens the monitor on a profiled program, for `tradetui profile` and `tradetui attach`."""

from __future__ import annotations

import asyncio
import contextlib
import shlex
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from rich.console import Console

from core.commands.profile import final_code, print_findings, warn_before_stop
from core.model.errors import SessionError
from core.session.home import sessions_root
from core.session.process.consoles import print_error
from core.session.settings import Settings

if TYPE_CHECKING:
    from core.model.records import SwarmSnapshot
    from core.observe.program.monitors.source import ProgramSource
    from core.observe.program.plan import Plan
    from core.session.store import Session

WATCH_INTERVAL_S: Final = 0.1


def profile_with_monitor(
    plan: Plan, session: Session, environment: Mapping[str, str], settings: Settings, console: Console
) -> int:
    """Start the program as the child of a detached collector, and open the monitor. Return the exit code."""
    from core.observe.program.detached import start_collector, wait_until_serving
    from tui.keys import own_keys, parse_keys

    keymap = parse_keys(settings.keys) or own_keys()
    console.print(f"{'attaching to' if plan.pid else 'starting'} the program and opening the monitor", style="dim")
    collector = start_collector(plan, session, environment, settings.recording_mb_max)
    assert collector.stdin is not None
    with collector.stdin:
        try:
            import tui.app  # noqa: F401  It loads while the collector starts.

            wait_until_serving(collector, session)
            last = asyncio.run(_show(session, keymap, console, started_here=True, read_only=False))
        except KeyboardInterrupt:  # Only before the screen opens: the app handles Ctrl-C itself.
            console.print(_way_back(session, bool(plan.pid)), soft_wrap=True)
            return 130
    return _say_goodbye(session, last, console, cycles_max=plan.cycles)


def attach_to_program(session: Session, read_only: bool, console: Console) -> int:
    """Open the monitor on a program that is being profiled. Raises SessionError if its session has ended."""
    from core.observe.program.session import why_not_running
    from tui.keys import own_keys

    if session.running() is None:
        raise SessionError(why_not_running(session))
    last = asyncio.run(_show(session, own_keys(), console, started_here=False, read_only=read_only))
    return _say_goodbye(session, last, console, cycles_max=0)


async def _show(
    session: Session, keymap: Mapping[str, str], console: Console, *, started_here: bool, read_only: bool
) -> tuple[SwarmSnapshot, bool]:
    """Run the monitor. Return the last snapshot, and whether the user stopped the program."""
    from core.observe.program.monitors.source import ProgramSource
    from core.session.process.process_care import SCREENS, give_way, tune_garbage_collection
    from tui.cli.running import Ending, new_app, print_conclusion, run_app
    from tui.keys import keys_file

    give_way()
    source = ProgramSource(session, started_here=started_here, read_only=read_only)
    await source.connect()
    try:
        if _has_nothing_to_show(source):
            return source.snapshot(), False
        app = new_app(
            source,
            keymap=keymap,
            keys_file=keys_file(),
            experiments=source.kept_experiments(),
            read_experiments=source.kept_experiments,
            table_directory=session.directory / "tables",
        )

        async def close_if_empty() -> None:
            while not _has_nothing_to_show(source):
                await asyncio.sleep(WATCH_INTERVAL_S)
            app.exit(False)

        tune_garbage_collection(SCREENS)
        try:
            ending = await run_app(app, close_if_empty())
        finally:
            for sentence in await app.settle():
                print_error(sentence, console)
        stop = ending is Ending.STOP and source.may_stop
        if stop:
            console.print("interrupting the program", style="dim")
            warn_before_stop(source.program, console)
            await source.stop_swarm()
        elif started_here and source.is_attached and source.may_control:
            await source.stop_swarm()  # This only detaches.
        if len(app.live.key_results.rows) > 1:  # The program's findings follow, and have the rest.
            await print_conclusion(app, console)
        return source.snapshot(), stop
    except Exception as error:
        error.add_note(_way_back(session))
        raise
    finally:
        await source.close()


def _has_nothing_to_show(source: ProgramSource) -> bool:
    """Return whether the profiled program exited without completing a single cycle."""
    return source.program.is_over and not source.cycles


def _say_goodbye(session: Session, last: tuple[SwarmSnapshot, bool], console: Console, *, cycles_max: int) -> int:
    """Print the findings and the program's state, and return the command's exit code."""
    from core.model.toggles import Toggles
    from core.observe.program.session import log_file, log_tail
    from core.observe.program.signals import shell_code

    snapshot, was_stopped = last
    program = snapshot.program
    assert program is not None
    was_interrupted = was_stopped or 0 < cycles_max <= snapshot.cycles_total - program.former_cycles
    code = final_code(program.exit_code or 0, was_interrupted=was_interrupted, errors=program.errors)
    with contextlib.suppress(OSError):  # The terminal may be closed.
        has_failed = bool(program.exit_code) and not was_interrupted
        if (has_failed or (program.exit_code == 0 and not snapshot.cycles)) and (tail := log_tail(log_file(session))):
            console.print(tail, soft_wrap=True)
        print_findings(program, console)
        for error in program.errors:
            print_error(error, console)
        if not program.is_over:
            lines = ["all switches are off again: the original code decides"] * (snapshot.toggles != Toggles())
            lines.append(_way_back(session))
        else:
            output = "" if program.exit_code is None else f"; its output is in {log_file(session)}"
            lines = [f"the program {program.outcome}{output}"]
            lines += [f"`tradetui report {_argument(session)}` sums up its cycles"] * bool(snapshot.cycles)
        console.print("\n".join(lines), soft_wrap=True)
    return shell_code(code)


def _argument(session: Session) -> str:
    """Return the session's name, or its path if it is outside the sessions folder, quoted for a shell command."""
    return shlex.quote(
        session.directory.name if session.directory.parent == sessions_root() else str(session.directory)
    )


def _way_back(session: Session, is_attached: bool = False) -> str:
    from core.observe.program.session import ProgramFile, log_file, why_not_running

    pid, name = ProgramFile.read(session).pid, _argument(session)
    if pid and session.running() is None:
        return why_not_running(session)
    if is_attached or ProgramFile.read(session).is_attached:
        return "the program keeps running; the probe leaves it when `tradetui profile` ends"
    return (
        f"the program keeps running{f' as process {pid}' if pid else ''}; its output goes to {log_file(session)}\n"
        f"`tradetui attach {name}` shows it again, `tradetui stop {name}` interrupts it"
    )
