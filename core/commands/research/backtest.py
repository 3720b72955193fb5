"""`tradetui backtest`: runs a strategy on recorded prices in one process, and prints the result."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from rich.console import Console
from rich.table import Table

from core.commands.arguments import Commands, add_command
from core.commands.launch.loading.phase import finish_loading
from core.commands.settings_flags import TRADING_FLAGS, add_settings_flags, flag_values
from core.session.process.consoles import is_broken_output, remarks
from core.session.process.interrupts import ended_by_interrupt
from core.session.process.output_file import add_json_flag, output_file

if TYPE_CHECKING:
    from core.commands.backtest.grid import Search
    from core.commands.backtest.outcome import BacktestOutcome

SETTINGS_FLAGS = (
    "strategy",
    "strategy_parameters",
    "data",
    "market",
    "step",
    "market_address",
    "data_reading",
    "lot_sizes",
    "patterns",
    *TRADING_FLAGS,
)


def add_backtest_command(commands: Commands) -> None:
    backtest = add_command(
        commands,
        "backtest",
        "test your strategy on past prices in a single process, without starting a swarm",
        example="tradetui backtest --strategy my_idea.py --from 2021-01-01",
    )
    backtest.add_argument(
        "--from",
        dest="start",
        default="",
        metavar="DATE",
        help="first bar to trade, such as 2020-01-31 or 2020-01-31T14:30 (UTC); earlier bars serve as history; "
        "default: as soon as the strategy has enough history, but at most 10,000 bars before the end of a live market",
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
        "--round-trips", type=output_file, metavar="FILE", help="write every closed position to this file as CSV"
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
        help="number of processes for the parameter search (--grid); default: up to one per core",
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
    with ended_by_interrupt():
        from core.commands.backtest.live.settings import backtest_settings
        from core.commands.backtest.presentation import Outputs
        from core.commands.backtest.request import Request, carry_out
        from core.strategy.load import StrategyError
        from core.strategy.user.tracebacks import user_traceback

    finish_loading()
    request = Request(
        backtest_settings(arguments.config, **flag_values(arguments)),
        start=arguments.start,
        until=arguments.until,
        fill=arguments.fill,
        outputs=Outputs(arguments.json, arguments.orders, arguments.html, arguments.round_trips),
        grid=arguments.grid,
        train_fraction=arguments.train_fraction,
        processes=arguments.processes,
        scheduler=arguments.scheduler,
    )
    try:
        outcome, search = carry_out(request, remarks(console))
    except StrategyError as error:
        if not is_broken_output(error) and (traceback := user_traceback(error)):
            remarks(console).print(traceback, soft_wrap=True)
        raise
    _show(outcome, search, console)
    return 0


def _show(outcome: BacktestOutcome, search: Search | None, console: Console) -> None:
    from core.commands.backtest.presentation import conditions, notes, search_table, summary_rows, title

    if search is not None:
        found = search_table(search)
        console.print(_table(found.columns, found.rows))
        console.print(f"{found.caption}\n")
    console.print(title(outcome), style="bold")
    console.print(conditions(outcome))
    console.print(_table(("", ""), summary_rows(outcome)))
    for sentence in notes(outcome, search):
        console.print(sentence, style="yellow")


def _table(columns: tuple[str, ...], rows: tuple[tuple[str, ...], ...]) -> Table:
    table = Table(show_header=any(columns), show_edge=False)
    for at, name in enumerate(columns):
        table.add_column(name, justify="right" if at else "left", overflow="fold")
    for row in rows:
        table.add_row(*row)
    return table
