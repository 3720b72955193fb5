"""Arguments and handlers of `tradetui risk` and `mine`."""

from __future__ import annotations

import argparse
import os
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rich.console import Console

from core.commands.session_argument import add_session_argument, named_session
from core.runtime.consoles import print_error
from core.runtime.output_file import add_json_flag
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
    from core.commands.risk import show_risk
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
    from core.commands.mine import mine_library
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


# Keep the names that release 0.1 defined in this module importable.
__getattr__ = forward("core.commands.bench")
