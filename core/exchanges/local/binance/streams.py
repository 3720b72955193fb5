"""Binance Spot's market streams: `/ws/NAME` for one, `/stream?streams=NAME/NAME` for several, and requests on both.

Source: Binance Spot API documentation, "WebSocket Streams". Update ids match the lastUpdateId of `depth`. A session's
venue publishes trades, best prices and depth immediately. An exchange with a `PublicMarket` also has the other streams,
and publishes each at its documented update speed: `beat` is called every 100 ms.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any, Final, Protocol
from urllib.parse import unquote

import msgspec

from core.exchanges.local.binance.public_market import PublicMarket, aggregate
from core.exchanges.local.binance.responses import Answers
from core.exchanges.local.events import StepAdvanced, Traded
from core.exchanges.local.exchange import Exchange, Happened
from core.exchanges.local.instrument_rules import Status
from core.market.intervals import INTERVALS, length_ms, next_opening_ms, opening_ms, zone_offset_ms

STREAMS_MAX: Final = 1_024
"""Maximum number of streams on one connection."""
DEPTH_LEVELS: Final = 5_000
BEAT_MS: Final = 100
ALL: Final = -1
"""Instrument index of a stream that covers all instruments."""
_KINDS: Final = ("trade", "bookTicker", "depth")
_PAST: Final = ("trade", "aggTrade", "kline")
"""Stream kinds that continue while a symbol has the status BREAK, to report its earlier trades."""
_PARTIAL: Final = {"depth5": 5, "depth10": 10, "depth20": 20}
_WINDOWS: Final = ("1h", "4h", "1d")
_SLOW_MS: Final = 1_000
"""Update interval of the depth and statistics streams."""
_KLINE_MS: Final = 2_000
"""Update interval of klines longer than one second."""
_PREPARE_MS: Final = 300
"""How long before its close a kline is built. The tape already knows the recorded trades until then."""
_SUSPENDED_MS: Final = 600_000
"""A longer pause between two beats means that the machine was suspended."""
_BACKLOG_MS: Final = 10_000
"""After a suspend, older trades and klines than this are not published: those of a day would block the exchange
for many seconds. Clients request them, as they must after any interruption of a real exchange's stream."""
EAST: Final = "+08:00"

Levels = tuple[dict[int, int], dict[int, int]]
"""An order book: lots by price, for bids and for asks."""


@dataclass(frozen=True, slots=True)
class Stream:
    """Identifies a stream, independently of the name under which a connection subscribed to it."""

    instrument: int
    kind: str
    detail: str = ""
    """A kline's interval, or a ticker's window."""
    every_ms: int = 0
    """Update interval; 0 publishes on every change."""
    zone: str = ""


class Subscriber(Protocol):
    def send(self, data: bytes) -> None: ...


@dataclass(slots=True)
class _Listener:
    """One connection's subscriptions, keyed by the stream names that it used."""

    streams: dict[str, Stream] = field(default_factory=dict)
    combined: bool = False


