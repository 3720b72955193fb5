"""The command `tradetui`: arguments in, exit code out."""

from __future__ import annotations

import argparse
import asyncio
import os
import sys
from importlib import metadata
from pathlib import Path
from typing import Final, TypeAlias

from rich.console import Console

from core.commands.attach import add_place_arguments, add_trust_flag, remote_place
from core.commands.bench import (
    add_bench_all,
    add_bench_cycles,
    add_bench_timers,
    add_consensus_benches,
    add_kernel_bench,
    add_order_benchmark,
    add_transport_benches,
)
from core.commands.compare import add_compare_command
from core.commands.exchange import add_exchange_command
from core.commands.kernel_commands import add_kernel_commands
from core.commands.keys import add_keys_command
from core.commands.new import add_new_command
from core.commands.orders import add_order_commands
from core.commands.otlp import add_otlp_command
from core.commands.parameters import add_parameters_command
from core.commands.processes import add_live_flag, add_process_commands
from core.commands.report import add_report_command
from core.commands.session_argument import (
    FINISHED,
    add_session_argument,
    running_session,
    session_and_changes,
    session_directory,
)
from core.commands.sessions import add_sessions_command
from core.commands.sweep import add_sweep_command
from core.commands.watch import add_watch_command
from core.model.toggles import ANY_FIELD_OF_KEY
from core.runtime.consoles import ResultsConsole, print_error, remarks, show_every_character
from core.runtime.disk_trouble import explained
from core.runtime.output_file import add_json_flag
from core.runtime.settings import ConfigError
from tui.cli.completion import add_completion_command
from tui.cli.monitor import attach_elsewhere, must_have_terminal, open_monitor
from tui.cli.parser import CommandParser
from tui.cli.serve import add_serve_command
from tui.cli.settings_flags import add_settings_flags, settings_of

DESCRIPTION = (
    "A terminal monitor for a swarm of trading nodes that agree on every order over QUIC. Without a command it opens"
    " the monitor on the running swarm, or starts one."
)
GROUPS: Final = {
    "trade and watch": (
        *("run", "attach", "stop", "sessions", "serve", "watch", "otlp", "replay", "export"),
        *("kill", "reduce", "resume", "limits", "parameters", "members"),
    ),
    "prove and compare": (
        *("experiment", "report", "compare", "sweep", "verify", "pnl", "risk", "mine", "sim", "bench"),
    ),
    "set up": ("new", "doctor", "node", "gateway", "venue", "exchange", "keys", "completion"),
}
"""As the help and docs/commands.md list them."""


def _version() -> str:
    try:
        return metadata.version("tradetui")
    except metadata.PackageNotFoundError:
        return "that is not installed"


def build_parser() -> argparse.ArgumentParser:
    """The whole command line."""
    parser = CommandParser(prog="tradetui", description=DESCRIPTION, usage="tradetui [options] [COMMAND ...]")
    parser.groups = GROUPS
    parser.set_defaults(run=open_monitor)
    parser.add_argument(
        "--version",
        action="version",
        version=f"tradetui {_version()}",
        help="show the version and exit",
    )
    parser.add_argument(
        "--session",
        type=session_directory,
        metavar="SESSION",
        help="directory or name of a session; a new directory starts a swarm there; default: the running one",
    )
    add_live_flag(parser)
    add_trust_flag(parser)
    parser.add_argument(
        "--watch", action="store_true", help="with --strategy FILE: start a new session whenever the file has changed"
    )
    add_settings_flags(parser)
    commands = parser.add_subparsers(dest="command", metavar="COMMAND", prog="tradetui", help="what to do")
    _add_swarm_commands(commands)
    _add_benches(commands)
    _add_sitting_commands(commands)
    _add_simulation(commands)
    _add_operator_commands(commands)
    add_process_commands(commands)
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
    doctor = commands.add_parser("doctor", help="check environment, ports, data, clock and kernels")
    doctor.add_argument("--warm", action="store_true", help="compile every kernel now, and check nothing else")
    doctor.add_argument(
        "--venue", action="store_true", help="ask the exchange of venue_address what it would refuse; nothing is traded"
    )
    add_settings_flags(doctor)
    doctor.set_defaults(run=_doctor)
    return parser


