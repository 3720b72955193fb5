"""Arguments and handlers of `tradetui bench`, `experiment` and `sim`."""

from __future__ import annotations

import argparse
import asyncio
import os

from rich.console import Console

from core.commands.bench import (
    add_bench_all,
    add_bench_cycles,
    add_bench_timers,
    add_consensus_benches,
    add_kernel_bench,
    add_order_benchmark,
    add_speed_benches,
    add_transport_benches,
)
from core.commands.session_argument import (
    add_session_argument,
    running_session,
    session_directory,
)
from core.model.toggles import ANY_FIELD_OF_KEY
from core.runtime.output_file import add_json_flag
from core.runtime.settings import ConfigError
from tui.cli.backtest import add_backtest_bench
from tui.cli.parser import Commands
from tui.cli.settings_flags import add_settings_flags, settings_of


def add_bench_command(commands: Commands) -> None:
    """Add `tradetui bench`."""
    bench = commands.add_parser("bench", help="benchmark parts of tradetui on this machine")
    subjects = bench.add_subparsers(dest="subject", metavar="SUBJECT", required=True)
    add_bench_all(subjects)
    add_bench_timers(subjects)
    add_bench_cycles(subjects)
    add_speed_benches(subjects)
    add_consensus_benches(subjects)
    add_kernel_bench(subjects)
    add_transport_benches(subjects)
    add_order_benchmark(subjects)
    add_backtest_bench(subjects)
    monitor = subjects.add_parser(
        "monitor", help="measure the overhead of an attached monitor, by alternating runs with and without it"
    )
    monitor.add_argument(
        "--replicates",
        type=int,
        default=6,
        metavar="N",
        help="number of repetitions, 6 or more; each has four timed segments, the middle two with the monitor attached",
    )
    monitor.add_argument(
        "--recorder",
        action="store_true",
        help="measure the overhead of recording the session instead of the overhead of the monitor",
    )
    monitor.add_argument(
        "--soak-s",
        type=float,
        default=0.0,
        metavar="S",
        help="run a soak test instead of the comparison: keep the monitor attached for this many seconds",
    )
    monitor.add_argument(
        "--seconds", type=float, default=10.0, metavar="S", help="length of each timed segment, in seconds"
    )
    add_json_flag(monitor)
    add_settings_flags(monitor)
    monitor.set_defaults(run=_bench_monitor)


def _bench_monitor(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.rows import ROUNDS_MIN

    settings = settings_of(arguments)
    if arguments.soak_s:
        from core.bench.monitor import soak_monitor

        asyncio.run(soak_monitor(settings, arguments.soak_s, arguments.json, console))
        return 0
    if arguments.replicates < ROUNDS_MIN:
        raise ConfigError(
            f"--replicates {arguments.replicates}: must be {ROUNDS_MIN} or more for a confidence interval"
        )
    if arguments.recorder:
        from core.bench.recorder import bench_recorder as measure
    else:
        from core.bench.monitor import bench_monitor as measure
    asyncio.run(measure(settings, arguments.replicates, arguments.seconds, arguments.json, console))
    return 0


def add_experiment_command(commands: Commands) -> None:
    """Add `tradetui experiment`."""
    experiment = commands.add_parser(
        "experiment",
        help="measure the effect of toggles on cycle time in interleaved A/B experiments, without the monitor",
    )
    experiment.add_argument(
        "keys",
        nargs="+",
        metavar="KEYS",
        help="toggles to test, by name or by their key in the monitor: `batching` or `b` tests one toggle, "
        "`batching,parallel_orders` or `bp` tests two in every combination, and `aa` compares identical settings as a "
        "control; a session's name or directory may follow",
    )
    add_json_flag(experiment)
    experiment.add_argument(
        "--replicates",
        type=int,
        metavar="N",
        help="maximum number of replicates (repeated A/B measurements) per experiment",
    )
    experiment.add_argument(
        "--attach", action="store_true", help="run the experiment on the running swarm instead of starting a new swarm"
    )
    add_session_argument(experiment, "a new swarm", word=False)
    add_settings_flags(experiment)
    experiment.set_defaults(run=_experiment)


def _experiment(arguments: argparse.Namespace, console: Console) -> int:
    from core.analysis.bootstrap import REPLICATES_MIN
    from core.commands.experiment import experiment_keys, run_experiments
    from core.launch.start import check_data
    from core.strategy.load import check_strategies

    if arguments.replicates is not None and arguments.replicates < REPLICATES_MIN:
        raise ConfigError(
            f"--replicates {arguments.replicates}: must be {REPLICATES_MIN} or more for a confidence interval"
        )
    keys, directory = list(arguments.keys), arguments.session
    for word in arguments.keys:
        if (
            directory is None
            and len(keys) > 1
            and not set(word) <= {*ANY_FIELD_OF_KEY, "a"}
            and (session_directory(word) / "session.toml").exists()
        ):
            keys.remove(word)
            directory = session_directory(word)
    session = running_session(directory) if arguments.attach or directory else None
    settings = session.settings() if session is not None else settings_of(arguments)
    try:
        keys = [experiment_keys(word, settings) for word in keys]
        if session is None:
            check_strategies(settings, "".join(keys))
            if not settings.market:  # creating the session checks a live market
                check_data(settings)
        broke_off = asyncio.run(run_experiments(settings, session, keys, arguments.replicates, arguments.json, console))
    except ValueError as error:
        raise ConfigError(str(error)) from None
    return 1 if broke_off else 0


def add_sim_command(commands: Commands) -> None:
    """Add `tradetui sim`."""
    sim = commands.add_parser(
        "sim", help="simulate consensus and gateways under faults, checking their safety properties after every event"
    )
    sim.add_argument(
        "--seeds", type=int, default=200, metavar="N", help="number of simulated clusters, one for each random seed"
    )
    sim.add_argument("--first", type=int, default=0, metavar="SEED", help="the first seed")
    families = ("raft", "reads", "bft", "fast", "auto", "switching", "members", "gateways", "all")
    sim.add_argument(
        "--family",
        choices=families,
        default="all",
        help="kinds of cluster to simulate, by consensus mode and type of fault; `gateways` simulates gateway "
        "takeovers and lost journals",
    )
    sim.add_argument(
        "--events",
        type=int,
        default=2_000,
        metavar="N",
        help="minimum number of events to simulate in each cluster; ignored by `--family gateways`",
    )
    sim.add_argument("--jobs", type=int, default=os.cpu_count() or 1, metavar="N", help="worker processes")
    add_json_flag(sim)
    sim.add_argument(
        "--replay",
        type=int,
        metavar="SEED",
        help="replay the simulation with this seed, for the cluster given by --kind, and print each event",
    )
    sim.add_argument(
        "--kind",
        default="raft, n = 4",
        help='kind of cluster for --replay, as named in the results table, such as "bft, n = 4, one liar"',
    )
    sim.set_defaults(run=_simulate)


def _simulate(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.sim import KINDS_OF_FAMILY, replay, simulate

    if arguments.replay is not None:
        if arguments.kind not in (kinds := KINDS_OF_FAMILY["all"]):
            raise ConfigError(f"--kind {arguments.kind!r}: expected one of {', '.join(map(repr, kinds))}")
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
