"""Arguments and handlers of `tradetui risk`, `mine`, `experiment` and `sim`."""

from __future__ import annotations

import argparse
import asyncio
import os
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rich.console import Console

from core.commands.session_argument import add_session_argument, named_session, running_session, session_directory
from core.commands.settings_flags import add_settings_flags, settings_of
from core.commands.usage.parser import Commands
from core.model.toggles import ANY_FIELD_OF_KEY
from core.runtime.consoles import print_error
from core.runtime.output_file import add_json_flag
from core.runtime.settings import ConfigError
from net.former_names import forward

if TYPE_CHECKING:
    from core.runtime.session import Session


def add_kernel_commands(commands: Any) -> None:
    """Add `tradetui risk` and `mine`."""
    _risk_flags(commands)
    _mine_flags(commands)


def _risk_flags(commands: Any) -> None:
    risk = commands.add_parser(
        "risk", help="estimate the value at risk of a market by several methods, and backtest each method"
    )
    add_session_argument(risk, "none; --data selects the market")
    _data_flags(risk)
    risk.add_argument("--level", type=float, default=0.99, help="confidence level of the value at risk, above 0.5")
    risk.add_argument("--steps", type=int, default=250, help="number of market steps in the backtest")
    risk.add_argument(
        "--gpu",
        action="store_true",
        help="run the Monte Carlo simulation of value at risk on a CUDA device, if there is one",
    )
    add_json_flag(risk)
    risk.set_defaults(run=run_risk)


def _data_flags(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--data",
        default="us-stocks",
        metavar="SOURCE",
        help="market data: the name of a bundled data set, or the path of a file or folder",
    )
    parser.add_argument(
        "--data-reading",
        default="",
        metavar="CHOICES",
        help="options for reading the market data, as in the setting data_reading",
    )


def run_risk(arguments: argparse.Namespace, console: Console) -> int:
    """Run `tradetui risk`. Return exit code 2 if the market data or an argument is invalid."""
    from core.commands.research.risk import show_risk
    from core.market.errors import MarketDataError

    source, reading = arguments.data, arguments.data_reading
    if arguments.session is not None:
        source, reading = market_of(named_session(arguments.session))
    try:
        show_risk(
            *(source, arguments.level, arguments.steps, arguments.json, console), gpu=arguments.gpu, reading=reading
        )
    except (MarketDataError, ValueError, OSError) as error:
        print_error(error, console)
        return 2
    return 0


def market_of(session: Session) -> tuple[str, str]:
    """Return the values of `--data` and `--data-reading` that select the market which `session` trades."""
    from core.market.live.market_file import NAME

    settings = session.settings()
    return (str(session.directory / NAME), "") if settings.market else (settings.data, settings.data_reading)


def _mine_flags(commands: Any) -> None:
    mine = commands.add_parser(
        "mine", help="build a library of price patterns from market history, and test it out of sample"
    )
    _data_flags(mine)
    mine.add_argument(
        "--out", type=Path, default=Path("patterns.npz"), metavar="FILE", help="file to write the pattern library to"
    )
    mine.add_argument("--window", type=int, default=64, help="length of each pattern, in market steps")
    mine.add_argument("--k", type=int, default=1_000, help="number of patterns in the library")
    mine.add_argument(
        "--horizon",
        type=int,
        default=1,
        help="number of market steps over which the return after a pattern is measured",
    )
    mine.add_argument(
        "--stride", type=int, default=1, help="number of market steps between the starts of candidate patterns"
    )
    mine.add_argument(
        "--iterations",
        type=int,
        default=5,
        help="maximum number of iterations when clustering price windows into patterns",
    )
    mine.add_argument("--seed", type=int, default=1, help="random seed for shuffling returns in the significance test")
    mine.add_argument(
        "--processes", type=int, default=os.cpu_count() or 1, help="number of processes that mine patterns in parallel"
    )
    mine.add_argument(
        "--scheduler",
        metavar="ADDRESS",
        help="mine patterns on this Dask cluster (tcp://host:port), not in local processes",
    )
    mine.set_defaults(run=run_mine)


def run_mine(arguments: argparse.Namespace, console: Console) -> int:
    """Run `tradetui mine`. Return exit code 2 for invalid market data or arguments, 1 if workers are unavailable."""
    from core.commands.research.mine import mine_library
    from core.market.errors import MarketDataError
    from core.strategy.mining import MiningSettings
    from core.strategy.mining_workers import WorkersError

    settings = MiningSettings(
        source=arguments.data,
        window=arguments.window,
        patterns=arguments.k,
        horizon=arguments.horizon,
        stride=arguments.stride,
        iterations=arguments.iterations,
        seed=arguments.seed,
        reading=arguments.data_reading,
    )
    try:
        mine_library(settings, arguments.processes, arguments.scheduler, arguments.out, console)
    except (MarketDataError, ValueError, OSError, WorkersError) as error:
        print_error(error, console)
        return 1 if isinstance(error, WorkersError) else 2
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
    from core.commands.research.experiment import experiment_keys, run_experiments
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
    from core.commands.research.sim import KINDS_OF_FAMILY, replay, simulate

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


# Keep the names that release 0.1 defined in this module importable.
__getattr__ = forward("core.commands.bench")