_Commands: TypeAlias = "argparse._SubParsersAction[CommandParser]"


def _add_swarm_commands(commands: _Commands) -> None:
    run = commands.add_parser("run", help="trade without a screen; --json has the time of every span")
    run.add_argument("--cycles", type=int, required=True, metavar="N", help="trading cycles to run, 1 or more")
    add_json_flag(run)
    run.add_argument("--session", type=Path, metavar="DIR", help="keep the session in this new directory")
    add_live_flag(run)
    add_settings_flags(run)
    run.set_defaults(run=_run)
    attach = commands.add_parser("attach", help="open the monitor on a running swarm, or restart a stopped one")
    add_place_arguments(attach)
    attach.add_argument("--read-only", action="store_true", help="only watch: change nothing")
    add_live_flag(attach)
    add_trust_flag(attach)
    attach.set_defaults(run=_attach)
    stop = commands.add_parser("stop", help="stop a running swarm")
    add_session_argument(stop)
    stop.set_defaults(run=_stop)


def _add_benches(commands: _Commands) -> None:
    bench = commands.add_parser("bench", help="measure parts of tradetui on this machine")
    subjects = bench.add_subparsers(dest="subject", metavar="SUBJECT", required=True)
    add_bench_all(subjects)
    add_bench_timers(subjects)
    add_bench_cycles(subjects)
    add_consensus_benches(subjects)
    add_kernel_bench(subjects)
    add_transport_benches(subjects)
    add_order_benchmark(subjects)
    monitor = subjects.add_parser(
        "monitor", help="what an attached monitor costs, measured with and without it in turn"
    )
    monitor.add_argument(
        "--replicates", type=int, default=6, metavar="N", help="replicates of without, with, with, without; 6 or more"
    )
    monitor.add_argument("--recorder", action="store_true", help="measure the cost of recording instead")
    monitor.add_argument(
        "--soak-s", type=float, default=0.0, metavar="S", help="instead: stay attached for this many seconds"
    )
    monitor.add_argument("--seconds", type=float, default=10.0, metavar="S", help="length of each segment")
    add_json_flag(monitor)
    add_settings_flags(monitor)
    monitor.set_defaults(run=_bench_monitor)


def _add_sitting_commands(commands: _Commands) -> None:
    experiment = commands.add_parser("experiment", help="run interleaved A/B experiments without a screen")
    experiment.add_argument(
        "keys",
        nargs="+",
        metavar="KEYS",
        help="toggle keys: b; bp for a factorial design; aa compares a setting with itself; a SESSION may follow",
    )
    add_json_flag(experiment)
    experiment.add_argument("--replicates", type=int, metavar="N", help="most replicates in each experiment")
    experiment.add_argument("--attach", action="store_true", help="use the running swarm, not a new one")
    add_session_argument(experiment, "a new swarm", word=False)
    add_settings_flags(experiment)
    experiment.set_defaults(run=_experiment)
    add_serve_command(commands)
    replay = commands.add_parser("replay", help="open the monitor on a recording")
    add_session_argument(replay, f"{FINISHED}; or a recording.duckdb")
    replay.add_argument("--speed", type=float, default=1.0, metavar="X", help="playback speed; 0 stands still")
    replay.add_argument("--cycle", type=int, metavar="N", help="start at the end of this cycle")
    replay.add_argument(
        "--csv", type=Path, metavar="FILE", help="without a screen: write the spans up to --cycle, or up to the end"
    )
    replay.set_defaults(run=_replay)
    export = commands.add_parser("export", help="export a recording as Parquet files")
    add_session_argument(export, f"{FINISHED}; or a recording.duckdb")
    export.add_argument("directory", type=Path, metavar="DIR", help="directory for the files; created if missing")
    export.set_defaults(run=_export)


