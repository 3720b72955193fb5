"""`tradetui profile`: its arguments, the `--json` mode without a monitor, and the summary printed at the end."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import math
import os
import re
import signal
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rich.console import Console
from rich.table import Column, Table

from core.commands.arguments import Commands, add_command, add_new_session_flag, add_number
from core.model.text.masking import mask_command, mask_text
from core.model.toggles import SWITCH_OF_KEY
from core.session.process.consoles import print_error, remarks
from core.session.process.output_file import output_file, write_json
from core.session.settings import ConfigError, Settings, load_settings

if TYPE_CHECKING:
    from core.model.program import ProgramStatus, RunPart
    from core.model.tries import TryResult
    from core.observe.program.collector import Collector
    from core.observe.program.plan import Plan
    from core.observe.program.totals import Summary
    from core.session.store import Session

SPANS_MAX: Final = 200
STAGES_SHOWN: Final = 10
TRY_FIELDS: Final = ("old", "new", "calls", "ratio", "ratio_lo", "ratio_hi", "equal", "first_difference")
_INTERRUPTED: Final = (-2, 130, -15, 143)
"""Exit codes of a program that SIGINT or SIGTERM ended."""

OpenMonitor = Callable[["Plan", "Session", Mapping[str, str], Settings, Console], int]


def add_profile_command(
    commands: Commands, open_monitor: OpenMonitor, must_have_terminal: Callable[[str], None]
) -> None:
    """Add `tradetui profile`. The caller supplies the functions for the monitor, as `core` cannot import `tui`."""

    def run(arguments: argparse.Namespace, console: Console) -> int:
        environment = dict(os.environ)  # Importing the kernels sets variables that the program must not inherit.
        plan, settings = plan_of(arguments), load_settings(None)
        if arguments.json is not None:
            return _run_without_screen(plan, arguments, environment, settings, remarks(console))
        must_have_terminal("`tradetui profile --json FILE` profiles without one")
        session = _new_session(plan, arguments.session, settings, remarks(console), prune=True)
        return open_monitor(plan, session, environment, settings, remarks(console))

    profile = add_command(
        commands,
        "profile",
        "run any Python program, show where its loop spends its time, and try faster functions on it",
        example="tradetui profile -- python bot.py",
        usage="tradetui profile [options] (-- COMMAND ... | --pid PID)",
    )
    add_number(
        profile,
        "--pid PID",
        None,
        "instead of starting a command, attach to your running program, which needs Python 3.14 or later; "
        "--cycles, Ctrl-C and leaving the monitor then detach, and the program runs on",
    )
    profile.add_argument(
        "--cycle",
        action="append",
        metavar="MODULE:FUNCTION",
        help="the function that runs one pass of the loop, such as bot:Bot.step, which may be repeated, or one loop by "
        "its line, such as bot:main@12; default: the cycle of a known framework or of the program's own marks, or else "
        "the function or loop that repeats and does the most work",
    )
    profile.add_argument(
        "--span",
        action="append",
        default=[],
        metavar="MODULE:FUNCTION",
        help="time this function as a stage; may be repeated; default: the stages are found by sampling",
    )
    profile.add_argument(
        "--try",
        action="append",
        default=[],
        dest="tries",
        metavar="OLD=NEW",
        help="compare two functions, each MODULE:FUNCTION, on the real arguments in a forked copy of the program; "
        "the copy refuses connections and file writes from Python, but is not a sandbox: native code can evade it; "
        f"up to {len(SWITCH_OF_KEY)} times",
    )
    profile.add_argument(
        "--tolerance",
        type=float,
        metavar="X",
        help="with --try: the relative and absolute difference up to which numbers count as equal; default: none",
    )
    add_number(
        profile,
        "--try-calls N",
        None,
        "with --try: compare each of the first N calls, and let the program wait for as long as that takes; by "
        "default, only a sample of the calls is compared",
    )
    add_number(profile, "--cycles N", None, "interrupt the program after this many cycles, as Ctrl-C would")
    profile.add_argument(
        "--json",
        type=output_file,
        metavar="FILE",
        help="open no monitor: pass the program's input and output through, write the result to this file, and end "
        "with the program's exit code",
    )
    add_new_session_flag(profile)
    profile.add_argument("program", nargs=argparse.REMAINDER, metavar="COMMAND", help="the program and its arguments")
    profile.set_defaults(run=run)


def plan_of(arguments: argparse.Namespace) -> Plan:
    """Validate the arguments and return the profiling plan. Raises ConfigError, or SessionError for `--pid`."""
    from core.observe.program.attaching import command_of
    from core.observe.program.explanations import why_unfit
    from core.observe.program.plan import Plan

    command = tuple(arguments.program[1:] if arguments.program[:1] == ["--"] else arguments.program)
    if arguments.pid is not None and (command or arguments.tries):
        raise ConfigError("--pid cannot be used with " + ("a command" if command else "--try, which cannot be undone"))
    if arguments.pid is not None and arguments.pid < 1:
        raise ConfigError(f"--pid {arguments.pid}: must be at least 1")
    if not command and not arguments.pid:
        raise ConfigError("profile needs a command to run, as in `tradetui profile -- python bot.py`")
    tries = tuple(dict.fromkeys(map(_pair, arguments.tries)))
    if len(tries) > len(SWITCH_OF_KEY):
        raise ConfigError(f"--try can be given at most {len(SWITCH_OF_KEY)} times, one for each key from t to w")
    loop = next((name for name in arguments.cycle or () if "@" in name), "")
    if loop and (len(arguments.cycle) > 1 or not re.fullmatch(r"[^:/]+:\S+@\d+", loop)):
        raise ConfigError(f"--cycle {loop}: expected MODULE:FUNCTION@LINE, such as bot:main@12, and no other --cycle")
    cycle, *more_cycles = dict.fromkeys(_function("--cycle", name) for name in arguments.cycle or () if not loop) or [
        ""
    ]
    if len(arguments.span) + len(more_cycles) > SPANS_MAX:
        raise ConfigError(f"--span and further --cycle can be given at most {SPANS_MAX} times")
    for flag, value in (("--tolerance", arguments.tolerance), ("--try-calls", arguments.try_calls)):
        if value is not None and not tries:
            raise ConfigError(f"{flag} can only be used with --try")
    if (arguments.try_calls or 0) < 0:
        raise ConfigError(f"--try-calls {arguments.try_calls}: must be 0 or more")
    if not 0 <= (arguments.tolerance or 0) < math.inf:
        raise ConfigError(f"--tolerance {arguments.tolerance:g}: must be a finite number, 0 or more")
    if arguments.cycles is not None and arguments.cycles < 1:
        raise ConfigError(f"--cycles {arguments.cycles}: must be at least 1")
    plan = Plan(
        command or command_of(arguments.pid),
        cycle,
        tuple(dict.fromkeys(_function("--span", name) for name in arguments.span)),
        tries,
        arguments.tolerance or 0.0,
        arguments.cycles or 0,
        try_calls=arguments.try_calls or 0,
        more_cycles=tuple(more_cycles),
        pid=arguments.pid or 0,
        loop=loop,
    )
    if command and (problem := why_unfit(command)):
        raise ConfigError(problem)
    return plan


def _pair(text: str) -> tuple[str, str]:
    old, separator, new = text.partition("=")
    if not separator:
        raise ConfigError(f"--try {text}: expected OLD=NEW, such as signals:score=faster:score")
    return _function("--try", old), _function("--try", new)


def _function(flag: str, text: str) -> str:
    """Return `text` as MODULE:FUNCTION. A file in place of the module, as in `bots/mine.py:step`, is converted."""
    module, separator, function = (part.strip() for part in text.partition(":"))
    if module.endswith(".py") and Path(module).is_file():
        module = Path(module).stem
    function = function.removesuffix("()")
    is_function = all(part.isidentifier() or part == "<locals>" for part in function.split("."))
    if not separator or not module or "/" in module or not is_function:
        raise ConfigError(f"{flag} {text}: expected MODULE:FUNCTION, such as bot:step or bot:Bot.step")
    return f"{module}:{function}"


def _new_session(plan: Plan, directory: Path | None, settings: Settings, console: Console, *, prune: bool) -> Session:
    from core.observe.program.session import create_program_session
    from core.session.retention import prune_sessions

    for sentence in prune_sessions(settings.kept_sessions, programs=True) if prune and directory is None else ():
        console.print(sentence, style="dim", soft_wrap=True)
    return create_program_session(mask_command(plan.command), directory, settings.recording_mb_max)


def _run_without_screen(
    plan: Plan, arguments: argparse.Namespace, environment: Mapping[str, str], settings: Settings, console: Console
) -> int:
    """Profile the program without the monitor, write the JSON result, and return the exit code.

    Unless standard error is a terminal, only problems and the results of `--try` are printed after the program's
    output.
    """
    from core.observe.program.attached_collector import AttachedCollector
    from core.observe.program.collector import Collector
    from core.observe.program.signals import end_like

    is_watched = sys.stderr.isatty()
    # Old sessions are never removed silently, so they are pruned only if the notice can be printed.
    session = _new_session(plan, arguments.session, settings, console, prune=is_watched)
    collector = (AttachedCollector if plan.pid else Collector)(plan, session, settings.recording_mb_max)
    exit_code = asyncio.run(_collect(collector, environment, arguments.json, console, is_watched))
    if exit_code < 0:
        end_like(exit_code)
    return exit_code


async def _collect(
    collector: Collector, environment: Mapping[str, str], file: Path, console: Console, is_watched: bool
) -> int:
    from core.model.hangs import Hang, HangState, hangs_json
    from core.observe.client.hangs.description import hang_sentence, hang_text
    from core.observe.program.signals import SignalRelay

    relay, reported = None if collector.plan.pid else SignalRelay(lambda: collector.child_pid), set[str]()
    leaving = asyncio.Event()
    for number in () if relay else (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) is not signal.SIG_IGN:
            asyncio.get_running_loop().add_signal_handler(number, leaving.set)

    def report_errors() -> None:
        for text in (*collector.errors, *collector.delays):
            if text in reported:
                continue
            reported.add(text)
            if text in collector.errors:
                print_error(text, console)
            else:
                console.print(mask_text(f"tradetui: {text}"), style="yellow", soft_wrap=True)

    def worth_printing(hangs: Sequence[Hang]) -> tuple[Hang, ...]:
        """Keep brief stalls out of a redirected stderr, which is the program's own log."""
        return tuple(each for each in hangs if is_watched or each.is_serious)

    had_hang = False
    try:
        async with collector.running(environment, detached=False):
            following = asyncio.create_task(collector.follow(leaving))
            while not (await asyncio.wait([following], timeout=1.0))[0]:
                report_errors()  # A bot may run for hours, so report errors such as a mistyped name at once.
                open_hangs = worth_printing(collector.observation.hangs.log.open)
                overdue = [each for each in open_hangs if each.usual_ms is not None]
                if overdue and not had_hang:
                    text = f"tradetui: {hang_text(overdue[0])}"
                    with contextlib.suppress(OSError, SystemExit):  # A closed pipe must not end the profile.
                        console.print(text, style="yellow", soft_wrap=True)
                had_hang = bool(overdue)
            following.result()
    finally:
        if relay:
            relay.close()
    from core.model.traced_cycles import slow_cycles_json
    from core.observe.client.slowdowns import slowdowns_json, unclear_growth_notes

    seen, status = collector.observation, collector.status()
    summary, tries = seen.summary(), seen.tries()
    results = [{name: getattr(each, name) for name in TRY_FIELDS} for each in tries]
    unfinished = [hang_sentence(each) for each in status.hangs if each.state is HangState.UNFINISHED]
    figures = {
        "cycles": seen.cycles_counted,
        "untimed_ms": summary.untimed_ms,
        "spans": summary.spans,
        "tries": results,
    }
    figures |= {
        "slow_cycles": slow_cycles_json(seen.tracer.traced),
        "notes": [*status.choice_notes, *result_notes(summary, tries), *unfinished, *unclear_growth_notes(status)],
        "run": list(map(asdict, status.run)),
        "sampled_lines": list(map(asdict, status.lines)),
        "slowdowns": slowdowns_json(status.slowdowns),
        "hangs": hangs_json(status.hangs),
    }
    write_json(file, figures)
    with contextlib.suppress(OSError, SystemExit):  # The terminal or pipe may have closed when the program ended.
        if is_watched and seen.cycles_total:
            _print_stages(summary, seen.cycles_counted, console)
            if status.untimed_note:
                console.print(status.untimed_note)
            _print_run(status.run, console)
            console.print(f"{file}: written; session {collector.session.directory.name}", style="dim")
        print_findings(replace(status, hangs=worth_printing(status.hangs)), console)
        report_errors()
    assert collector.exit_code is not None
    return final_code(collector.exit_code, was_interrupted=collector.has_reached_limit, errors=collector.errors)


