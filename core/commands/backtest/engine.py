"""Runs a strategy over recorded bars, calling what the swarm's leader, voters and log would call."""

from __future__ import annotations

import copy
import math
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache
from operator import attrgetter
from pathlib import Path
from typing import Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

from core.commands.backtest.broker import Broker, Order
from core.commands.backtest.extras import Extras
from core.commands.backtest.ledger import Ledger
from core.commands.backtest.levels import Levels
from core.commands.backtest.live.fetch import LiveFetch
from core.commands.backtest.live.terms import NO_TERMS
from core.commands.backtest.outcome import BacktestOutcome, FillRule
from core.commands.backtest.period import BARS_MIN, LESS_HISTORY, Period, choose_period, time_text
from core.commands.backtest.signals import Signals
from core.commands.backtest.skipping import Holdings, Skipper
from core.commands.backtest.stops import BarStops
from core.commands.backtest.time_limits import timed_load
from core.commands.backtest.vectorised import SignalTable, is_vectorised
from core.exchanges.local.recorded import ReplayedPrices, exchange_settings
from core.market.events import MarketData, PanelEvents
from core.market.files.sheet import Sheet
from core.market.layout import HISTORY
from core.market.load import load_market
from core.model.cuts import Cut
from core.model.instrument_state import Cause
from core.model.market.errors import MarketDataError
from core.model.orders.rules import OrderGrid
from core.model.proposals import STOP_REASONS, Reason
from core.model.records import OrderState
from core.model.scale import scale_of
from core.model.state.limits import NO_LIMIT, Limits
from core.model.state.position_tracks import Tracks
from core.model.state.slices import UNSLICED_REASONS, slice_lots
from core.model.stops import NO_DISTANCES
from core.model.trade_changes import DENIED, UNFILLED, TradeChanges
from core.session.genesis import starting_limits, starting_portfolio
from core.session.order_terms import reserved_fee_ppm
from core.session.project.watch import FileWatch
from core.session.settings import ConfigError, Settings
from core.session.store.creation import refuse_retired_settings
from core.session.strategy_source import StrategySource, parse_parameters, strategy_sources
from core.strategy.api import Strategy
from core.strategy.checks import check_classes
from core.strategy.ensemble import Said
from core.strategy.fits.schedule import FitSchedule, fit_terms
from core.strategy.fits.seeds import generators_kept
from core.strategy.load import history_of, signals_method
from core.strategy.plan.books import Books
from core.strategy.plan.cash import CashRules
from core.strategy.plan.orders import Plan
from core.strategy.planner import Planner
from core.strategy.risk import Windows
from core.strategy.user.history import BarHistory
from kernels.indicator_table import BAND_PERIOD

Progress: TypeAlias = Callable[[int, int], None]
"""A callback that receives the number of finished bars and the total."""

BARS_PER_BLOCK: Final = 1_024
"""Number of bars processed as one block. Prices, default sizes and progress are computed once per block."""
CLOSES_PER_BLOCK: Final = 65_536
"""Maximum closes (bars times instruments) in a block, which bounds its memory on a large market."""
HISTORY_MIN: Final = BAND_PERIOD + 1
"""The default position size needs the volatility of this many closes."""
_QUANTITY: Final = attrgetter("quantity")
_DAY_NS: Final = 86_400 * 10**9


