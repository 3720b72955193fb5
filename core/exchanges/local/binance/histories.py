"""An account's order and trade history, queried by id or by time.

Source: Binance Spot API documentation, "All orders", "Account trade list".
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import Any, Final, TypeVar

from core.exchanges.local import rejects
from core.exchanges.local.account import VenueOrder
from core.exchanges.local.binance.responses import Answers
from core.exchanges.local.events import Traded
from core.exchanges.local.exchange import Exchange
from core.exchanges.local.parameters import Params, integer, limit, moment_ms
from core.exchanges.local.parameters import instrument as instrument_of
from core.exchanges.local.rejects import VenueReject

DAY_MS: Final = 86_400_000
PAGE: Final = 1_000
"""Number of rows fetched at a time during a search by time."""

_Row = TypeVar("_Row", VenueOrder, Traded)


class Histories:
    """Handles order and trade history requests for one exchange. Invalid parameters raise VenueReject."""

    def __init__(self, exchange: Exchange, answers: Answers) -> None:
        self._exchange = exchange
        self._answers = answers
        self.lag_ms = 0
        """Injected delay before orders and trades appear in the history."""

    def orders(self, params: Params, owner: int, now_ms: int) -> Any:
        """Return up to `limit` orders in a symbol: from `orderId` or `startTime` onward, or else the newest."""
        instrument, count = instrument_of(params, self._exchange.scale), limit(params)
        first = integer(params, "orderId") if "orderId" in params else None
        since, until = self._span(params, now_ms)
        page: Callable[[int], list[VenueOrder]] = lambda at: self._exchange.page(owner, instrument, at, PAGE)  # noqa: E731
        if since is not None:
            orders = _first(_pages(page, lambda order: order.order_id, first or 0), since, until, count)
        elif until is None:
            orders = self._exchange.page(owner, instrument, first, count)
        else:
            every = _pages(page, lambda order: order.order_id, first or 0)
            orders = [order for order in every if order.time_ms <= until]
            orders = orders[:count] if first is not None else orders[-count:]
        return [self._answers.status(order) for order in orders]

    def trades(self, params: Params, owner: int, now_ms: int) -> Any:
        """Return an account's trades in a symbol, selected by `orderId`, `fromId`, a time range and `limit`."""
        instrument = instrument_of(params, self._exchange.scale)
        since, until = self._span(params, now_ms)
        from_id, count = integer(params, "fromId", 0), limit(params)
        trades: Sequence[Traded]
        if "orderId" in params:
            order = self._exchange.order(owner, integer(params, "orderId"), None)
            trades = [trade for trade in self._exchange.trades_of(order) if trade.trade_id >= from_id]
            if self._exchange.settings.as_documented:
                trades = trades[:count]
        elif since is not None:
            every = _pages(
                lambda at: self._exchange.trades(owner, instrument, at, PAGE), lambda trade: trade.trade_id, from_id
            )
            trades = _first(every, since, until, count)
        elif "fromId" in params or not self._exchange.settings.as_documented:
            trades = self._exchange.trades(owner, instrument, from_id, count)
        else:
            trades = self._exchange.newest_trades(owner, instrument, count, until)
        trades = [trade for trade in trades if until is None or trade.time_ms <= until]
        return [self._answers.trade(self._exchange.order(owner, t.order_id, None), t) for t in trades]

    def _span(self, params: Params, now_ms: int) -> tuple[int | None, int | None]:
        """Return the request's `startTime` and `endTime`. An injected history lag caps the end at `now_ms - lag_ms`."""
        since = moment_ms(params, "startTime") if "startTime" in params else None
        until = moment_ms(params, "endTime") if "endTime" in params else None
        if since is not None and until is not None and until - since > DAY_MS:
            raise VenueReject(rejects.LONG_INTERVAL, "More than 24 hours between startTime and endTime.")
        if self.lag_ms:
            known = now_ms - self.lag_ms
            until = known if until is None else min(until, known)
        return since, until


def _pages(page: Callable[[int], list[_Row]], number: Callable[[_Row], int], first: int) -> Iterator[_Row]:
    """Yield all rows with an id of at least `first`, fetching one page at a time."""
    while rows := page(first):
        yield from rows
        first = number(rows[-1]) + 1


def _first(rows: Iterator[_Row], since: int, until: int | None, count: int) -> list[_Row]:
    there = (row for row in rows if row.time_ms >= since and (until is None or row.time_ms <= until))
    return list(islice(there, count))
