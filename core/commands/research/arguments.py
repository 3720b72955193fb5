"""Arguments and handlers of `tradetui risk`, `mine`, `experiment` and `sim`."""

from __future__ import annotations

import argparse
import asyncio
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console

from core.commands.arguments import ROUNDS_MIN, Commands, add_number
from core.commands.session_argument import add_session_argument, named_session, running_session, session_directory
from core.commands.settings_flags import add_settings_flags, settings_of
from core.cores import usable_cores
from core.model.toggles import ANY_FIELD_OF_KEY
from core.runtime.consoles import print_error
from core.runtime.output_file import add_json_flag
from core.runtime.settings import ConfigError
from net.former_names import forward

if TYPE_CHECKING:
    from core.runtime.session import Session


def add_kernel_commands(commands: Commands) -> None:
    _risk_flags(commands)
    _mine_flags(commands)


def _risk_flags(commands: Commands) -> None:
    risk = commands.add_parser(
        "risk", help="estimate the value at risk of a market by several methods, and backtest each method"
    )
    add_session_argument(risk, "none; --data selects the market")
    _data_flags(risk)
    add_number(risk, "--level", 0.99, "confidence level of the value at risk, above 0.5")
    add_number(risk, "--steps", 250, "number of market steps in the backtest")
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


def _mine_flags(commands: Commands) -> None:
    mine = commands.add_parser(
        "mine", help="build a library of price patterns from market history, and test it out of sample"
    )
    _data_flags(mine)
    mine.add_argument(
        "--out", type=Path, default=Path("patterns.npz"), metavar="FILE", help="file to write the pattern library to"
    )
    add_number(mine, "--window", 64, "length of each pattern, in market steps")
    add_number(mine, "--k", 1_000, "number of patterns in the library")
    add_number(mine, "--horizon", 1, "number of market steps over which the return after a pattern is measured")
    add_number(mine, "--stride", 1, "number of market steps between the starts of candidate patterns")
    add_number(mine, "--iterations", 5, "maximum number of iterations when clustering price windows into patterns")
    add_number(mine, "--seed", 1, "random seed for shuffling returns in the significance test")
    add_number(mine, "--processes", usable_cores(), "number of processes that mine patterns in parallel")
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
    from core.strategy.mining.clustering import MiningSettings
    from core.strategy.mining.workers import WorkersError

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
    add_number(
        experiment,
        "--replicates N",
        None,
        "maximum number of replicates (repeated A/B measurements) per experiment",
        low=ROUNDS_MIN,
    )
    experiment.add_argument(
        "--attach", action="store_true", help="run the experiment on the running swarm instead of starting a new swarm"
    )
    add_session_argument(experiment, "a new swarm", word=False)
    add_settings_flags(experiment)
    experiment.set_defaults(run=_experiment)


def _experiment(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.research.experiment import experiment_keys, run_experiments
    from core.launch.preflight import check_new_session
    from core.runtime.consoles import remarks
    from core.strategy.trial.patience import Patience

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
            say = partial(remarks(console).print, highlight=False, markup=False)
            _, readiness = check_new_session(settings, Patience(say), toggle_keys="".join(keys))
            for text in readiness.accept():
                say(text, style="yellow")
        broke_off = asyncio.run(run_experiments(settings, session, keys, arguments.replicates, arguments.json, console))
    except ValueError as error:
        raise ConfigError(str(error)) from None
    return 1 if broke_off else 0


def add_sim_command(commands: Commands) -> None:
    sim = commands.add_parser(
        "sim", help="simulate consensus and gateways under faults, checking their safety properties after every event"
    )
    add_number(sim, "--seeds N", 200, "number of simulated clusters, one for each random seed", low=1)
    add_number(sim, "--first SEED", 0, "the first seed")
    families = ("raft", "reads", "bft", "fast", "auto", "switching", "members", "gateways", "all")
    sim.add_argument(
        "--family",
        choices=families,
        default="all",
        help="kinds of cluster to simulate, by consensus mode and type of fault; `gateways` simulates gateway "
        "failovers and lost journals",
    )
    add_number(
        sim, "--events N", 2_000, "minimum number of events to simulate in each cluster; ignored by `--family gateways`"
    )
    add_number(sim, "--jobs N", usable_cores(), "worker processes", low=1)
    add_json_flag(sim)
    add_number(
        sim,
        "--replay SEED",
        None,
        "replay the simulation with this seed, for the cluster given by --kind, and print each event",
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
    sound = simulate(
        arguments.family, arguments.seeds, arguments.first, arguments.events, arguments.jobs, arguments.json, console
    )
    return 0 if sound else 1


# Keep the names that release 0.1 defined in this module importable.
__getattr__ = forward("core.commands.bench")
