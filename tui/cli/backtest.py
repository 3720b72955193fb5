"""Arguments and handlers of `tradetui backtest` and `tradetui bench backtest`."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from rich.console import Console
from rich.table import Table

from core.runtime.consoles import print_error, remarks
from core.runtime.output_file import add_json_flag, output_file
from core.runtime.settings import ConfigError
from tui.cli.parser import Commands
from tui.cli.settings_flags import TRADING_FLAGS, add_settings_flags, settings_of

if TYPE_CHECKING:
    from core.backtest.grid import Search
    from core.backtest.outcome import Outcome

SETTINGS_FLAGS = ("strategy", "strategy_parameters", "data", "data_reading", "lot_sizes", "patterns", *TRADING_FLAGS)


def add_backtest_command(commands: Commands) -> None:
    """Add `tradetui backtest`."""
    backtest = commands.add_parser(
        "backtest", help="test your strategy on recorded prices in a single process, without starting a swarm"
    )
    backtest.add_argument(
        "--from",
        dest="start",
        default="",
        metavar="DATE",
        help="first bar to trade, such as 2020-01-31 or 2020-01-31T14:30 (UTC); earlier bars serve as history; "
        "default: as soon as the strategy has enough history",
    )
    backtest.add_argument(
        "--until",
        default="",
        metavar="DATE",
        help="last bar of the backtest, at which all positions are closed; default: the end of the data",
    )
    backtest.add_argument(
        "--fill",
        choices=("next-open", "close"),
        default="next-open",
        help="when the backtest fills an order: at the next bar's open, or at the current bar's close as a swarm does",
    )
    add_json_flag(backtest)
    backtest.add_argument(
        "--orders", type=output_file, metavar="FILE", help="write every order of the backtest to this file as CSV"
    )
    backtest.add_argument(
        "--html", type=output_file, metavar="FILE", help="write a report of the backtest to this file as HTML"
    )
    backtest.add_argument(
        "--grid",
        metavar="RANGES",
        help="search these ranges of strategy parameters, such as fast=5:50:5,slow=100/200: choose the values with the "
        "best Sharpe ratio on the first part of the period, and report the result on the rest",
    )
    backtest.add_argument(
        "--train-fraction",
        type=float,
        metavar="F",
        help="share of the backtest period that --grid uses to choose parameter values; the rest tests them; "
        "default: 0.7",
    )
    workers = backtest.add_mutually_exclusive_group()
    workers.add_argument(
        "--processes",
        type=int,
        metavar="N",
        help="number of processes for the parameter search (--grid); default: one per core",
    )
    workers.add_argument(
        "--scheduler",
        default="",
        metavar="tcp://HOST:PORT",
        help="run the parameter search (--grid) on the workers of this Dask scheduler",
    )
    add_settings_flags(backtest, SETTINGS_FLAGS)
    backtest.set_defaults(run=_backtest)


def _backtest(arguments: argparse.Namespace, console: Console) -> int:
    from core.backtest.presentation import Outputs
    from core.backtest.request import Request, carry_out
    from core.strategy.load import StrategyError

    request = Request(
        settings_of(arguments),
        start=arguments.start,
        until=arguments.until,
        fill=arguments.fill,
        outputs=Outputs(arguments.json, arguments.orders, arguments.html),
        grid=arguments.grid,
        train_fraction=arguments.train_fraction,
        processes=arguments.processes,
        scheduler=arguments.scheduler,
    )
    try:
        outcome, search = carry_out(request, remarks(console))
    except StrategyError as error:
        print_error(error, console)
        return 2
    _show(outcome, search, console)
    return 0


def _show(outcome: Outcome, search: Search | None, console: Console) -> None:
    from core.backtest.presentation import conditions, notes, search_table, summary_rows, title

    if search is not None:
        found = search_table(search)
        console.print(_table(found.columns, found.rows))
        console.print(f"{found.caption}\n", highlight=False)
    console.print(title(outcome), style="bold", highlight=False)
    console.print(conditions(outcome), highlight=False)
    console.print(_table(("", ""), summary_rows(outcome)))
    for sentence in notes(outcome, search):
        console.print(sentence, style="yellow", highlight=False)


def _table(columns: tuple[str, ...], rows: tuple[tuple[str, ...], ...]) -> Table:
    table = Table(show_header=any(columns), show_edge=False)
    for at, name in enumerate(columns):
        table.add_column(name, justify="right" if at else "left", overflow="fold")
    for row in rows:
        table.add_row(*row)
    return table


def add_backtest_bench(subjects: Commands) -> None:
    """Add `tradetui bench backtest`."""
    bench = subjects.add_parser(
        "backtest",
        help="compare backtest speed with backtesting.py, and measure time and memory on years of minute bars",
    )
    bench.add_argument(
        "--bars",
        type=int,
        default=20_000,
        metavar="N",
        help="number of bars per instrument in the speed comparison with backtesting.py",
    )
    bench.add_argument(
        "--rounds",
        type=int,
        default=6,
        help="number of rounds in the speed comparison with backtesting.py, at least 6; 0 skips the comparison",
    )
    bench.add_argument(
        "--years",
        nargs="*",
        type=float,
        default=[1.0],
        metavar="Y",
        help="lengths of the backtests whose time and memory are measured, in years of minute bars; `--years 1 10` "
        "runs two",
    )
    add_json_flag(bench)
    bench.set_defaults(run=_bench)


def _bench(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.backtest.measure import bench_backtest
    from core.bench.rows import ROUNDS_MIN, DisagreementError

    if arguments.rounds and arguments.rounds < ROUNDS_MIN:
        raise ConfigError(f"--rounds {arguments.rounds}: must be at least {ROUNDS_MIN}, or 0 to skip the comparison")
    if not 1_000 <= arguments.bars <= 500_000 or not all(0.01 <= years <= 20 for years in arguments.years):
        raise ConfigError("bench backtest needs --bars of 1,000 to 500,000, and --years of 0.01 to 20")
    try:
        bench_backtest(arguments.bars, arguments.rounds, arguments.years, arguments.json, console)
    except DisagreementError as error:
        print_error(error, console)
        return 1
    return 0
