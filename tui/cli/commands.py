"""Assembles the parser of the `tradetui` command, and runs the chosen subcommand."""

from __future__ import annotations

import argparse
import sys
from importlib import metadata
from typing import Final

from core.commands.attach import add_attach_command
from core.commands.compare import add_compare_command
from core.commands.exchange import add_exchange_command
from core.commands.hosts.arguments import add_host_commands
from core.commands.kernel_commands import add_kernel_commands
from core.commands.keys import add_keys_command
from core.commands.new import add_new_command
from core.commands.orders import add_order_commands
from core.commands.otlp import add_otlp_command
from core.commands.parameters import add_parameters_command
from core.commands.processes import add_process_commands
from core.commands.profile import add_profile_command
from core.commands.remote.status import add_status_command
from core.commands.report import add_report_command
from core.commands.sessions import add_sessions_command
from core.commands.sweep import add_sweep_command
from core.commands.unattended.permit import add_permit_command
from core.commands.unattended.service import add_service_command
from core.commands.unattended.start import add_start_command
from core.commands.watch import add_watch_command
from core.runtime.consoles import ResultsConsole, print_error, show_every_character
from core.runtime.disk_trouble import explained
from core.runtime.settings import ConfigError
from tui.cli.backtest import add_backtest_command
from tui.cli.completion import add_completion_command
from tui.cli.doctor import add_doctor_command
from tui.cli.help import add_help_command
from tui.cli.init import add_init_command
from tui.cli.measure import add_bench_command, add_experiment_command, add_sim_command
from tui.cli.monitor import add_monitor_arguments, attach_elsewhere, must_have_terminal, open_monitor
from tui.cli.parser import CommandParser, Commands
from tui.cli.profile import profile_with_monitor
from tui.cli.recordings import add_export_command, add_replay_command
from tui.cli.resolve import add_resolve_command
from tui.cli.serve import add_serve_command
from tui.cli.swarm import add_limits_command, add_members_command, add_run_command, add_stop_command

DESCRIPTION = "A terminal monitor for a swarm of trading nodes that agree on every order."
COMMON: Final = {
    "monitor": "watch the running swarm, or start one (the default)",
    "tour": "see in a minute what each optimisation does",
    "run": "trade without the monitor",
    "stop": "stop the running swarm",
    "experiment": "measure what a toggle gains, such as `batching`",
    "report": "report where a session's cycles spent their time",
    "profile": "open the monitor on any Python trading loop",
    "backtest": "test your strategy on recorded prices",
    "--session SESSION": "the session to open, or a new directory for one",
    "--toggles TOGGLES": "`baseline`, `optimised` or `batching,consensus=raft`",
    "--data DATA": "`us-stocks`, `futures-ticks`, or your file or folder",
    "--strategy FILE": "trade your own strategy",
}
"""The commands and flags that `tradetui --help` explains. Each text fits one line of 80 columns."""
GROUPS: Final = {
    "trade and watch": (
        *("monitor", "tour", "run", "start", "attach", "status", "stop", "sessions", "serve", "watch", "otlp"),
        *("replay", "export", "kill", "reduce", "resume", "resolve", "limits", "parameters", "members"),
    ),
    "prove and compare": (
        *("profile", "backtest", "experiment", "report", "compare", "sweep"),
        *("verify", "pnl", "risk", "mine", "sim", "bench"),
    ),
    "run on several hosts": ("init", "invite", "join", "admit", "revoke", "move"),
    "set up": (
        *("new", "doctor", "node", "gateway", "venue", "recorder"),
        *("service", "permit", "exchange", "keys", "completion", "help"),
    ),
}
"""Commands by heading, in the order of `--help` and docs/commands.md."""


def _version() -> str:
    try:
        return metadata.version("tradetui")
    except metadata.PackageNotFoundError:
        return "(version unknown: not installed)"


def build_parser() -> argparse.ArgumentParser:
    """Build the parser for all commands."""
    parser = CommandParser(prog="tradetui", description=DESCRIPTION, usage="tradetui [options] [COMMAND ...]")
    parser.groups, parser.common = GROUPS, COMMON
    parser.add_argument(
        "--version",
        action="version",
        version=f"tradetui {_version()}",
        help="show the version and exit",
    )
    add_monitor_arguments(parser)
    commands = parser.add_subparsers(dest="command", metavar="COMMAND", prog="tradetui", help="the command to run")
    _add_monitor_commands(commands)
    add_run_command(commands)
    add_attach_command(commands, open_monitor, attach_elsewhere)
    add_status_command(commands)
    add_stop_command(commands)
    add_profile_command(commands, profile_with_monitor, must_have_terminal)
    add_backtest_command(commands)
    add_bench_command(commands)
    add_experiment_command(commands)
    add_serve_command(commands)
    add_replay_command(commands)
    add_export_command(commands)
    add_sim_command(commands)
    add_resolve_command(commands)
    add_limits_command(commands)
    add_members_command(commands)
    add_init_command(commands)
    add_host_commands(commands)
    add_process_commands(commands)
    add_start_command(commands)
    add_service_command(commands)
    add_permit_command(commands)
    add_keys_command(commands)
    add_sessions_command(commands)
    add_exchange_command(commands)
    add_order_commands(commands)
    add_kernel_commands(commands)
    add_report_command(commands)
    add_watch_command(commands)
    add_otlp_command(commands)
    add_sweep_command(commands)
    add_compare_command(commands)
    add_parameters_command(commands)
    add_new_command(commands)
    add_completion_command(commands, parser)
    add_doctor_command(commands)
    add_help_command(commands, parser)
    return parser


def _add_monitor_commands(commands: Commands) -> None:
    for name, text in (
        ("monitor", "open the monitor on the running swarm, or start one; the default"),
        ("tour", "tour the optimisations of a new swarm, or of the one given by --session, in a minute"),
    ):
        command = commands.add_parser(name, help=text)
        add_monitor_arguments(command, "a new session" if name == "tour" else "the running session")
        for action in command._actions:
            action.default = argparse.SUPPRESS  # a default would undo the same flag given before the command


def main() -> None:
    """Entry point of the script `tradetui`."""
    show_every_character()
    console = ResultsConsole()
    try:
        arguments = build_parser().parse_args()
        try:
            if arguments.command in (None, "monitor", "tour", "attach") or (
                arguments.command == "replay" and arguments.csv is None
            ):
                must_have_terminal()
            code = int(arguments.run(arguments, console))
        except SystemExit:  # a closed pipe: there is nothing to explain
            raise
        except KeyboardInterrupt:
            code = 130
        except _refusals() as error:
            print_error(explained(error) if isinstance(error, OSError) else error, console)
            code = 2
        sys.exit(code)
    finally:
        try:
            console.file.flush()
        except BrokenPipeError:
            console.on_broken_pipe()


def _refusals() -> tuple[type[Exception], ...]:
    """Return the exceptions that carry a message for the user. They are imported only once something is raised."""
    from core.client.recording import RecordingError
    from core.market.errors import MarketDataError
    from core.runtime.session import SessionError
    from net.identity import IdentityError

    return ConfigError, IdentityError, MarketDataError, OSError, RecordingError, SessionError


if __name__ == "__main__":
    main()
