"""The arguments of `sweep`, `risk` and `mine`."""

from __future__ import annotations

from pathlib import Path

from core.commands.arguments import Commands, add_command, add_data_flags, add_number, handler
from core.commands.session_argument import add_session_argument
from core.model.cores import usable_cores
from core.session.process.output_file import add_json_flag


def add_sweep_command(commands: Commands) -> None:
    sweep = add_command(
        commands,
        "sweep",
        "measure every combination of toggles and settings, starting a new swarm for each",
        example="tradetui sweep study.toml",
    )
    sweep.add_argument(
        "spec",
        type=Path,
        metavar="SPEC.toml",
        help="TOML file that specifies the sweep, with the keys cycles and replicates and the tables [settings] and "
        "[factors]",
    )
    sweep.add_argument(
        "--db",
        type=Path,
        metavar="FILE",
        help="database file for the sweep's results; default: the specification file's name with .duckdb",
    )
    sweep.add_argument(
        "--scheduler", metavar="tcp://HOST:PORT", help="run the sweep on the workers of this Dask scheduler"
    )
    add_json_flag(sweep)
    sweep.set_defaults(run=handler("core.commands.research.sweep:run_sweep"))


def add_risk_command(commands: Commands) -> None:
    risk = add_command(
        commands,
        "risk",
        "estimate the value at risk of a market by several methods, and backtest each method",
        example="tradetui risk --data us-stocks --level 0.975",
    )
    add_session_argument(risk, "none; --data selects the market")
    add_data_flags(risk)
    add_number(risk, "--level", 0.99, "confidence level of the value at risk, above 0.5")
    add_number(risk, "--steps", 250, "number of market steps in the backtest")
    add_number(risk, "--paths N", 10_000, "number of Monte Carlo paths with fresh draws", low=100, high=100_000_000)
    risk.add_argument("--gpu", action="store_true", help="draw those paths on an NVIDIA GPU, if that is faster")
    add_json_flag(risk)
    risk.set_defaults(run=handler("core.commands.research.risk:run_risk"))


def add_mine_command(commands: Commands) -> None:
    mine = add_command(
        commands,
        "mine",
        "build a library of price patterns from market history, and test it out of sample",
        example="tradetui mine --data us-stocks --out patterns.npz",
    )
    add_data_flags(mine)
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
    mine.set_defaults(run=handler("core.commands.research.mine:run_mine"))
