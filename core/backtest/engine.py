"""Runs a strategy over recorded bars, calling at each bar what the swarm's leader, voters and log would call."""

from __future__ import annotations

import inspect
import math
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

from core.backtest.broker import Broker, Order
from core.backtest.extras import Extras
from core.backtest.ledger import Ledger
from core.backtest.outcome import BacktestOutcome, FillRule
from core.backtest.period import BARS_MIN, Period, choose_period, time_text
from core.market.errors import MarketDataError
from core.market.events import MarketData, PanelEvents
from core.market.load import load_market
from core.model.proposals import STOP_REASONS
from core.model.records import OrderState
from core.model.rules import NEWEST_RULES
from core.model.scale import scale_of
from core.model.toggles import parse_toggles
from core.model.trade_changes import DENIED, TradeChanges
from core.runtime.settings import ConfigError, Settings
from core.runtime.strategy_source import StrategySource, parse_parameters, strategy_sources
from core.state.position_tracks import PositionTracks
from core.state.snapshot import starting_limits, starting_portfolio
from core.strategy.api import Market, Strategy
from core.strategy.ensemble import Ensemble, Said
from core.strategy.guarded import Question
from core.strategy.load import StrategyError, check_classes, history_of, load_strategy
from core.strategy.market_view import market_before
from core.strategy.planner import Planner
from core.strategy.sizing import Windows
from core.strategy.step.books import Books, books_at
from core.strategy.step.orders import Plan
from core.strategy.user.history import BarHistory
from core.venue.recorded import ReplayedPrices, exchange_settings
from kernels.indicator_table import BAND_PERIOD

Progress: TypeAlias = Callable[[int, int], None]
"""A callback that receives the number of finished bars and the total."""

BARS_PER_BLOCK: Final = 256
"""Number of bars processed as one block. Prices, default sizes and progress are computed once per block."""
CLOSES_PER_BLOCK: Final = 65_536
"""Maximum closes (bars times instruments) in a block, which bounds its memory on a large market."""
HISTORY_MIN: Final = BAND_PERIOD + 1
"""The default position size needs the volatility of this many closes."""


class Backtester:
    """Loads a strategy and market data once, and runs any number of backtests on them."""

    def __init__(
        self,
        settings: Settings,
        fill: FillRule,
        strategy_class: type[Strategy] | None = None,
        data: MarketData | None = None,
    ) -> None:
        """`strategy_class` and `data` override the settings. Raises ConfigError and StrategyError."""
        if settings.market:
            raise ConfigError(
                "a backtest needs recorded prices, but the setting `market` names the live market "
                f"{settings.market!r}; use --data instead"
            )
        if settings.rules != NEWEST_RULES:
            raise ConfigError(
                f"a backtest always uses rules version {NEWEST_RULES}; remove the setting `rules = {settings.rules}`"
            )
        self.settings = settings
        self.fill = fill
        if strategy_class is None:
            self.sources = strategy_sources(settings.strategy)
            self.classes = [load_strategy(source) for source in self.sources]
            self.name = ", ".join(source.name for source in self.sources)
        else:
            self.sources, self.classes = (_source_of(strategy_class),), [strategy_class]
            self.name = strategy_class.__name__
        if not self.classes:
            raise ConfigError("a backtest needs --strategy FILE; `tradetui new strategy` writes an example")
        self.parameters = check_classes(self.sources, self.classes, settings.strategy_parameters)
        self.needs = {need for each in self.classes for need in each.needs}
        self.data = data or _load(settings)
        self.exchange = exchange_settings(settings, scale_of(self.data.spec))

    def checked(self, flag: str, name: str, value: float) -> float:
        """Return `value` as the int or float that the parameter `name` takes. Raises ConfigError, naming `flag`."""
        if name not in self.parameters:
            known = ", ".join(self.parameters) or "none: declare one in its class, such as fast = parameter(20)"
            raise ConfigError(f"{flag}: the strategy has no parameter {name}; it has {known}")
        try:
            checked: float = self.parameters[name].checked(value)
        except ValueError as error:
            raise ConfigError(f"{flag}: {error}") from None
        return checked

    def period(self, start: str = "", until: str = "") -> Period:
        """Return the bars to trade. Raises ConfigError if the dates leave too little history or too few bars."""
        layout = self.data.layout
        history = max(HISTORY_MIN, *(history_of(each) or layout.history_rows for each in self.classes))
        if "patterns" not in self.needs:
            return choose_period(self.data, history, start, until)
        # The library holds the returns of the first part of the data, so trading there would look ahead.
        history = max(history, self.settings.window_steps if self.settings.patterns else layout.library_rows)
        return choose_period(self.data, history, start, until, "or trade without `patterns` in `needs`")

    def run(
        self, period: Period, parameters: Mapping[str, float] | None = None, progress: Progress | None = None
    ) -> BacktestOutcome:
        """Backtest one period; `parameters` override those of the settings. Raises StrategyError."""
        values = {name: each.default for name, each in self.parameters.items()}
        values |= parse_parameters(self.settings.strategy_parameters) | dict(parameters or {})
        checked = {name: self.checked("--strategy-parameters", name, value) for name, value in values.items()}
        return _Run(self, period, checked).trade(progress)