def _add_simulation(commands: _Commands) -> None:
    sim = commands.add_parser("sim", help="simulate consensus under faults, checking after every event")
    sim.add_argument(
        "--seeds", type=int, default=200, metavar="N", help="number of simulated clusters, one for each seed"
    )
    sim.add_argument("--first", type=int, default=0, metavar="SEED", help="the first seed")
    families = ("raft", "reads", "bft", "fast", "auto", "switching", "members", "all")
    sim.add_argument("--family", choices=families, default="all", help="kinds of cluster to simulate")
    sim.add_argument("--events", type=int, default=2_000, metavar="N", help="fewest events for each seed")
    sim.add_argument("--jobs", type=int, default=os.cpu_count() or 1, metavar="N", help="worker processes")
    add_json_flag(sim)
    sim.add_argument("--replay", type=int, metavar="SEED", help="print one seed of --kind line by line")
    sim.add_argument(
        "--kind", default="raft, n = 4", help='cluster for --replay, as in the table, such as "bft, n = 4, one liar"'
    )
    sim.set_defaults(run=_simulate)


def _add_operator_commands(commands: _Commands) -> None:
    limits = commands.add_parser("limits", help="show the limits of a running swarm; change them while it trades")
    limits.add_argument(
        "changes",
        nargs="*",
        metavar="SESSION|NAME=VALUE",
        help="the session, then limits to change; in the quote currency, price_band_bps in basis points",
    )
    add_session_argument(limits, word=False)
    limits.set_defaults(run=_limits)
    members = commands.add_parser("members", help="show the voting nodes (without an ACTION), add and remove nodes")
    actions = members.add_subparsers(dest="action", metavar="ACTION")
    for name, text in (("show", "list every member"), ("add", "start another node and give it a vote")):
        add_session_argument(actions.add_parser(name, help=text))
    remove = actions.add_parser("remove", help="remove a node and end its process")
    remove.add_argument("--id", type=int, required=True, metavar="N", help="number of the node")
    add_session_argument(remove)
    add_session_argument(actions.add_parser("rules", help="begin the newest rules, which every voter must know"))
    members.set_defaults(run=_members, session=None)


def main() -> None:
    """Entry point of the script `tradetui`."""
    show_every_character()
    console = ResultsConsole()
    try:
        arguments = build_parser().parse_args()
        try:
            if arguments.command in (None, "attach") or (arguments.command == "replay" and arguments.csv is None):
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
    """What commands raise with a sentence for the user. Python asks for it only once something was raised."""
    from core.client.recording import RecordingError
    from core.market.errors import MarketDataError
    from core.runtime.session import SessionError
    from net.identity import IdentityError

    return ConfigError, IdentityError, MarketDataError, OSError, RecordingError, SessionError


def _run(arguments: argparse.Namespace, console: Console) -> int:
    from core.gateway.adapters.live_venue import confirm_live
    from core.launch.run import run_cycles
    from core.launch.start import check_data, take_from_exchange
    from core.strategy.load import check_strategies

    if arguments.cycles < 1:
        raise ConfigError(f"--cycles {arguments.cycles}: must be at least 1")
    settings = settings_of(arguments)
    check_strategies(settings)

    def say(text: str) -> None:
        remarks(console).print(text, style="dim", highlight=False, markup=False)

    traded = check_data(settings, say=say)
    confirm_live(settings, arguments.live)
    settings, traded = take_from_exchange(settings, traded, say)
    work = run_cycles(
        settings, arguments.cycles, arguments.json, arguments.session, console, live=arguments.live, traded=traded
    )
    return 0 if asyncio.run(work) else 1


def _attach(arguments: argparse.Namespace, console: Console) -> int:
    place = remote_place(arguments)
    if place is not None:
        return attach_elsewhere(place, arguments.read_only, console)
    return open_monitor(arguments, console)


