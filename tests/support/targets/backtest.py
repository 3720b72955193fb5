"""Backtests one bar from a swarm's books, with the planner and the broker of `tradetui backtest`."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from core.commands.backtest.broker import Broker, Order
from core.exchanges.local.settings import ExchangeSettings
from core.model.market.spec import MarketSpec
from core.model.proposals import Reason
from core.session.order_terms import reserved_fee_ppm
from core.session.settings import Settings
from core.session.strategy_source import strategy_sources
from core.strategy.api import Market
from core.strategy.ensemble import Ensemble, Said
from core.strategy.plan.basis import Basis
from core.strategy.plan.books import Books
from core.strategy.plan.cash import CashRules
from core.strategy.planner import Planner
from core.strategy.runner import Question


class Expected(NamedTuple):
    """One instrument's bar in a backtest, in coins."""

    before: float
    target: float
    """The position that the strategy wanted, before any cut to the cash."""
    after: float


class BarBacktest:
    """Decides at a close, and fills at the next open in a deep book."""

    def __init__(self, spec: MarketSpec, settings: Settings, exchange: ExchangeSettings) -> None:
        self._spec = spec
        self._exchange = exchange
        self._planner = Planner(spec, settings)
        self._planner.cash = CashRules(reserved_fee_ppm(settings, exchange.fees.taker_ppm), at_close=True)
        self._strategy = Ensemble(strategy_sources(settings.strategy), math.inf, _fail, is_spot=True)
        self._strategy.start_now(partial(Market, np.ones((len(spec.symbols), 3)), spec.symbols), {})

    def trade(self, basis: Basis, step: int, history: NDArray[np.float64], opens: Sequence[float]) -> list[Expected]:
        """Trade the step whose close ends `history`, float64[n, t]. `basis` is the state before that close."""
        closes = self._ticks(history[:, -1])
        books = self._after_stops(basis, step, closes).books(step, closes, {})
        self._planner.grids = basis.grids
        plan = self._planner.plan(books, self._ask(basis, books, history), basis.limits, history)
        open_ticks = self._ticks(opens)
        broker = Broker(self._spec, self._exchange, books.account)
        orders = [Order(step, each.instrument, each.side, each.quantity, 0) for each in plan.orders]
        positions = list(books.held_lots)
        for sale in (each for each in orders if each.side < 0):
            fills = broker.fill(sale, open_ticks[sale.instrument])
            positions[sale.instrument] -= sum(fill.quantity for fill in fills)
        purchases = [each for each in orders if each.side > 0]
        cut = broker.fit_cash(purchases, open_ticks)
        for purchase in purchases:
            positions[purchase.instrument] += cut.get(purchase.instrument, purchase.quantity_lots)
        columns = (self._spec.quantity(np.array(each)).tolist() for each in (basis.positions, plan.targets, positions))
        return list(map(Expected, *columns))

    def _after_stops(self, basis: Basis, step: int, closes: list[int]) -> Basis:
        """Sell the positions whose stop the closing trade has triggered within the bar."""
        books = basis.books(step, closes, {})
        stop_prices, _ = books.levels(self._spec)
        is_reached = self._spec.price(np.array(closes)) <= stop_prices
        broker = Broker(self._spec, self._exchange, books.account)
        positions = basis.positions.copy()
        tracks = basis.tracks.copy()
        cash = basis.cash
        for at in np.flatnonzero(is_reached).tolist():
            if books.tracks.distances[at].within_bar:
                tracks.fire(at, 1, Reason.STOP_LOSS.value)
                for fill in broker.fill(Order(step, at, -1, books.held_lots[at], 0), closes[at]):
                    positions[at] -= fill.quantity
                    cash += fill.quantity * fill.price - fill.fee
        return replace(basis, positions=positions, cash=cash, tracks=tracks)

    def _ask(self, basis: Basis, books: Books, history: NDArray[np.float64]) -> Said:
        market = Market(history, self._spec.symbols, positions=books.units(self._spec), step=books.step)
        said = self._strategy.ask_now(Question(market, basis.toggles, basis.parameters, True))
        assert said is not None
        return said

    def _ticks(self, prices: Sequence[float] | NDArray[np.float64]) -> list[int]:
        return [round(price / tick) for price, tick in zip(prices, self._spec.tick_sizes, strict=True)]


def _fail(_: object, text: str) -> None:
    raise AssertionError(f"the strategy failed in the backtest: {text}")