async def stop_program(session: Session, console: Console) -> None:
    """Interrupt a profiled program or detach from it, and wait for that. Raises SessionError."""
    from core.observe.program.monitors.source import ProgramSource
    from core.observe.program.session import why_not_running

    if session.running() is None:
        console.print(why_not_running(session))
        return
    source = ProgramSource(session)
    await source.connect()
    try:
        if not source.is_attached:
            warn_before_stop(source.program, console)
        await source.stop_swarm()
    finally:
        await source.close()
    console.print(f"{session.directory.name}: the program {source.program.outcome}")


def warn_before_stop(program: ProgramStatus, console: Console) -> None:
    """Say how to end a hung program. An interrupt reaches only the main thread, and Python waits for the others."""
    from core.model.traced_cycles import CycleCause
    from core.observe.client.hangs.description import hang_sentence

    if hang := program.open_hang:
        kill = "kill -KILL" if hang.cause is CycleCause.STOPPED else "kill"
        text = f"{hang_sentence(hang)}\nIf the interrupt does not end the program, run `{kill} {program.pid}`."
        console.print(text, style="yellow", soft_wrap=True)


def final_code(exit_code: int, *, was_interrupted: bool, errors: Sequence[str]) -> int:
    """Return the command's exit code: the program's, or 2 if the program succeeded but could not be profiled."""
    return (0 if was_interrupted and exit_code in _INTERRUPTED else exit_code) or (2 if errors else 0)