class Backtester:
    """Loads a strategy and market data once, and runs any number of backtests on them."""

    def __init__(
        self,
        settings: Settings,
        fill: FillRule,
        strategy_class: type[Strategy] | None = None,
        data: MarketData | None = None,
        live: LiveFetch | None = None,
    ) -> None:
        """`strategy_class` and `data` override the settings. Raises ConfigError and StrategyError.

        The setting `market` needs `live`, which fetches the market's terms.
        """
        refuse_retired_settings(settings)
        settings = settings.for_own_strategy()
        self.settings = settings
        self.fill = fill
        self.given_class = strategy_class
        self._load_warnings: list[str] = []
        self._files: list[Path] = []
        if strategy_class is None:
            self.sources = strategy_sources(settings.strategy)
            self.classes = [timed_load(source, self._load_warnings) for source in self.sources]
            self._files = [source.file for source in self.sources if source.file is not None]
            self.name = ", ".join(source.name for source in self.sources)
        else:
            self.sources, self.classes = (_source_of(strategy_class),), [strategy_class]
            self.name = strategy_class.__name__
        if not self.classes:
            raise ConfigError("a backtest needs --strategy FILE; `tradetui new strategy` writes an example")
        self.parameters = check_classes(self.sources, self.classes, settings.strategy_parameters, live=bool(live))
        self.needs = {need for each in self.classes for need in each.needs}
        recorded = data or (load_data(settings.data, settings) if settings.data or live is None else None)
        self.terms = live.terms(self.classes, recorded) if live else NO_TERMS
        self.data = self.terms.market_data(settings, recorded)
        self.exchange = exchange_settings(settings, scale_of(self.data.spec), self.terms.fees)

    def with_classes(self, classes: list[type[Strategy]], *, watches_files: bool = False) -> Backtester:
        """Return a backtester for other copies of the strategies. It shares the data."""
        other = copy.copy(self)
        other.classes = classes
        other.given_class = None
        other._files = self._files if watches_files else []
        return other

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

    def values(self, parameters: Mapping[str, float]) -> dict[str, float]:
        """Return every parameter's checked value; `parameters` override those of the settings."""
        values = {name: each.default for name, each in self.parameters.items()}
        values |= parse_parameters(self.settings.strategy_parameters) | dict(parameters)
        return {name: self.checked("--strategy-parameters", name, value) for name, value in values.items()}

    def period(self, start: str = "", until: str = "") -> Period:
        """Return the bars to trade. Raises ConfigError if the dates leave too little history or too few bars."""
        layout = self.data.layout
        history = max(HISTORY_MIN, *(history_of(each) or layout.history_rows for each in self.classes))
        remedy = LESS_HISTORY
        if "patterns" in self.needs:
            # The library holds the returns of the first part of the data, so trading there would look ahead.
            history = max(history, self.settings.window_steps if self.settings.patterns else layout.library_rows)
            remedy = "or trade without `patterns` in `needs`"
        for terms in filter(None, map(fit_terms, self.classes)):
            first_row = FitSchedule(terms, self.data).first_row()
            if first_row > history:
                history = first_row
                remedy = f"or set `fit_history` to fewer than {terms.bars:,} bars"
                if wait := first_row - terms.bars:
                    remedy += f" (with `refit_every = {terms.every}`, the first fit is due {wait:,} bars after those)"
        return choose_period(self.data, history, start, until, remedy)

    def run(
        self,
        period: Period,
        parameters: Mapping[str, float] | None = None,
        progress: Progress | None = None,
        *,
        is_sampled: bool = False,
    ) -> BacktestOutcome:
        """Backtest one period; `parameters` override those of the settings. Raises StrategyError.

        With `is_sampled`, the outcome has the samples that the repeat check needs.
        """
        with FileWatch(self._files) as files, generators_kept():
            outcome = _Run(self, period, self.values(parameters or {}), is_sampled).trade(progress, files)
        return replace(outcome, warnings=(*outcome.warnings, *self._load_warnings, *files.warnings()))


def _source_of(strategy_class: type[Strategy]) -> StrategySource:
    """Return the file or notebook cell that defines the strategy, so that error messages can point to a line in it."""
    code = getattr(signals_method(strategy_class), "__code__", None)
    return StrategySource(Path(code.co_filename if code else strategy_class.__name__), "", strategy_class.__name__)


