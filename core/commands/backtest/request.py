"""Carries out one request for a backtest, from the command line or from a notebook: checks, run, and output files."""

from __future__ import annotations

from contextlib import closing
from dataclasses import dataclass, field, replace
from importlib.util import find_spec
from pathlib import Path

from rich.console import Console
from rich.progress import Progress

from core.commands.backtest.engine import Backtester
from core.commands.backtest.grid import TRAIN_FRACTION, Search, parse_grid, search
from core.commands.backtest.live.fetch import LiveFetch
from core.commands.backtest.live.settings import account_remarks
from core.commands.backtest.outcome import BacktestOutcome, FillRule
from core.commands.backtest.period import parse_time, time_text
from core.commands.backtest.presentation import Outputs
from core.commands.backtest.repeat import BacktestCheck
from core.commands.backtest.review import reviewed
from core.market.events import MarketData
from core.market.files.summary import unaffordable
from core.market.load import market_files
from core.market.shipped import SHIPPED_MARKETS
from core.session.genesis import starting_portfolio
from core.session.settings import ConfigError, Settings
from core.session.strategy_source import strategy_sources
from core.strategy.api import Strategy


@dataclass(frozen=True, slots=True)
class Request:
    """The flags of `tradetui backtest`."""

    settings: Settings
    start: str = ""
    until: str = ""
    fill: str = FillRule.NEXT_OPEN
    outputs: Outputs = field(default_factory=Outputs)
    grid: str | None = None
    train_fraction: float | None = None
    processes: int | None = None
    scheduler: str = ""
    strategy_class: type[Strategy] | None = None
    """A class to backtest instead of the file that the setting `strategy` names."""
    data: MarketData | None = None
    """Prices to use instead of those that the setting `data` names."""


def carry_out(request: Request, console: Console) -> tuple[BacktestOutcome, Search | None]:
    """Run the backtest and write its files; notes and the progress bar are printed on `console`.

    Raises ConfigError, MarketDataError, OSError and SessionError, and StrategyError if the strategy fails.
    """
    _check(request)
    grid = None if request.grid is None else parse_grid(request.grid)
    settings = request.settings
    remarks: list[str] = []
    can_draw = find_spec("ipywidgets") is not None if console.is_jupyter else console.is_interactive
    with Progress(console=console, transient=True, disable=not (can_draw and settings.market)) as bar:
        live = LiveFetch(settings, request.start, request.until, bar) if settings.market else None
        backtester = Backtester(settings, FillRule(request.fill), request.strategy_class, request.data, live)
    data = backtester.data
    if data.understood:
        console.print(f"{data.spec.name}: {data.understood}", style="dim", soft_wrap=True)
    remarks.extend(data.remarks)
    start = request.start
    if live is not None:
        start = live.start(data, backtester.period().first)
        remarks.extend(live.remarks)
    remarks.extend(account_remarks(settings))
    period = backtester.period(start, request.until)
    if request.until and parse_time("--until", request.until) > int(data.ts_ns[-1]):
        remarks.append(f"the market data ends at {time_text(data, -1)}, before the date given with --until")
        console.print(remarks[-1], style="dim")
    label = f"{time_text(data, period.first)} to {time_text(data, period.stop - 1)}"
    with (
        closing(BacktestCheck(backtester, request.strategy_class)) as check,
        Progress(console=console, transient=True, disable=not can_draw) as bar,
    ):
        task = bar.add_task(label, total=None)

        def progress(done: int, total: int) -> None:
            bar.update(task, completed=done, total=total)

        if grid is None:
            outcome = backtester.run(period, progress=progress, is_sampled=True)
            found = None
        else:
            outcome, found = search(
                *(backtester, period, grid),
                train_fraction=TRAIN_FRACTION if request.train_fraction is None else request.train_fraction,
                processes=request.processes,
                scheduler=request.scheduler,
                progress=progress,
            )
        outcome = replace(outcome, warnings=(*outcome.warnings, *check.warnings(outcome)), samples=())
    if found is not None and found.failed and found.failed[0].traceback:
        console.print(found.failed[0].traceback, soft_wrap=True)
    traded = set(outcome.orders["instrument"][outcome.orders["filled_lots"] != 0].tolist())
    if warning := unaffordable(outcome.data, settings.starting_cash, traded):
        remarks.append(warning)
    outcome = reviewed(outcome, starting_portfolio(settings, data.spec), remarks)
    request.outputs.write(outcome, found)
    return outcome, found


def _check(request: Request) -> None:
    """Raise ConfigError for invalid flags and output paths, before the slow loading of the data."""
    if request.fill not in tuple(FillRule):
        raise ConfigError(f"--fill {request.fill!r} is unknown; choose {' or '.join(FillRule)}")
    for flag, text in (("--from", request.start), ("--until", request.until)):
        if text:
            parse_time(flag, text)
    if request.grid is None and (request.scheduler or (request.train_fraction, request.processes) != (None, None)):
        raise ConfigError("--train-fraction, --processes and --scheduler apply only to a parameter search; add --grid")
    if request.processes is not None and request.processes < 1:
        raise ConfigError(f"--processes {request.processes}: must be at least 1")
    settings = request.settings
    inputs: list[Path] = [source.file for source in strategy_sources(settings.strategy) if source.file is not None]
    inputs += [Path(settings.patterns)] if settings.patterns else []
    if request.data is None and settings.data not in ("", *SHIPPED_MARKETS):
        inputs += market_files(settings.data)
    request.outputs.check(inputs)
