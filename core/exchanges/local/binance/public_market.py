"""Binance Spot's public market data (klines, tickers and trades), from a recording played in real time.

Source: Binance Spot API documentation, "Market Data endpoints". Prices advance only with the clock.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from decimal import Decimal
from itertools import islice
from typing import Any, Final

from core.exchanges.local import rejects
from core.exchanges.local.binance.responses import Answers
from core.exchanges.local.exchange import Exchange
from core.exchanges.local.instrument_rules import InstrumentRules, Status
from core.exchanges.local.parameters import Params, instrument, integer, limit, moment_ms, text, texts
from core.exchanges.local.rejects import VenueReject
from core.exchanges.local.tape import Bar, PublicTrades, Tape
from core.market.intervals import (
    INTERVALS,
    length_ms,
    next_opening_ms,
    opening_ms,
    zone_offset_ms,
)

DAY_MS: Final = 86_400_000
AVERAGE_MINUTES: Final = 5
SYMBOLS_MAX: Final = 100
"""Maximum number of symbols in one request for rolling-window tickers."""
_NEVER_MS: Final = 1 << 62


class PublicMarket:
    """Serves one exchange's public market data. Trade and kline histories omit the last `history_lag_ms`."""

    def __init__(self, exchange: Exchange, tape: Tape, history_lag_ms: int = 0) -> None:
        self.exchange = exchange
        self.tape = tape
        self.lag_ms = history_lag_ms
        self._answers = Answers(exchange)
        self.late_ms: dict[int, int] = {}
        """Injected delay of each instrument's klines, in streams and in responses."""
        self._breaks: dict[int, list[tuple[int, int]]] = {}
        """Each instrument's periods without klines, oldest first. An ongoing period ends at `_NEVER_MS`."""
        self.methods: Mapping[str, Callable[[Params, int], Any]] = {
            "trades.recent": self._recent,
            "trades.historical": self._historical,
            "trades.aggregate": self._aggregate,
            "klines": self._klines,
            "uiKlines": self._klines,
            "avgPrice": self._average,
            "ticker.24hr": self._day_ticker,
            "ticker.tradingDay": self._calendar_day_ticker,
            "ticker": self._window_ticker,
            "ticker.price": self._price_ticker,
            "ticker.book": self._book_ticker,
        }
        """The request handlers, by method name in the WebSocket API."""

    def catch_up(self, now_ms: int) -> int:
        """Advance prices to `now_ms`, filling the open orders that they pass, and return the market's time."""
        if now_ms <= self.tape.now_ms:
            return self.tape.now_ms
        before_ms, self.tape.now_ms = self.tape.now_ms, now_ms
        is_new_second = now_ms // 1_000 != before_ms // 1_000
        if not is_new_second and not self.tape.has_traded(before_ms, now_ms):
            return now_ms
        self._trigger_stops(before_ms, now_ms)
        closes = self.tape.closes(now_ms)
        for at in self.exchange.resting_instruments():
            for price in self.tape.extremes(at, before_ms, now_ms):
                if price != self.exchange.closes[at]:
                    self.exchange.reprice((*closes[:at], price, *closes[at + 1 :]), now_ms)
        # The venue's own liquidity is replenished every second.
        if is_new_second or closes != self.exchange.closes:
            self.exchange.reprice(closes, now_ms)
        return now_ms

    def _trigger_stops(self, after_ms: int, now_ms: int) -> None:
        """Move the price to each trade between `after_ms` and the latest one that is the first to reach a stop."""
        stops = self.exchange.stops
        for at in list(stops.waiting):
            trades = {self.tape.first_trigger(order, after_ms, now_ms) for order in stops.orders(at)}
            for _, price, traded_ms in sorted(trade for trade in trades if trade is not None):
                self.exchange.move_price(at, price, now_ms, traded_ms=traded_ms)

    def inject_trade(self, at: int, price_ticks: int) -> None:
        """Move an instrument's price by a public trade of the smallest quantity, until its next trade."""
        self.tape.inject_trade(at, price_ticks, self.exchange.rules[at].order_lots)
        self.exchange.move_price(at, price_ticks, self.tape.now_ms)

    def change_rules(self, at: int, rules: InstrumentRules, *, rewrite_history: bool = False) -> None:
        """Apply a new status or new filters to the orders, trades and klines of an instrument from now on."""
        now_ms = self.tape.now_ms
        self.tape.set_trading(at, rules.status is Status.TRADING)
        self.tape.set_grid(at, rules.order_ticks, rules.order_lots, rewrite_history=rewrite_history)
        breaks = self._breaks.setdefault(at, [])
        has_klines = rules.status in (Status.TRADING, Status.HALT)
        had_klines = not breaks or breaks[-1][1] != _NEVER_MS
        if has_klines and not had_klines:
            breaks[-1] = breaks[-1][0], now_ms + 1
        elif had_klines and not has_klines:
            breaks.append((now_ms + 1, _NEVER_MS))
        self.exchange.change_rules(at, rules, now_ms)
        if rewrite_history:
            self.exchange.reprice(self.tape.closes(now_ms), now_ms)

    def break_around(self, at: int, opening: int, end: int) -> tuple[int, int] | None:
        """Return the trading break of instrument `at` that covers all of [`opening`, `end`), or None.

        No kline exists for an interval that lies entirely within a break.
        """
        return next((each for each in self._breaks.get(at, ()) if each[0] <= opening and end <= each[1]), None)

    # Numbers as text

    def price(self, at: int, ticks: int) -> str:
        return self.exchange.scale.ticks[at].text(ticks)

    def quantity(self, at: int, lots: int) -> str:
        return self.exchange.scale.lots[at].text(lots)

    def value(self, quanta: int) -> str:
        return self.exchange.scale.quantum.text(quanta)

    def symbol(self, at: int) -> str:
        return self.exchange.scale.instruments[at]

    # Trades

    def _recent(self, params: Params, now_ms: int) -> Any:
        at = instrument(params, self.exchange.scale)
        stop = self.tape.count(at, now_ms)
        return self._rows(at, stop - limit(params), stop)

    def _historical(self, params: Params, now_ms: int) -> Any:
        at, count = instrument(params, self.exchange.scale), limit(params)
        stop = self.tape.count(at, now_ms - self.lag_ms)
        first = integer(params, "fromId") if "fromId" in params else stop - count
        return self._rows(at, first, min(stop, first + count))

    def _rows(self, at: int, first: int, stop: int) -> list[dict[str, Any]]:
        return [
            {
                "id": row["t"],
                "price": row["p"],
                "qty": row["q"],
                "quoteQty": self.value(price * lots),
                "time": row["T"],
                "isBuyerMaker": row["m"],
                "isBestMatch": True,
            }
            for row, price, lots in self.stream_trades(at, first, stop)
        ]

    def stream_trades(self, at: int, first: int, stop: int) -> list[tuple[dict[str, Any], int, int]]:
        """Return trades first..stop-1 as (fields of a `trade` stream event, price in ticks, lots)."""
        found = self.tape.trades(at, first, stop)
        numbers = zip(found.price.tolist(), found.lots.tolist(), strict=True)
        return [(self._short(at, found, row), price, lots) for row, (price, lots) in enumerate(numbers)]

    def _short(self, at: int, found: PublicTrades, row: int) -> dict[str, Any]:
        return {
            "t": found.first_id + row,
            "p": self.price(at, int(found.price[row])),
            "q": self.quantity(at, int(found.lots[row])),
            "T": int(found.time_ms[row]),
            "m": bool(found.buyer_is_maker[row]),
            "M": True,
        }

    def _aggregate(self, params: Params, now_ms: int) -> Any:
        at, count = instrument(params, self.exchange.scale), limit(params)
        stop = self.tape.count(at, now_ms - self.lag_ms)
        if "endTime" in params:
            stop = min(stop, self.tape.count(at, moment_ms(params, "endTime")))
        if "fromId" in params:
            first = integer(params, "fromId")
        elif "startTime" in params:
            first = self.tape.first_from(at, moment_ms(params, "startTime"))
        else:
            first = stop - count
        return [aggregate(row) for row, _, _ in self.stream_trades(at, first, min(stop, first + count))]

    # Klines

    def _klines(self, params: Params, now_ms: int) -> Any:
        at, interval, count = instrument(params, self.exchange.scale), text(params, "interval"), limit(params)
        if interval not in INTERVALS:
            raise VenueReject(rejects.INTERVAL, "Invalid interval.")
        offset_ms = self._offset_ms(params)
        now_ms -= max(self.lag_ms, self.late_ms.get(at, 0))
        until_ms = min(now_ms, moment_ms(params, "endTime")) if "endTime" in params else now_ms
        began = opening_ms(interval, self.tape.began_ms(at), offset_ms)
        last = opening_ms(interval, until_ms, offset_ms)
        if "startTime" in params:
            start_ms = moment_ms(params, "startTime")
            first = opening_ms(interval, max(start_ms, began), offset_ms)
            first = next_opening_ms(interval, first, offset_ms) if first < start_ms else first
            spans = list(islice(self._spans_from(at, interval, offset_ms, first, last), count))
        else:
            spans = list(islice(self._spans_back(at, interval, offset_ms, began, last), count))[::-1]
        if not spans:
            return []
        # Nothing trades during a break, so a bar may extend to the next opening.
        bars = self.tape.bars(at, [*(opening for opening, _ in spans), min(spans[-1][1], now_ms + 1)])
        return [self._kline(at, *span, bar) for span, bar in zip(spans, bars, strict=True)]

    def _spans_from(self, at: int, interval: str, offset_ms: int, first: int, last: int) -> Iterator[tuple[int, int]]:
        """Yield (start, end) in ms of each kline that opens between the times `first` and `last`, oldest first."""
        while first <= last:
            end = next_opening_ms(interval, first, offset_ms)
            if (found := self.break_around(at, first, end)) is None:
                yield first, end
            elif found[1] == _NEVER_MS:
                return
            first = end if found is None else opening_ms(interval, found[1], offset_ms)

    def _spans_back(self, at: int, interval: str, offset_ms: int, first: int, last: int) -> Iterator[tuple[int, int]]:
        """Yield (start, end) in ms of each kline that opens between the times `first` and `last`, newest first."""
        while first <= last:
            end = next_opening_ms(interval, last, offset_ms)
            if (found := self.break_around(at, last, end)) is None:
                yield last, end
                last = opening_ms(interval, last - 1, offset_ms)
            else:
                last = opening_ms(interval, found[0] - 1, offset_ms)

    def _kline(self, at: int, opening: int, end: int, bar: Bar) -> list[Any]:
        return [
            opening,
            *(self.price(at, ticks) for ticks in (bar.open, bar.high, bar.low, bar.close)),
            self.quantity(at, bar.volume),
            end - 1,
            self.value(bar.value_quanta),
            bar.count,
            self.quantity(at, bar.bought),
            self.value(bar.bought_quanta),
            "0",
        ]

    def stream_kline(self, at: int, interval: str, opening: int, end: int, now_ms: int) -> dict[str, Any]:
        """Return the `k` object of a kline event. The kline is closed once `now_ms` reaches its end."""
        (bar,) = self.tape.bars(at, [opening, min(end, now_ms + 1)])
        return {
            "t": opening,
            "T": end - 1,
            "s": self.symbol(at),
            "i": interval,
            "f": bar.first_id,
            "L": bar.last_id,
            "o": self.price(at, bar.open),
            "c": self.price(at, bar.close),
            "h": self.price(at, bar.high),
            "l": self.price(at, bar.low),
            "v": self.quantity(at, bar.volume),
            "n": bar.count,
            "x": now_ms >= end,
            "q": self.value(bar.value_quanta),
            "V": self.quantity(at, bar.bought),
            "Q": self.value(bar.bought_quanta),
            "B": "0",
        }

    @staticmethod
    def _offset_ms(params: Params) -> int:
        try:
            return zone_offset_ms(str(params.get("timeZone", "0")))
        except ValueError:
            raise rejects.illegal_parameter("timeZone") from None

    # Tickers

    def average(self, at: int, now_ms: int) -> tuple[int, int]:
        """Return the average price over the last `AVERAGE_MINUTES` in ticks, and the time of the last trade."""
        (bar,) = self._bars(at, now_ms - AVERAGE_MINUTES * 60_000, now_ms)
        last = self.tape.trades(at, self.tape.count(at, now_ms) - 1, self.tape.count(at, now_ms))
        return _average_ticks(bar), int(last.time_ms[0])

    def _average(self, params: Params, now_ms: int) -> Any:
        at = instrument(params, self.exchange.scale)
        ticks, time_ms = self.average(at, now_ms)
        return {"mins": AVERAGE_MINUTES, "price": self.price(at, ticks), "closeTime": time_ms}

    def _bars(self, at: int, from_ms: int, now_ms: int) -> list[Bar]:
        return self.tape.bars(at, [max(from_ms, self.tape.began_ms(at)), now_ms + 1])

    def ticker(
        self, at: int, from_ms: int, now_ms: int, until_ms: int | None = None, bar: Bar | None = None
    ) -> dict[str, Any]:
        """Return ticker statistics from `from_ms` until now.

        `until_ms` overrides the reported close time. `bar` is the window's bar, if the caller has already computed it.
        """
        bar = bar or self._bars(at, from_ms, now_ms)[0]
        change = bar.close - bar.open
        return {
            "symbol": self.symbol(at),
            "priceChange": self.price(at, change),
            "priceChangePercent": f"{Decimal(100 * change) / bar.open:.3f}",
            "weightedAvgPrice": self.price(at, _average_ticks(bar)),
            "openPrice": self.price(at, bar.open),
            "highPrice": self.price(at, bar.high),
            "lowPrice": self.price(at, bar.low),
            "lastPrice": self.price(at, bar.close),
            "volume": self.quantity(at, bar.volume),
            "quoteVolume": self.value(bar.value_quanta),
            "openTime": from_ms,
            "closeTime": now_ms if until_ms is None else until_ms,
            "firstId": bar.first_id,
            "lastId": bar.last_id,
            "count": bar.count,
        }

    def day_ticker(self, at: int, now_ms: int, bar: Bar | None = None) -> dict[str, Any]:
        """Return the statistics of the last 24 hours, with the last trade and the best prices."""
        found = self.ticker(at, now_ms - DAY_MS, now_ms, bar=bar)
        last = self.tape.count(at, now_ms) - 1
        before = max(0, found["firstId"] - 1) if found["count"] else last
        book = self.book_ticker(at, now_ms)
        return found | {
            "prevClosePrice": self.price(at, int(self.tape.trades(at, before, before + 1).price[0])),
            "lastQty": self.quantity(at, int(self.tape.trades(at, last, last + 1).lots[0])),
            **{name: book[name] for name in ("bidPrice", "bidQty", "askPrice", "askQty")},
        }

    def _day_ticker(self, params: Params, now_ms: int) -> Any:
        every = None if "symbol" in params or "symbols" in params else self.tape.windows(now_ms - DAY_MS, now_ms + 1)
        bar_of = (lambda at: None) if every is None else every.__getitem__
        return self._each(params, lambda at: _shown(params, self.day_ticker(at, now_ms, bar_of(at))))

    def _calendar_day_ticker(self, params: Params, now_ms: int) -> Any:
        offset_ms = self._offset_ms(params)
        opening = opening_ms("1d", now_ms, offset_ms)
        ticker = lambda at: _shown(params, self.ticker(at, opening, now_ms, opening + DAY_MS - 1))  # noqa: E731
        return self._each(params, ticker, most=SYMBOLS_MAX)

    def _window_ticker(self, params: Params, now_ms: int) -> Any:
        size = params.get("windowSize", "1d")
        most = {"m": 59, "h": 23, "d": 7}
        if not isinstance(size, str) or size[-1:] not in most or not size[:-1].isdecimal() or not size.isascii():
            raise rejects.illegal_parameter("windowSize")
        if not 1 <= int(size[:-1][:9]) <= most[size[-1]]:
            raise rejects.illegal_parameter("windowSize")
        opening = (now_ms - length_ms(size)) // 60_000 * 60_000
        return self._each(params, lambda at: _shown(params, self.ticker(at, opening, now_ms)), most=SYMBOLS_MAX)

    def _price_ticker(self, params: Params, now_ms: int) -> Any:
        closes = self.exchange.closes
        return self._each(params, lambda at: {"symbol": self.symbol(at), "price": self.price(at, closes[at])})

    def book_ticker(self, at: int, now_ms: int) -> dict[str, Any]:
        return self._answers.book_ticker(at, *self.exchange.depth(at, 1, now_ms))

    def _book_ticker(self, params: Params, now_ms: int) -> Any:
        return self._each(params, lambda at: self.book_ticker(at, now_ms))

    def _each(self, params: Params, row: Callable[[int], dict[str, Any]], most: int = 0) -> Any:
        """Return the row for `symbol`, or a list of rows for `symbols`, or for all symbols if neither is given.

        If `most` is not 0, one of the two parameters is required, and `symbols` may have at most `most` entries.
        """
        names = texts(params, "symbols")
        if "symbol" in params:
            if names is not None:
                raise VenueReject(rejects.BAD_COMBINATION, "Combination of optional parameters invalid.")
            return row(instrument(params, self.exchange.scale))
        if names is None:
            if most:
                raise VenueReject(
                    rejects.MISSING_PARAMETER, "Param 'symbol' or 'symbols' must be sent, but both were empty/null!"
                )
            return [row(at) for at in range(len(self.exchange.scale.instruments))]
        if most and len(names) > most:
            raise rejects.illegal_parameter("symbols")
        return [row(instrument({"symbol": name}, self.exchange.scale)) for name in names]


def aggregate(row: Mapping[str, Any]) -> dict[str, Any]:
    """Convert the fields of a `trade` stream event to an `aggTrade` that holds this one trade."""
    number = row["t"]
    return {"a": number, "p": row["p"], "q": row["q"], "f": number, "l": number, **{k: row[k] for k in ("T", "m", "M")}}


def _average_ticks(bar: Bar) -> int:
    return round(bar.value_quanta / bar.volume) if bar.volume else bar.close


_MINI: Final = frozenset(("priceChange", "priceChangePercent", "weightedAvgPrice", "prevClosePrice", "lastQty")) | {
    *("bidPrice", "bidQty", "askPrice", "askQty")
}


def _shown(params: Params, ticker: dict[str, Any]) -> dict[str, Any]:
    kind = params.get("type", "FULL")
    if kind not in ("FULL", "MINI"):
        raise VenueReject(rejects.TICKER_TYPE, "Invalid ticker type.")
    return ticker if kind == "FULL" else {name: value for name, value in ticker.items() if name not in _MINI}