def _print_stages(summary: Summary, cycles: int, console: Console) -> None:
    (root, whole), *stages = summary.spans.items()
    numbers = (Column(name, justify="right") for name in ("own time", "with parts", "calls", "total, ms"))
    table = Table(Column("stage", overflow="fold"), *numbers, box=None, pad_edge=False)
    untimed = {"exclusive_ms": summary.untimed_ms, "total_ms": summary.untimed_ms, "count": 0}
    ranked = sorted([*stages, ("untimed", untimed)], key=lambda each: -each[1]["exclusive_ms"])
    for name, span in ranked[:STAGES_SHOWN]:
        shares = (f"{100 * span[field] / (whole['total_ms'] or 1):.1f} %" for field in ("exclusive_ms", "total_ms"))
        table.add_row(name, *shares, f"{span['count']:,}" if span["count"] else "", f"{span['total_ms']:,.1f}")
    covered = f"{whole['count']:,} of {cycles:,}" if whole["count"] != cycles else f"{cycles:,}"
    times = f"p50 {whole['p50_ms']:,.3f} ms, p99 {whole['p99_ms']:,.3f} ms"
    console.print(f"{root}: {covered} cycles timed, {times}", style="bold")
    console.print(table)
    if len(ranked) > STAGES_SHOWN:
        console.print(f"and {len(ranked) - STAGES_SHOWN} smaller stages", style="dim")
    for note in summary.notes:
        console.print(note, style="yellow")