def load_data(source: str | Path | Sheet, settings: Settings) -> MarketData:
    try:
        wanted = replace(settings.wanted_units, steps_min=HISTORY_MIN + BARS_MIN)
        return load_market(source, None, settings.data_reading, wanted)
    except (MarketDataError, OSError, ValueError) as error:
        raise ConfigError(f"--data: {error}") from error


class _Run:
    """Runs one backtest and holds its changing state."""

    def __init__(self, backtester: Backtester, period: Period, parameters: dict[str, float], is_sampled: bool) -> None:
        settings, spec = backtester.settings, backtester.data.spec
        self._backtester = backtester
        self._period = period
        self._parameters = parameters
        self._data = period.of(backtester.data)
        self._ledger = Ledger(self._data, starting_portfolio(settings, spec))
        self._broker = Broker(spec, backtester.exchange, self._ledger.portfolio)
        self._books = ReplayedPrices(self._data) if spec.has_depth and backtester.fill is FillRule.CLOSE else None
        self._extras = Extras(backtester.needs, settings, backtester.data, self._data) if backtester.needs else None
        self._changes = TradeChanges()
        self._cuts = Counter[int]()
        self._levels = Levels()
        self._has_exits = False
        self._stops = BarStops(self._data, backtester.exchange.halts)
        self._waiting: dict[int, tuple[Plan, Said]] = {}
        """By instrument, a plan with the one order that waits for the open after a gap in its bars."""
        self._limits = starting_limits(settings, spec, self._ledger.portfolio.starting_cash)
        self._planner = Planner(spec, settings)
        self._unrecorded_row = 0
        """The first bar whose close the daily loss limit has not seen."""
        self._planner.cash = CashRules(
            reserved_fee_ppm(settings, backtester.exchange.fees.taker_ppm),
            at_close=backtester.fill is FillRule.NEXT_OPEN,
        )
        self._grids = backtester.terms.grids(spec)
        self._signals = Signals(
            self._data, settings, backtester.sources, backtester.classes, parameters, is_sampled=is_sampled
        )

    def trade(self, progress: Progress | None, files: FileWatch) -> BacktestOutcome:
        """Trade until the period ends or the account is bankrupt. Raises StrategyError."""
        with self._signals.limits.one_time_costs.recorded():
            return self._trade(progress, files)

    def _trade(self, progress: Progress | None, files: FileWatch) -> BacktestOutcome:
        backtester, data, period, signals = self._backtester, self._data, self._period, self._signals
        skipper, advance = Skipper(data, backtester.settings, self._limits, self._cuts), signals.advance
        if is_vectorised(signals):
            advance = SignalTable(signals, HISTORY).advance
        held = self._holdings(period.first, Tracks.undecided(len(data.spec.instruments)))
        said: Said
        plan: Plan
        stops = self._stops

        def due_row(until: int) -> int:
            if self._waiting or held.row == stops.latest_row:
                return held.row
            due = skipper.due_row(held, said, plan, windows, held.row - first, until)
            return stops.last_quiet_row(held, due) if stops.is_active else due

        for first, stop, windows in price_windows(data):
            recents = windows.closes
            while held.row < stop:
                if stops.is_active:
                    held = self._fill_stops(held, at_open=False)
                if signals.simple:
                    row, said = advance(held, recents.shape[-1], stop - 1, due_row)
                else:
                    row, said = held.row, signals.ask(held, recents.shape[-1], self._extras)
                if row == period.first:
                    files.trial_ends()
                books, recent = skipper.skip(held, row).books(data, row), recents[row - first]
                if books.equity <= 0:
                    self._period = Period(period.first, row + 1)
                self._planner.use_window(recent, windows, row - first)
                was_waiting = bool(self._waiting)
                plan, tracks = self._step(row, books, said, recent)
                if books.equity <= 0:
                    return self._outcome()
                held = (
                    self._holdings(row + 1, tracks)
                    if plan.orders or was_waiting
                    else Holdings(row + 1, *held[1:4], tracks, held.last_exits)
                )
            if progress is not None:
                progress(stop - period.first, len(period))
        return self._outcome()

    def _holdings(self, row: int, tracks: Tracks) -> Holdings:
        portfolio = self._ledger.portfolio
        lots = portfolio.positions.tolist()
        return Holdings(row, lots, portfolio.cash, portfolio.average_prices(), tracks, self._ledger.last_exits)

    def _step(self, row: int, books: Books, said: Said, recent: NDArray[np.float64]) -> tuple[Plan, Tracks]:
        """Plan the bar at `row`, and execute its orders. Return the plan and the tracks after it."""
        data, planner, limits = self._data, self._planner, self._limits
        absent: list[int] = []
        if data.causes is not None:
            causes = data.causes[row]
            is_delisted = causes == Cause.DELISTED.value
            planner.delisted = is_delisted.nonzero()[0].tolist()
            absent = np.flatnonzero((causes != 0) & ~is_delisted).tolist()
        planner.grids = _stopped(self._grids, tuple(data.spec.order_lots), *absent) if absent else self._grids
        plan = planner.plan(books, said, limits, recent, last_of_lap=row == self._period.stop - 1)
        if Cut.SHORT_LIMIT in plan.cut_instruments:
            self._check_short_sale(plan, row)
        if plan.orders:
            times_ns = data.ts_ns.item(row), data.ts_ns.item(row - 1)
            self._update_day(row, has_closed=True)
            vetoes = planner.vetoes(plan.orders, books, limits, recent, *times_ns)
            if any(vetoes):
                plan = planner.free_exits(plan, books, limits, recent, times_ns)
                vetoes = planner.vetoes(plan.orders, books, limits, recent, *times_ns)
        if absent:
            plan = _holding(plan, absent, books)
        steps = [books.step] * len(books.closes)
        tracks = books.tracks.after(
            steps, books.closes, plan.targets, plan.sides, plan.reasons, books.held_lots, plan.signals
        )
        if self._has_exits or said.has_exits:
            tracks = self._with_exits(tracks, books, said)
        if self._stops.is_active:
            has_orders = plan.orders or self._waiting
            if has_orders and self._backtester.fill is FillRule.NEXT_OPEN and row + 1 < self._period.stop:
                tracks = self._fill_stops(self._holdings(row + 1, tracks), at_open=True).tracks
        if plan.orders:
            self._execute(plan, vetoes, said, books.step, books.closes)
        for at in absent:
            if at in self._waiting:
                earlier, earlier_said = self._waiting.pop(at)
                self._execute(earlier, [0], earlier_said, books.step, books.closes)
        if self._has_exits and said.options is not None and said.options.has_prices:
            self._levels.note_refused_entries(books, plan.reasons)
        for cut, instruments in plan.cut_instruments.items():
            self._cuts[cut] += len(instruments)
            if said.limit_prices is not None and cut is Cut.LIMIT_PRICE:
                self._levels.withhold(books.step, [at for at in instruments if not plan.sides[at]], said.limit_prices)
        return plan, tracks

    def _with_exits(self, tracks: Tracks, books: Books, said: Said) -> Tracks:
        """Return the tracks with the step's distances, as the log would have them."""
        distances = self._planner.distances(books, said)
        if distances is tracks.distances:
            return tracks
        self._levels.note_changed_stops(books, distances)
        self._levels.set_exits(books.step, distances)
        self._has_exits = distances.count(NO_DISTANCES) < len(distances)
        self._stops.decided(distances)
        return Tracks._make((*tracks[:-1], distances))

    def _check_short_sale(self, plan: Plan, row: int) -> None:
        """Raise ConfigError unless the user has chosen the account or the limit that cut a short sale."""
        if self._backtester.settings.model_fields_set.isdisjoint(("account", "short_max_bps")):
            symbol = self._data.spec.symbols[min(plan.cut_instruments[Cut.SHORT_LIMIT])]
            raise ConfigError(
                f"the strategy sells {symbol} short on {time_text(self._data, row)}, which the default spot account"
                " cannot do; add --account margin, or --account spot if a negative signal means to hold nothing"
            )

    def _update_day(self, row: int, *, has_closed: bool) -> None:
        """Record the opening equity of the day of `row`, and its closes so far.

        Call it before each trade, so that the account is as it was at each close that has not been recorded.
        """
        times_ns = self._data.ts_ns
        time_ns = times_ns.item(row)
        risk = self._planner.risk
        portfolio = self._ledger.portfolio
        if risk.begins_day(time_ns, 0):
            midnight_ns = (time_ns - 1) // _DAY_NS * _DAY_NS
            opening = row
            if times_ns.item(row - 1) > midnight_ns:
                opening = max(int(times_ns.searchsorted(midnight_ns, "right")), self._period.first)
            closes = self._data.events.closes(opening - 1, opening)[0]
            risk.open_day(time_ns, 0, portfolio.equity(closes))
            self._unrecorded_row = opening
        stop = row + 1 if has_closed else row
        if self._unrecorded_row < stop:
            worth = 0.0
            if any(portfolio.positions.tolist()):
                closes = self._data.events.closes(self._unrecorded_row, stop)
                worth = min(closes.dot(portfolio.positions.astype(np.float64)).tolist())
            risk.note_close(portfolio.cash + worth)
            self._unrecorded_row = stop

    def _fill_stops(self, held: Holdings, *, at_open: bool) -> Holdings:
        """Fill the stops that the bar `held.row` triggers, or only its open, and return the account afterwards."""
        triggered = self._stops.trigger(held, at_open=at_open)
        if not triggered:
            return held
        self._update_day(held.row, has_closed=False)
        tracks = held.tracks
        for order, reason, price_ticks in triggered:
            fills = self._broker.fill(order, price_ticks)
            state = OrderState.FILLED
            if sum(map(_QUANTITY, fills)) < order.quantity_lots:
                state = OrderState.EXPIRED
                self._changes.add_unfilled(partly=bool(fills))
            self._ledger.book_stop(order, reason, price_ticks, state=state, fills=fills)
            if fills:
                tracks = tracks.stopped(order.instrument, -order.side, reason)
        return self._holdings(held.row, tracks)

    def _execute(self, plan: Plan, vetoes: list[int], said: Said, step: int, closes: list[int]) -> None:
        """Send the plan's orders to the broker, unless they are vetoed, and book the results.

        Fills at the next open are booked right away: nothing looks at the portfolio before the next close.
        """
        is_final, causes = step == len(self._period) - 1, self._data.causes
        at_open = self._backtester.fill is FillRule.NEXT_OPEN and not is_final
        prices = _opens(self._data, self._period.first + step + 1).tolist() if at_open else closes
        self._ledger.value_until(step)
        if self._books is not None:
            self._books.advance_to(step)
        follows_stop = self._stops.latest_row > self._period.first + step
        purchases: list[tuple[Order, int]] = []  # on a spot account they follow the sales; each has its `Reason`
        for proposal, veto in zip(plan.orders, vetoes, strict=True):
            at = proposal.instrument
            reason = proposal.reason
            if veto and not is_final:
                self._changes.add_vetoes((veto,))
                continue
            is_market = is_final or (at_open and not _has_own_limit(said, at, reason))
            order = Order(step, at, proposal.side, proposal.quantity, 0 if is_market else proposal.limit_price)
            if follows_stop:
                rest = self._stops.rest_of(order)
                if rest is None:
                    self._changes.add(UNFILLED, "stop fired")
                    continue
                order = rest
            has_last_price = at in self._planner.delisted
            if causes is not None and not has_last_price and (cause := causes[self._period.first + step + at_open, at]):
                if at_open and cause != Cause.DELISTED:
                    self._waiting[at] = replace(plan, orders=[proposal]), said
                    continue
                self._changes.add(DENIED, "venue: market closed")
                self._ledger.book(order, reason, step + at_open, OrderState.REJECTED, [])
            elif proposal.side > 0 and not self._limits.short_max_bps and not is_final:
                purchases.append((order, reason))
            else:
                slices: Sequence[int] = ()
                if self._limits.order_notional_max < NO_LIMIT and not _has_own_limit(said, at, reason):
                    slices = self._slices(order, reason, prices[at])
                self._send(order, reason, prices, sent=order, at_open=at_open, is_final=is_final, slices=slices)
        if purchases and at_open:
            self._buy_at_open(purchases, prices, plan)
            return
        for order, reason in purchases:
            self._send(order, reason, prices, sent=self._broker.affordable(order))

    def _slices(self, order: Order, reason: int, price_ticks: int) -> list[int]:
        """Return the lots of the orders into which a live gateway would split `order`; empty if it is no reduction."""
        at = order.instrument
        left = order.quantity_lots
        if reason in UNSLICED_REASONS or left > -order.side * self._ledger.portfolio.positions.item(at):
            return []
        grid = self._grids[at] if self._grids else OrderGrid(self._data.spec.order_lots[at])
        slices = []
        while left:
            slices.append(slice_lots(left, price_ticks, self._limits, grid))
            left -= slices[-1]
        return slices

    def _buy_at_open(self, purchases: list[tuple[Order, int]], opens: list[int], plan: Plan) -> None:
        """Send a spot account's purchases, cut in proportion if they cost more at the open than the account has."""
        cut = self._broker.fit_cash([order for order, _ in purchases], opens)
        for planned, reason in purchases:
            order = planned
            if cut:
                order = planned._replace(quantity_lots=cut[planned.instrument])
                if order.instrument not in plan.cut_instruments.get(Cut.CASH, ()):
                    self._cuts[Cut.CASH] += 1
            if order.quantity_lots:
                self._send(order, reason, opens, sent=order, at_open=True)

    def _send(
        self,
        order: Order,
        reason: int,
        prices: list[int],
        *,
        sent: Order,
        at_open: bool = False,
        is_final: bool = False,
        slices: Sequence[int] = (),
    ) -> None:
        """Give the broker `sent`, which is `order` or its affordable part, and book the result.

        The `slices` of an order are matched together, because they share one order book. They therefore bring in what
        a swarm on a recording gets for its single order.
        """
        recorded_book = None if self._books is None else self._books.recorded_book
        refusal = "" if is_final else self._broker.refusal(sent, prices)
        fills = [] if refusal else self._broker.fill(sent, prices[order.instrument], recorded_book, is_final=is_final)
        state = OrderState.EXPIRED
        if refusal:
            state = OrderState.REJECTED
            self._changes.add(DENIED, refusal)
        elif sum(map(_QUANTITY, fills)) < sent.quantity_lots:
            self._changes.add_unfilled(partly=bool(fills))
        elif sent is not order:
            self._changes.add(UNFILLED, "cash")
        else:
            state = OrderState.FILLED
        self._ledger.book(order, reason, order.step + at_open, state, fills, slices)

    def _outcome(self) -> BacktestOutcome:
        backtester = self._backtester
        for code, count in (+self._cuts).items():
            self._changes.add_cuts((code,), count)
        data = self._period.of(backtester.data)
        curve, orders = self._ledger.finish(backtester.name, data)
        warnings = self._signals.warnings(HISTORY)
        warnings += self._levels.warnings()
        warnings += [] if self._extras is None else self._extras.warnings
        if any(len(each.agents) > 1 for each in backtester.classes):
            warnings.append("the strategy's agents have equal weights here; in a swarm, closed trades adjust them")
        if any(self._cuts[cut] and limit == NO_LIMIT for cut, limit in _amount_limits(self._limits).items()):
            warnings.append(
                "the account outgrew this data's ticks and lots, with which positions can be worth at most"
                f" {NO_LIMIT * data.spec.quantum:,.0f} together; lower --starting-cash, or raise --lot-sizes"
            )
        if curve.equity.min() <= 0.0:
            day = time_text(data, self._period.stop - 1)
            warnings.append(f"the account had lost all its equity on {day}, so the backtest ended there")
        return BacktestOutcome(
            exchange=backtester.exchange,
            strategy=backtester.name,
            parameters=self._parameters,
            data=data,
            period=self._period,
            fill=backtester.fill,
            account=backtester.settings.account,
            has_own_limits=backtester.settings.limits_targets,
            curve=curve,
            orders=orders,
            holdings=self._ledger.starting_holdings,
            changes=self._changes.counts(),
            warnings=tuple(warnings),
            levels=self._levels,
            stop_prices=self._ledger.stop_prices,
            start_bars=self._signals.start_bars(),
            fits_s=tuple(duration for each in self._signals.fits for duration in each.durations_s),
            samples=self._signals.samples(),
        )


