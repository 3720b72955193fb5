"""Assembles the parser of the `tradetui` command, and runs the chosen subcommand."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Collection
from importlib import import_module, metadata
from typing import Final

from core.commands.arguments import Commands, add_command
from core.commands.attach import add_attach_command
from core.commands.exit_codes import report_failure
from core.commands.profile import add_profile_command
from core.commands.usage.completion import add_completion_command
from core.commands.usage.help import add_help_command
from core.commands.usage.overview import COMMANDS, DESCRIPTION, GROUPS, USAGE
from core.commands.usage.parser import CommandChoice, CommandParser
from core.session.process.consoles import ResultsConsole, is_broken_output, show_every_character
from core.session.process.interrupts import ended_by_interrupt
from tui.cli.monitor import add_monitor_arguments, attach_elsewhere, must_have_terminal, open_monitor
from tui.cli.profile import profile_with_monitor

_ADDERS: Final = {
    "run": "core.commands.swarm.arguments.add_run_command",
    "status": "core.commands.hosts.arguments.add_status_command",
    "stop": "core.commands.hosts.arguments.add_stop_command",
    "backtest": "core.commands.research.backtest.add_backtest_command",
    "bench": "core.lab.bench_commands.add_bench_command",
    "experiment": "core.commands.research.experiment.add_experiment_command",
    "tune": "core.commands.research.tune.add_tune_command",
    "serve": "tui.cli.serve.add_serve_command",
    "replay": "tui.cli.replay.add_replay_command",
    "export": "core.commands.results.arguments.add_export_command",
    "sim": "core.lab.sim_command.add_sim_command",
    "resolve": "core.commands.swarm.arguments.add_resolve_command",
    "limits": "core.commands.swarm.arguments.add_limits_command",
    "members": "core.commands.swarm.arguments.add_members_command",
    "init": "core.commands.hosts.arguments.add_init_command",
    "invite": "core.commands.hosts.arguments.add_invite_command",
    "join": "core.commands.hosts.arguments.add_join_command",
    "admit": "core.commands.hosts.arguments.add_admit_command",
    "revoke": "core.commands.hosts.arguments.add_revoke_command",
    "move": "core.commands.hosts.arguments.add_move_command",
    "node gateway venue recorder": "core.commands.processes.add_process_commands",
    "start": "core.commands.hosts.arguments.add_start_command",
    "service": "core.commands.hosts.arguments.add_service_command",
    "permit": "core.commands.hosts.arguments.add_permit_command",
    "keys": "core.commands.keys.add_keys_command",
    "sessions": "core.commands.swarm.arguments.add_sessions_command",
    "exchange": "core.commands.exchange.add_exchange_command",
    "flatten": "core.commands.swarm.arguments.add_flatten_command",
    "kill": "core.commands.swarm.arguments.add_kill_command",
    "reduce": "core.commands.swarm.arguments.add_reduce_command",
    "resume": "core.commands.swarm.arguments.add_resume_command",
    "verify": "core.commands.results.arguments.add_verify_command",
    "pnl": "core.commands.results.arguments.add_pnl_command",
    "risk": "core.commands.research.arguments.add_risk_command",
    "mine": "core.commands.research.arguments.add_mine_command",
    "report": "core.commands.results.arguments.add_report_command",
    "watch": "core.commands.swarm.arguments.add_watch_command",
    "otlp": "core.commands.swarm.arguments.add_otlp_command",
    "sweep": "core.commands.research.arguments.add_sweep_command",
    "compare": "core.commands.results.arguments.add_compare_command",
    "parameters": "core.commands.swarm.arguments.add_parameters_command",
    "new": "core.commands.new.add_new_command",
    "doctor": "core.commands.doctor.add_doctor_command",
}
"""The function that adds each command to the parser. It is imported only if the command may be needed."""


def _version() -> str:
    try:
        return metadata.version("tradetui")
    except metadata.PackageNotFoundError:
        return "(version unknown: not installed)"


def build_parser() -> argparse.ArgumentParser:
    return _parser_of(COMMANDS)


def _needed(words: list[str]) -> Collection[str]:
    """Return the commands that the parser must know to parse `words`, or to suggest a correction."""
    first = words[0] if words else "monitor"
    return {first} if first in COMMANDS - {"help", "completion"} else COMMANDS


def _parser_of(needed: Collection[str]) -> argparse.ArgumentParser:
    parser = CommandParser(prog="tradetui", description=DESCRIPTION, usage=USAGE)
    parser.is_top_level, parser.groups = True, GROUPS
    parser.add_argument(
        "--version", action="version", version=f"tradetui {_version()}", help="show the version and exit"
    )
    add_monitor_arguments(parser)
    commands = parser.add_subparsers(
        action=CommandChoice, dest="command", metavar="COMMAND", prog="tradetui", help="the command to run"
    )
    _add_monitor_commands(commands)
    add_attach_command(commands, open_monitor, attach_elsewhere)
    add_profile_command(commands, profile_with_monitor, must_have_terminal)
    for names, adder in _ADDERS.items():
        if any(name in needed for name in names.split()):
            module, _, function = adder.rpartition(".")
            getattr(import_module(module), function)(commands)
    add_completion_command(commands, parser)
    add_help_command(commands, parser)
    return parser


def _add_monitor_commands(commands: Commands) -> None:
    monitor = add_command(
        commands,
        "monitor",
        "open the monitor on the running swarm, or start one; the default",
        example="tradetui monitor --data futures-ticks",
    )
    add_monitor_arguments(monitor, "the running session")
    tour = add_command(
        commands,
        "tour",
        "watch `tune` in the monitor, on a new swarm or on the one given by --session",
        example="tradetui tour",
    )
    add_monitor_arguments(tour, "a new session")
    for command in (monitor, tour):
        for action in command._actions:
            action.default = argparse.SUPPRESS  # The top-level parser supplies the defaults.


def main() -> None:
    """Run the command that `sys.argv` names, and exit with its code."""
    show_every_character()
    console = ResultsConsole()
    has_failed = False
    try:
        try:
            with ended_by_interrupt():  # It imports the command.
                arguments = _parser_of(_needed(sys.argv[1:])).parse_args()
            if arguments.command in (None, "monitor", "tour", "attach") or (
                arguments.command == "replay" and arguments.csv is None
            ):
                must_have_terminal()
            code = int(arguments.run(arguments, console))
        except KeyboardInterrupt:
            code = 130
        except Exception as error:
            has_failed = True
            if is_broken_output(error):
                console.on_broken_pipe()
            code = report_failure(error, console)
        sys.exit(code)
    finally:
        _flush_results(console, has_failed=has_failed)


def _flush_results(console: ResultsConsole, *, has_failed: bool) -> None:
    """Write the buffered results. If that is impossible, fail the command, unless it `has_failed` already."""
    try:
        console.file.flush()
    except BrokenPipeError:
        console.on_broken_pipe()
    except OSError as error:
        # Python flushes once more when it exits, and would then print the error again and change the exit code.
        os.dup2(os.open(os.devnull, os.O_WRONLY), console.file.fileno())
        if not has_failed:
            sys.exit(report_failure(error, console))


if __name__ == "__main__":
    main()