def _print_run(parts: Sequence[RunPart], console: Console) -> None:
    numbers = (Column(name, justify="right") for name in ("share", "total, ms"))
    table = Table(Column("whole run (~ sampled)", overflow="fold"), *numbers, "", box=None, pad_edge=False)
    for part in parts:
        share = f"{100 * part.ms / sum(each.ms for each in parts):.1f} %"
        table.add_row(part.name, share, f"{'~' * part.is_sampled}{part.ms:,.1f}", part.remark)
    console.print(table)


def result_notes(summary: Summary, tries: Sequence[TryResult]) -> list[str]:
    """Return the caveats to include in the JSON result, whose reader may never see standard error."""
    notes = [f"{each.old}: {line}" for each in tries for line in each.caveats()]
    return [*summary.notes, *notes]


def print_findings(program: ProgramStatus, console: Console) -> None:
    """Print the results of `--try`, candidates for `--cycle`, and warnings."""
    from core.model.tries import NOT_A_SANDBOX
    from core.observe.analysis.tries import try_lines
    from core.observe.client.hangs.description import hang_text
    from core.observe.client.slowdowns import slowdown_sentence, unclear_growth_notes

    tries, warnings = program.tries, [each for each in program.warnings if each not in program.errors]
    warnings += map(slowdown_sentence, program.slowdowns)
    warnings += unclear_growth_notes(program)
    warnings += map(hang_text, program.hangs)
    lines = [(note, "") for note in (*program.notes, *program.choice_notes)]
    for each in (each for each in tries if not each.error):
        lines += [
            (f"{each.old} → {each.new}", "bold"),
            *((f"  {line}", "") for line in (*try_lines(each, program.loop.spans), each.advice()) if line),
        ]
    lines += [(NOT_A_SANDBOX, "dim")] * any(not each.error for each in tries)
    for line, style in (*lines, *((f"tradetui: {warning}", "yellow") for warning in warnings)):
        console.print(mask_text(line), style=style, soft_wrap=True)