class _Refusal(ValueError):
    """An invalid stream request. `code` is the error code from Binance's documentation."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.code = code


class MarketStreams:
    """Manages each connection's stream subscriptions, and publishes market events to them."""

    def __init__(
        self,
        exchange: Exchange,
        answers: Answers,
        clock_ms: Callable[[], int],
        market: PublicMarket | None = None,
    ) -> None:
        self._exchange = exchange
        self._answers = answers
        self._clock_ms = clock_ms
        self._market = market
        self._names = {name.lower().replace("/", ""): at for at, name in enumerate(exchange.scale.instruments)}
        self._listeners: dict[Subscriber, _Listener] = {}
        self._followed: dict[Stream, dict[Subscriber, str]] = {}
        self._told: dict[Stream, tuple[int, Levels]] = {}
        """For each depth stream, the update id and the book as last published."""
        self._last: dict[Stream, Any] = {}
        """For each stream other than depth, the last published value or position, used to detect a change."""
        self._prepared: dict[Stream, tuple[int, int, msgspec.Raw]] = {}
        """The klines that are about to close, encoded early: (end, the tape's revision, kline)."""
        self._beaten_ms = 0

    # Connections

    def opened(self, subscriber: Subscriber, path: str, query: str) -> None:
        """Register a connection to `/ws`, `/ws/NAME` or `/stream?streams=NAME/NAME`. Unknown names are ignored."""
        combined = path.startswith("/stream")
        listener = self._listeners[subscriber] = _Listener(combined=combined)
        if combined:
            wanted = next((part[8:] for part in query.split("&") if part.startswith("streams=")), "")
        else:
            wanted = path.removeprefix("/ws").strip("/")
        for name in filter(None, unquote(wanted).split("/")):
            if len(listener.streams) < STREAMS_MAX and (stream := self._find(name)) is not None:
                self._follow(subscriber, name, stream)

    def message(self, subscriber: Subscriber, data: bytes) -> bytes:
        request_id: Any = None
        try:
            request = _request(data)
            request_id = request.get("id")
            result = self._answer(subscriber, str(request["method"]), request.get("params", []))
        except _Refusal as refusal:
            return json.dumps({"error": {"code": refusal.code, "msg": str(refusal)}, "id": request_id}).encode()
        return json.dumps({"result": result, "id": request_id}).encode()

    def _answer(self, subscriber: Subscriber, method: str, params: Any) -> Any:
        listener = self._listeners.setdefault(subscriber, _Listener())
        if not isinstance(params, list):
            raise _Refusal(2, "Invalid request: params must be an array")
        if method == "LIST_SUBSCRIPTIONS":
            return list(listener.streams)
        if method in ("GET_PROPERTY", "SET_PROPERTY"):
            return _property(listener, method, params)
        if method not in ("SUBSCRIBE", "UNSUBSCRIBE"):
            known = "`SUBSCRIBE`, `UNSUBSCRIBE`, `LIST_SUBSCRIPTIONS`, `SET_PROPERTY`, `GET_PROPERTY`"
            raise _Refusal(2, f"Invalid request: unknown variant {method[:40]!r}, expected one of {known}")
        streams = {str(name): self._find(str(name)) for name in params}
        for name, stream in streams.items():
            if stream is None:
                raise _Refusal(2, f"Invalid request: there is no stream {name[:80]!r}")
        if method == "SUBSCRIBE" and len(listener.streams | streams) > STREAMS_MAX:
            raise _Refusal(2, f"Invalid request: more than {STREAMS_MAX} streams")
        for name, stream in streams.items():
            if method == "UNSUBSCRIBE":
                self._leave(subscriber, name)
            elif stream is not None and name not in listener.streams:
                self._follow(subscriber, name, stream)
        return None

    def _follow(self, subscriber: Subscriber, name: str, stream: Stream) -> None:
        self._listeners[subscriber].streams[name] = stream
        if stream not in self._followed:
            self._followed[stream] = {}
            self._begin(stream)
        self._followed[stream][subscriber] = name

    def _leave(self, subscriber: Subscriber, name: str) -> None:
        stream = self._listeners[subscriber].streams.pop(name, None)
        if stream is None:
            return
        followers = self._followed[stream]
        if followers.get(subscriber) == name:
            del followers[subscriber]
        if not followers:
            # Without subscribers the stored book is not updated, so it would be a stale base for the next one.
            del self._followed[stream]
            self._told.pop(stream, None)
            self._last.pop(stream, None)
            self._prepared.pop(stream, None)

    def forget(self, subscriber: Subscriber) -> None:
        if subscriber in self._listeners:
            for name in list(self._listeners[subscriber].streams):
                self._leave(subscriber, name)
            del self._listeners[subscriber]

    def announce_shutdown(self, now_ms: int) -> None:
        event = {"e": "serverShutdown", "E": now_ms}
        for subscriber, listener in self._listeners.items():
            subscriber.send(
                msgspec.json.encode({"stream": "!serverShutdown", "data": event} if listener.combined else event)
            )

    # Names

    def _find(self, name: str) -> Stream | None:
        symbol, _, rest = name.partition("@")
        kind, _, speed = rest.partition("@")
        at = self._names.get(symbol)
        if self._market is None:
            return Stream(at, kind) if at is not None and kind in _KINDS else None
        if name.startswith("!"):
            of, _, window = symbol[1:].partition("_")
            known = (of, window) in (("miniTicker", ""), ("ticker", "")) or (of == "ticker" and window in _WINDOWS)
            # A requested update speed is ignored, because there is only one.
            return Stream(ALL, of, window, _SLOW_MS) if known and kind == "arr" else None
        return None if at is None else self._find_public(at, kind, speed)

    def _find_public(self, at: int, kind: str, speed: str) -> Stream | None:
        if kind.startswith("kline_"):
            interval = kind.removeprefix("kline_")
            every_ms = _SLOW_MS if interval == "1s" else _KLINE_MS
            known = interval in INTERVALS and speed in ("", EAST)
            return Stream(at, "kline", interval, every_ms, speed) if known else None
        if kind == "depth" or kind in _PARTIAL:
            return (
                Stream(at, kind, "", BEAT_MS if speed == "100ms" else _SLOW_MS)
                if speed in ("", "100ms", "1000ms")
                else None
            )
        if speed:
            return None
        if kind in ("trade", "aggTrade", "bookTicker"):
            return Stream(at, kind)
        if kind in ("miniTicker", "ticker", "avgPrice"):
            return Stream(at, kind, "", _SLOW_MS)
        window = kind.removeprefix("ticker_")
        return Stream(at, "ticker", window, _SLOW_MS) if kind != window and window in _WINDOWS else None

    # Events

    def published(self, happened: list[Happened]) -> None:
        """Handle newly journalled events: update the affected real-time streams, which have no update interval."""
        if not self._followed:
            return
        moved = any(isinstance(item.event, StepAdvanced) for item in happened)
        touched = {item.order.instrument for item in happened if item.order is not None}
        if self._market is None:
            self._tell_own_trades(happened)
        for stream in list(self._followed):
            if (moved or stream.instrument in touched) and not stream.every_ms:
                self._tell(stream, self._clock_ms())

    def beat(self, now_ms: int) -> None:
        """Publish the updates that are due. Call it at, or shortly after, each multiple of 100 ms."""
        for stream in list(self._followed):
            every_ms = stream.every_ms or BEAT_MS
            if now_ms // every_ms != self._beaten_ms // every_ms or stream.kind == "kline":
                self._tell(stream, now_ms)
        self._beaten_ms = now_ms

    def _begin(self, stream: Stream) -> None:
        """Record the current state for a new stream, so that only later changes are published."""
        if stream.kind == "depth":
            self._told[stream] = self._book(stream.instrument)
        elif self._market is not None:
            now_ms = self._clock_ms()
            if stream.kind in ("trade", "aggTrade"):
                self._last[stream] = self._market.tape.count(stream.instrument, now_ms)
            elif stream.kind == "kline":
                known_ms = now_ms - self._market.late_ms.get(stream.instrument, 0)
                self._last[stream] = opening_ms(stream.detail, known_ms, _offset_ms(stream))
            elif stream.kind == "bookTicker":
                self._last[stream] = self._exchange.depth(stream.instrument, 1, now_ms)

    def _tell(self, stream: Stream, now_ms: int) -> None:
        is_on_break = stream.instrument != ALL and self._exchange.rules[stream.instrument].status is Status.BREAK
        if is_on_break and stream.kind not in _PAST:
            return
        if stream.kind == "depth":
            self._tell_differences(stream)
        elif stream.kind == "bookTicker":
            self._tell_best(stream, now_ms)
        elif self._market is None:
            return
        elif stream.kind in ("trade", "aggTrade"):
            self._tell_trades(stream, self._market, now_ms)
        elif stream.kind == "kline":
            self._tell_klines(stream, self._market, now_ms)
        elif stream.kind in _PARTIAL:
            self._tell_partial(stream, now_ms)
        elif stream.instrument == ALL:
            self._tell_all(stream, self._market, now_ms)
        else:
            self._send(stream, _statistics(self._market, stream.instrument, stream, now_ms))

    def _tell_own_trades(self, happened: list[Happened]) -> None:
        seen: set[int] = set()
        for item in happened:
            event, order = item.event, item.order
            if isinstance(event, Traded) and order is not None and event.trade_id not in seen:
                seen.add(event.trade_id)
                row = self._answers.aggregate_trade(order, event)
                told = {"e": "trade", "E": event.time_ms, "s": self._symbol(order.instrument), "t": event.trade_id}
                self._send(
                    Stream(order.instrument, "trade"), told | {name: row[name] for name in ("p", "q", "T", "m", "M")}
                )

    def _was_suspended(self, now_ms: int) -> bool:
        return bool(self._beaten_ms) and now_ms - self._beaten_ms > _SUSPENDED_MS

    def _tell_trades(self, stream: Stream, market: PublicMarket, now_ms: int) -> None:
        at = stream.instrument
        first = self._last[stream]
        if self._was_suspended(now_ms):
            first = max(first, market.tape.count(at, now_ms - _BACKLOG_MS))
        self._last[stream] = stop = market.tape.count(at, now_ms)
        for row, _, _ in market.stream_trades(at, first, stop):
            shown = row if stream.kind == "trade" else aggregate(row)
            self._send(stream, {"e": stream.kind, "E": now_ms, "s": self._symbol(at)} | shown)

    def _tell_klines(self, stream: Stream, market: PublicMarket, now_ms: int) -> None:
        """Publish each kline that has closed, then the open kline if the stream's update interval is due."""
        at, interval, offset_ms = stream.instrument, stream.detail, _offset_ms(stream)
        opening, known_ms = self._last[stream], now_ms - market.late_ms.get(at, 0)
        if self._was_suspended(now_ms):
            opening = max(opening, opening_ms(interval, known_ms - _BACKLOG_MS, offset_ms))
        end, revision, kline = self._prepared.get(stream, (0, -1, None))
        is_prepared = revision == market.tape.revisions[at] and opening < end
        if is_prepared and end <= known_ms:
            self._send_kline(stream, kline, now_ms)
            opening = end
        elif not is_prepared and opening < market.tape.began_ms(at):
            opening = opening_ms(interval, now_ms, offset_ms)
        while (end := next_opening_ms(interval, opening, offset_ms)) <= known_ms:
            if market.break_around(at, opening, end) is None:
                self._send_kline(stream, market.stream_kline(at, interval, opening, end, known_ms), now_ms)
            opening = end
        self._last[stream] = opening
        is_near = not is_prepared and end - known_ms <= _PREPARE_MS and opening >= market.tape.began_ms(at)
        if is_near and market.break_around(at, opening, end) is None:
            kline = msgspec.Raw(msgspec.json.encode(market.stream_kline(at, interval, opening, end, end)))
            self._prepared[stream] = end, market.tape.revisions[at], kline
        is_due = interval != "1s" and now_ms // stream.every_ms != self._beaten_ms // stream.every_ms
        if is_due and opening <= known_ms and market.break_around(at, known_ms, known_ms + 1) is None:
            self._send_kline(stream, market.stream_kline(at, interval, opening, end, known_ms), now_ms)

    def _send_kline(self, stream: Stream, kline: object, now_ms: int) -> None:
        self._send(stream, {"e": "kline", "E": now_ms, "s": self._symbol(stream.instrument), "k": kline})

    def _tell_best(self, stream: Stream, now_ms: int) -> None:
        bids, asks = self._exchange.depth(stream.instrument, 1, now_ms)
        if self._market is not None and self._last.get(stream) == (bids, asks):
            return
        self._last[stream] = (bids, asks)
        row = self._answers.book_ticker(stream.instrument, bids, asks)
        told = {"u": self._exchange.update_id, "s": row["symbol"], "b": row["bidPrice"], "B": row["bidQty"]}
        told["a"], told["A"] = row["askPrice"], row["askQty"]
        # The gateway reads the time of a session's venue from `E`, which Binance does not send here.
        self._send(stream, told | {"E": now_ms} if self._market is None else told)

    def _tell_partial(self, stream: Stream, now_ms: int) -> None:
        levels = _PARTIAL[stream.kind]
        bids, asks = self._exchange.depth(stream.instrument, levels, now_ms)
        sides = {"bids": self._levels(stream.instrument, bids), "asks": self._levels(stream.instrument, asks)}
        self._send(stream, {"lastUpdateId": self._exchange.update_id} | sides)

    def _tell_differences(self, stream: Stream) -> None:
        before_number, before = self._told[stream]
        after = self._book(stream.instrument)
        sides = [self._changes(stream.instrument, old, new) for old, new in zip(before, after[1], strict=True)]
        # Advance the update id only when an update is sent, so that consecutive updates have no gap in their ids.
        if any(sides):
            self._told[stream] = after
            told = {"e": "depthUpdate", "E": self._clock_ms(), "s": self._symbol(stream.instrument)}
            numbers = {"U": before_number + 1, "u": after[0]}
            self._send(stream, told | numbers | {"b": sides[0], "a": sides[1]})

    def _tell_all(self, stream: Stream, market: PublicMarket, now_ms: int) -> None:
        """Publish an update for every instrument that has traded since the last update."""
        counts = [market.tape.count(at, now_ms) for at in range(len(self._names))]
        before, self._last[stream] = self._last.get(stream, [0] * len(counts)), counts
        changed = [at for at, (old, new) in enumerate(zip(before, counts, strict=True)) if old != new]
        if changed:
            self._send(stream, [_statistics(market, at, stream, now_ms) for at in changed])

    def _book(self, instrument: int) -> tuple[int, Levels]:
        bids, asks = self._exchange.depth(instrument, DEPTH_LEVELS, self._clock_ms())
        return self._exchange.update_id, (dict(bids), dict(asks))

    def _changes(self, instrument: int, old: dict[int, int], new: dict[int, int]) -> list[list[str]]:
        changed = {price: lots for price, lots in new.items() if old.get(price) != lots}
        changed |= {price: 0 for price in old if price not in new}
        return self._levels(instrument, sorted(changed.items()))

    def _levels(self, instrument: int, levels: Iterable[tuple[int, int]]) -> list[list[str]]:
        tick, lot = self._answers.scale.ticks[instrument], self._answers.scale.lots[instrument]
        return [[tick.text(price), lot.text(lots)] for price, lots in levels]

    def _symbol(self, instrument: int) -> str:
        return self._exchange.scale.instruments[instrument]

    def _send(self, stream: Stream, told: Any) -> None:
        followers = self._followed.get(stream)
        if not followers:
            return
        data = msgspec.json.encode(told)
        wrapped_name = ""
        wrapped = b""
        for subscriber, name in followers.items():
            if name != wrapped_name:
                wrapped_name = name
                wrapped = b'{"stream":%b,"data":%b}' % (msgspec.json.encode(name), data)
            subscriber.send(wrapped if self._listeners[subscriber].combined else data)