def price_windows(data: MarketData) -> Iterator[tuple[int, int, Windows]]:
    """Yield the first row, the row after the last, and the price windows of each block of the bars to trade.

    A window has as many closes as a swarm would keep. While fewer exist, the window grows with each bar.
    """
    history = BarHistory(data)
    first = data.layout.first_trading_row
    bars = max(1, min(BARS_PER_BLOCK, CLOSES_PER_BLOCK // len(data.spec.instruments)))
    while first < data.layout.steps_total:
        length = min(HISTORY, first + 1)
        stop = min(first + (bars if length == HISTORY else 1), data.layout.steps_total)
        closes = history.at(stop - 1).closes(length + stop - first - 1)
        yield first, stop, Windows(closes, length, data.listed_counts(first, stop))
        first = stop


def _amount_limits(limits: Limits) -> dict[Cut, int]:
    return {
        Cut.ORDER_LIMIT: limits.order_notional_max,
        Cut.POSITION_LIMIT: limits.position_notional_max,
        Cut.EXPOSURE_LIMIT: limits.gross_exposure_max,
    }


@lru_cache(maxsize=8)
def _stopped(grids: tuple[OrderGrid, ...], order_lots: tuple[int, ...], *absent: int) -> list[OrderGrid]:
    """Return the order rules with the `absent` instruments stopped. Without `grids`, only `order_lots` apply."""
    return [grid._replace(is_stopped=at in absent) for at, grid in enumerate(grids or map(OrderGrid, order_lots))]


def _holding(plan: Plan, absent: list[int], books: Books) -> Plan:
    """Return the plan in which the instruments without a bar keep their targets and stops, as on a node."""
    targets, signals, reasons = list(plan.targets), list(plan.signals), list(plan.reasons)
    for at in absent:
        targets[at], reasons[at] = books.tracks.repeated(at, books.held_lots[at])
        signals[at] = max(-1, min(targets[at], 1))
    cuts = {cut: each.difference(absent) for cut, each in plan.cut_instruments.items()}
    return Plan(plan.step, plan.closes, targets, signals, reasons, plan.sides, plan.orders, cuts)


def _opens(data: MarketData, row: int) -> NDArray[np.int64]:
    events = data.events
    if isinstance(events, PanelEvents):  # without copying the whole bar
        return events.close[row, :] if events.rest is None else events.rest[row, :, 0]
    return events.bars(row).open


def _has_own_limit(said: Said, instrument: int, reason: int) -> bool:
    """Return whether the order has a limit price that the strategy set. A forced exit never has one."""
    prices = said.limit_prices
    is_forced = reason in STOP_REASONS or reason == Reason.DELISTED
    return prices is not None and not math.isnan(prices[instrument]) and not is_forced