def _source_of(strategy_class: type[Strategy]) -> StrategySource:
    """Return the file or notebook cell that defines the strategy, so that error messages can point to a line in it."""
    code = getattr(inspect.unwrap(strategy_class.signals), "__code__", None)
    return StrategySource(Path(code.co_filename if code else strategy_class.__name__), "", strategy_class.__name__)


def _load(settings: Settings) -> MarketData:
    try:
        wanted = replace(settings.wanted_units, steps_min=HISTORY_MIN + BARS_MIN)
        return load_market(settings.data, None, settings.data_reading, wanted)
    except (MarketDataError, OSError, ValueError) as error:
        raise ConfigError(f"--data: {error}") from error


class _Run:
    """Runs one backtest and holds its changing state."""

    def __init__(self, backtester: Backtester, period: Period, parameters: dict[str, float]) -> None:
        settings, spec = backtester.settings, backtester.data.spec
        self._backtester = backtester
        self._period = period
        self._parameters = parameters
        self._data = period.of(backtester.data)
        self._bars = BarHistory(self._data)
        self._ledger = Ledger(self._data, starting_portfolio(settings, spec))
        self._broker = Broker(spec, backtester.exchange, self._ledger.portfolio)
        self._books = ReplayedPrices(self._data) if spec.has_depth and backtester.fill is FillRule.CLOSE else None
        self._extras = Extras(backtester.needs, settings, backtester.data, self._data) if backtester.needs else None
        self._changes = TradeChanges()
        self._has_failed = False
        self._ensemble = Ensemble(backtester.sources, math.inf, self._note_failure)

    def _note_failure(self, *_: object) -> None:
        self._has_failed = True

    def _failure(self, when: str) -> StrategyError:
        fault = next(status.fault for status in self._ensemble.status if status.fault)
        return StrategyError(f"the backtest stopped {when}: {fault}")

    def trade(self, progress: Progress | None) -> BacktestOutcome:
        """Trade every bar of the period. Raises StrategyError at the strategy's first failure."""
        backtester, data, period, ensemble = self._backtester, self._data, self._period, self._ensemble
        settings, spec, portfolio = backtester.settings, data.spec, self._ledger.portfolio
        history = partial(market_before, data, self._bars, settings.starting_cash)
        ensemble.start_now(history, self._parameters, backtester.classes)
        if self._has_failed:
            raise self._failure("before its first bar")
        limits = starting_limits(settings, spec, portfolio.starting_cash)
        planner, tracks = Planner(spec, settings), PositionTracks(portfolio.instruments)
        toggles, symbols, quantum = parse_toggles(settings.toggles), spec.symbols, spec.quantum
        last_row = period.stop - 1
        extras: dict[str, Any] = {}
        books: Books | None = None
        cuts: dict[int, int] = {}
        for first, stop, windows in self._blocks():
            times = data.ts_ns[first:stop].tolist()
            block = zip(data.events.closes(first, stop).tolist(), times, windows.closes, strict=True)
            for row, (closes, time_ns, recent) in enumerate(block, first):
                step, past = row - period.first, self._bars.at(row)
                planner.use_window(recent, windows, row - first)
                if books is None:
                    books = books_at(step, closes, portfolio, tracks)
                    positions = books.units(spec)
                    positions.flags.writeable = False
                else:
                    books = books.later(step, closes, tracks)
                if self._extras is not None:
                    extras = self._extras.at(step)
                market = Market(
                    recent,
                    symbols,
                    positions=positions,
                    cash=books.cash * quantum,
                    step=step,
                    time_ns=time_ns,
                    held=partial(books.held, spec),
                    past=past,
                    **extras,
                )
                said = ensemble.ask_now(Question(market, toggles, self._parameters, True))
                if said is None or self._has_failed:
                    raise self._failure(f"at {time_text(data, row)}")
                plan = planner.plan(books, said, limits, recent, last_of_lap=row == last_row)
                planner.open_step(books, recent, time_ns)
                if plan.orders:
                    times_ns = time_ns, data.ts_ns.item(row - 1)
                    plan = planner.free_exits(plan, books, limits, recent, times_ns)
                tracks.step_decided(step, closes, plan.targets, plan.sides, plan.reasons, books.held_lots)
                for cut, instruments in plan.cut_instruments.items():
                    cuts[cut] = cuts.get(cut, 0) + len(instruments)
                if plan.orders:
                    vetoes = planner.vetoes(plan.orders, books, limits, recent, *times_ns)
                    self._execute(plan, vetoes, said, step, closes)
                    books = None
            if progress is not None:
                progress(stop - period.first, len(period))
        for code, count in cuts.items():
            self._changes.add_cuts((code,), count)
        return self._outcome()

    def _blocks(self) -> Iterator[tuple[int, int, Windows]]:
        """Yield the first row, the row after the last, and the price windows of each block of bars.

        A window has as many closes as a swarm would keep. While fewer exist, the window grows with each bar.
        """
        first, full_length = self._period.first, self._backtester.data.layout.history_rows
        bars = max(1, min(BARS_PER_BLOCK, CLOSES_PER_BLOCK // len(self._data.spec.instruments)))
        while first < self._period.stop:
            length = min(full_length, first + 1)
            stop = min(first + (bars if length == full_length else 1), self._period.stop)
            yield first, stop, Windows(self._bars.at(stop - 1).closes(length + stop - first - 1), length)
            first = stop

    def _execute(self, plan: Plan, vetoes: list[int], said: Said, step: int, closes: list[int]) -> None:
        """Send the plan's orders to the broker, unless they are vetoed, and book the results.

        Fills at the next open are booked right away: nothing looks at the portfolio before the next close.
        """
        is_final = step == len(self._period) - 1
        at_open = self._backtester.fill is FillRule.NEXT_OPEN and not is_final
        prices = _opens(self._data, self._period.first + step + 1).tolist() if at_open else closes
        self._ledger.value_until(step)
        if self._books is not None:
            self._books.advance_to(step)
        recorded_book = None if self._books is None else self._books.recorded_book
        for (_, lots, limit, _, _, at, side, reason), veto in zip(plan.orders, vetoes, strict=True):
            if veto and not is_final:
                self._changes.add_vetoes((veto,))
                continue
            is_market = is_final or (at_open and not _has_own_limit(said, at, reason))
            order = Order(step, at, side, lots, 0 if is_market else limit)
            refusal = "" if is_final else self._broker.refusal(order, prices)
            fills = [] if refusal else self._broker.fill(order, prices[at], recorded_book, is_final=is_final)
            state = OrderState.FILLED
            if refusal:
                state = OrderState.REJECTED
                self._changes.add(DENIED, refusal)
            elif sum(fill.quantity for fill in fills) < lots:
                state = OrderState.EXPIRED
                self._changes.add_unfilled(partly=bool(fills))
            self._ledger.book(order, reason, step + at_open, state, fills)

    def _outcome(self) -> BacktestOutcome:
        backtester = self._backtester
        curve, orders = self._ledger.finish(backtester.name)
        warnings = [warning for status in self._ensemble.status for warning in status.warnings]
        warnings += [] if self._extras is None else self._extras.warnings
        if any(len(each.agents) > 1 for each in backtester.classes):
            warnings.append("the strategy's agents have equal weights here; in a swarm, closed trades adjust them")
        if curve.equity.min() <= 0.0:
            row = self._period.first + min(int((curve.equity <= 0.0).argmax()), len(self._period) - 1)
            warnings.append(f"the account had lost all its equity on {time_text(self._data, row)}")
        return BacktestOutcome(
            exchange=backtester.exchange,
            strategy=backtester.name,
            parameters=self._parameters,
            data=self._data,
            period=self._period,
            fill=backtester.fill,
            curve=curve,
            orders=orders,
            round_trips=self._ledger.round_trips,
            winning_round_trips=self._ledger.winning_round_trips,
            changes=self._changes.counts(),
            warnings=tuple(warnings),
        )


def _opens(data: MarketData, row: int) -> NDArray[np.int64]:
    events = data.events
    if isinstance(events, PanelEvents) and events.rest is not None:
        return events.rest[row, :, 0]  # without copying the whole bar
    return events.bars(row).open


def _has_own_limit(said: Said, instrument: int, reason: int) -> bool:
    """Return whether the order has a limit price that the strategy set. A stop's exit order never has one."""
    prices = said.limit_prices
    return prices is not None and not math.isnan(prices[instrument]) and reason not in STOP_REASONS