def _statistics(market: PublicMarket, at: int, stream: Stream, now_ms: int) -> dict[str, Any]:
    if stream.kind == "avgPrice":
        ticks, time_ms = market.average(at, now_ms)
        told = {"i": "5m", "w": market.price(at, ticks), "T": time_ms}
        return {"e": "avgPrice", "E": now_ms, "s": market.symbol(at)} | told
    if stream.detail:
        found = market.ticker(at, (now_ms - length_ms(stream.detail)) // 60_000 * 60_000, now_ms)
        names = _TICKER
    else:
        found = market.day_ticker(at, now_ms)
        names = _MINI_TICKER if stream.kind == "miniTicker" else _TICKER | _BEST
    event = {"miniTicker": "24hrMiniTicker"}.get(stream.kind, f"{stream.detail or '24hr'}Ticker")
    return {"e": event, "E": now_ms, "s": found["symbol"]} | {short: found[name] for short, name in names.items()}


_MINI_TICKER: Final = {
    "c": "lastPrice",
    "o": "openPrice",
    "h": "highPrice",
    "l": "lowPrice",
    "v": "volume",
    "q": "quoteVolume",
}
_TICKER: Final = _MINI_TICKER | {
    "p": "priceChange",
    "P": "priceChangePercent",
    "w": "weightedAvgPrice",
    "O": "openTime",
    "C": "closeTime",
    "F": "firstId",
    "L": "lastId",
    "n": "count",
}
_BEST: Final = {
    "x": "prevClosePrice",
    "Q": "lastQty",
    "b": "bidPrice",
    "B": "bidQty",
    "a": "askPrice",
    "A": "askQty",
}


def _offset_ms(stream: Stream) -> int:
    return zone_offset_ms(stream.zone) if stream.zone else 0


def _request(data: bytes) -> dict[str, Any]:
    try:
        request = json.loads(data)
    except (ValueError, RecursionError) as error:
        raise _Refusal(3, f"Invalid JSON: {error}") from None
    if not isinstance(request, dict) or "method" not in request:
        raise _Refusal(2, "Invalid request: missing field `method`")
    if not isinstance(request.get("id"), int | str | None):
        raise _Refusal(2, "Invalid request: request ID must be an unsigned integer")
    return request


def _property(listener: _Listener, method: str, params: list[Any]) -> bool | None:
    name = params[0] if params else None
    if not isinstance(name, str):
        raise _Refusal(2, "Invalid request: property name must be a string")
    if len(params) > (1 if method == "GET_PROPERTY" else 2):
        raise _Refusal(2, "Invalid request: too many parameters")
    if name != "combined":
        raise _Refusal(0, "Unknown property")
    if method == "GET_PROPERTY":
        return listener.combined
    if len(params) < 2 or not isinstance(params[1], bool):
        raise _Refusal(1, "Invalid value type: expected Boolean")
    listener.combined = params[1]
    return None