def _doctor(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.doctor import doctor, warm

    if arguments.warm:
        warm(console)
        return 0
    settings = settings_of(arguments)
    if arguments.venue:
        from core.commands.doctor_venue import doctor_venue

        passed = doctor_venue(settings, console)
    else:
        passed = doctor(settings, console)
    if settings.market:
        from core.commands.doctor_market import doctor_market

        passed = doctor_market(settings, console) and passed
    return 0 if passed else 1


def _export(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.export import export_recording, recording_to_open

    export_recording(recording_to_open(arguments.session, console), arguments.directory, console)
    return 0


def _stop(arguments: argparse.Namespace, console: Console) -> int:
    from core.runtime.session import stop_session

    session = running_session(arguments.session)
    stopped = asyncio.run(stop_session(session))
    console.print(f"{session.directory.name}: {'stopped' if stopped else 'was not running'}", highlight=False)
    return 0


def _bench_monitor(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.rows import ROUNDS_MIN

    settings = settings_of(arguments)
    if arguments.soak_s:
        from core.bench.monitor import soak_monitor

        asyncio.run(soak_monitor(settings, arguments.soak_s, arguments.json, console))
        return 0
    if arguments.replicates < ROUNDS_MIN:
        raise ConfigError(f"--replicates {arguments.replicates}: must be {ROUNDS_MIN} or more for an interval")
    if arguments.recorder:
        from core.bench.recorder import bench_recorder as measure
    else:
        from core.bench.monitor import bench_monitor as measure
    asyncio.run(measure(settings, arguments.replicates, arguments.seconds, arguments.json, console))
    return 0


def _experiment(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.experiment import run_experiments
    from core.strategy.load import check_strategies

    keys, directory = list(arguments.keys), arguments.session
    for word in arguments.keys:
        if (
            directory is None
            and len(keys) > 1
            and not set(word) <= {*ANY_FIELD_OF_KEY, "a"}
            and session_directory(word).is_dir()
        ):
            keys.remove(word)
            directory = session_directory(word)
    session = running_session(directory) if arguments.attach or directory else None
    settings = session.settings() if session is not None else settings_of(arguments)
    if session is None:
        check_strategies(settings)
    try:
        broke_off = asyncio.run(run_experiments(settings, session, keys, arguments.replicates, arguments.json, console))
    except ValueError as error:
        raise ConfigError(str(error)) from None
    return 1 if broke_off else 0


def _replay(arguments: argparse.Namespace, console: Console) -> int:
    from core.client.recording import SessionRecording
    from core.client.replay import Replay, write_csv
    from core.commands.export import recording_to_open

    if arguments.speed < 0:
        raise ConfigError(f"--speed {arguments.speed:g}: must be 0 or more")
    file = recording_to_open(arguments.session, console)
    client = Replay(SessionRecording(file, read_only=True), arguments.speed)
    if arguments.csv is not None:
        write_csv(client, arguments.cycle, arguments.csv)
        remarks(console).print(f"{arguments.csv}: written", style="dim", highlight=False)
        return 0
    from core.analysis.experiment_log import read_experiments
    from core.runtime.session import Session, sessions_root
    from tui.app import MonitorApp
    from tui.keys import own_keys

    if arguments.cycle is not None:
        client.seek_to_cycle(arguments.cycle)
    theme = sessions_root().parent / "theme"
    kept, _ = read_experiments(Session(file.parent).experiments_file)
    MonitorApp(client, clock_ns=lambda: client.now_ns, keymap=own_keys(), theme_file=theme, experiments=kept).run()
    return 0


def _simulate(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.sim import replay, simulate
    from net.simulation.families import KINDS

    if arguments.replay is not None:
        if arguments.kind not in KINDS:
            raise ConfigError(f"--kind {arguments.kind!r}: known are {', '.join(map(repr, KINDS))}")
        return 0 if replay(arguments.kind, arguments.replay, arguments.events, console) else 1
    if min(arguments.seeds, arguments.jobs) < 1:
        raise ConfigError("--seeds and --jobs must be at least 1")
    sound = simulate(
        arguments.family,
        arguments.seeds,
        arguments.first,
        arguments.events,
        arguments.jobs,
        arguments.json,
        console,
    )
    return 0 if sound else 1


def _limits(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.limits import parse_changes, set_limits, show_limits

    session, changes = session_and_changes(arguments)
    if changes:
        asyncio.run(set_limits(session, parse_changes(changes), console))
    else:
        asyncio.run(show_limits(session, console))
    return 0


def _members(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.members import add_node, begin_rules, remove_node, show_members

    session = running_session(arguments.session)
    if arguments.action == "add":
        asyncio.run(add_node(session, console))
    elif arguments.action == "remove":
        asyncio.run(remove_node(session, arguments.id, console))
    elif arguments.action == "rules":
        asyncio.run(begin_rules(session, console))
    else:
        asyncio.run(show_members(session, console))
    return 0


if __name__ == "__main__":
    main()
