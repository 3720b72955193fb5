"""Responses of exchanges: Binance's order API, its market data, and ccxt's results.

The first byte selects a scenario, and each line is then one JSON response. Only the documented error is raised,
results fit 64 bits, an order gets exactly one response, and only a well-formed error counts as its rejection.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from random import Random
from types import MappingProxyType, SimpleNamespace
from typing import Any
from unittest import mock

import aiohttp

from core.exchanges.connectors.binance.connection import BinanceWire
from core.exchanges.connectors.binance.connector import BinanceConnector
from core.exchanges.connectors.ccxt.messages import CcxtMessages
from core.exchanges.connectors.connector import Answer, ConnectorError, NoAnswer, Refusal
from core.exchanges.connectors.settings import GatewaySettings
from core.market.live import ccxt_market
from core.market.live.binance import BinanceMarket
from core.market.live.source import SourceError
from core.model.market.spec import Instruments
from core.model.market.symbol_rules import SymbolRules
from core.session.credentials import Credentials
from tests.fuzz.doubles import ORDER, SCALE, Gateway, assert_storable, run, settle
from tests.fuzz.mutations import mutate_json

_TRADED = Instruments(("BTCUSDT",), 0.01, 0.001)
_MS = 1_700_000_000_000
_LIMITS = [{"rateLimitType": "ORDERS", "interval": "SECOND", "intervalNum": 10, "limit": 50, "count": 1}]
_FILTERS = [
    {"filterType": "PRICE_FILTER", "minPrice": "0.01", "maxPrice": "1000", "tickSize": "0.01"},
    {"filterType": "LOT_SIZE", "minQty": "0.001", "maxQty": "90", "stepSize": "0.001"},
    {"filterType": "NOTIONAL", "minNotional": "0.1"},
]
_SYMBOL = {"symbol": "BTCUSDT", "status": "TRADING", "baseAsset": "BTC", "quoteAsset": "USDT", "filters": _FILTERS}
_INFO = {"symbols": [_SYMBOL], "rateLimits": _LIMITS}
_FILL = {"price": "100.00", "qty": "0.005", "commission": "0.01", "commissionAsset": "USDT"}
_STATUS = {"symbol": "BTCUSDT", "clientOrderId": "tt-a", "orderId": 7, "status": "FILLED", "executedQty": "0.005"}
_TRADE = _FILL | {"symbol": "BTCUSDT", "id": 9, "orderId": 7, "time": _MS, "isBuyer": True}
_EVENT = {"e": "executionReport", "s": "BTCUSDT", "C": "", "c": "tt-a", "i": 7, "x": "TRADE", "X": "FILLED", "t": 9}
_EVENT |= {"z": "0.005", "l": "0.005", "L": "100.00", "n": "0.01", "N": "BNB", "T": _MS}
_BOOK = {"bids": [["99.99", "1.000"]], "asks": [["100.01", "2.000"]]}
_KLINE = [_MS, "100.00", "101.00", "99.00", "100.50", "3.000", _MS + 999]
_CCXT_TRADE = {"id": "9", "order": "7", "symbol": "BTC/USDT", "side": "buy", "amount": "0.005", "price": "100.00"}
_CCXT_TRADE |= {"fee": {"cost": "0.01", "currency": "USDT"}, "timestamp": _MS}
_CCXT_ORDER = {"id": "7", "symbol": "BTC/USDT", "status": "closed", "filled": "0.005", "amount": "0.005"}
_CCXT_MARKET = {"id": "BTCUSDT", "symbol": "BTC/USDT", "spot": True, "quote": "USDT", "maker": 0.001, "taker": 0.001}
_CCXT_MARKET |= {"precision": {"price": 0.01, "amount": 0.001}, "limits": {"cost": {"min": 5}}}


def _ok(result: Any, request_id: int = 1) -> dict[str, Any]:
    return {"id": request_id, "status": 200, "result": result, "rateLimits": _LIMITS}


def _error(status: int, code: int) -> dict[str, Any]:
    return {"id": 1, "status": status, "error": {"code": code, "msg": "no", "data": {"retryAfter": _MS}}}


class _Connection:
    """What `BinanceWire` uses of a WebSocket connection."""

    is_open, refusal = True, None

    def send(self, data: bytes) -> None: ...

    def abort(self, reason: str) -> None:
        self.is_open = False


async def _gateway(start: Callable[[BinanceConnector], Any] | None, lines: list[bytes], replays: bool) -> bool:
    """Deliver `lines` after a query, or after an order where `start` is None."""
    keys, settings = Credentials("key", "secret"), GatewaySettings(Path())
    connector = BinanceConnector(lambda: ("", 0), lambda: keys, SCALE, settings, replays=replays)
    client, gateway, answers = connector._client, Gateway(), list[Answer]()
    connection: Any = _Connection()
    wire = BinanceWire(settings, client.budget, client.clock_ms, client)
    wire.opened(connection)
    wire._connection, client.wire, client._credentials, connector._handler = connection, wire, keys, gateway
    client._renew = lambda: None  # type: ignore[method-assign]
    connector._read_market({row["symbol"]: row for row in _INFO["symbols"]})
    query = None if start is None else asyncio.ensure_future(start(connector))
    if query is None:
        connector.place(connector.encode(ORDER), answers.append)
    for line in lines:
        await settle()
        if connection.is_open:
            wire.message(connection, line)
    wire.closed(connection, "the end of the input")
    await settle()
    assert_storable([answers, gateway.updates])
    # Whatever was learned from the responses must not break the next order.
    connector.place(connector.encode(ORDER), lambda answer: None)
    if query is None:
        assert len(answers) == 1, "an order is not answered exactly once"
        if isinstance(answers[0], Refusal):
            assert any(map(_is_rejection, lines)), "a malformed response counts as a rejection"
        return not isinstance(answers[0], NoAnswer)
    if not query.done() or isinstance(query.exception(), ConnectorError):
        return False  # it may be waiting for a rate limit
    assert_storable(query.result())
    return True


def _is_rejection(line: bytes) -> bool:
    try:
        reply = json.loads(line)
        return 400 <= reply["status"] < 500 and type(reply["error"]["code"]) is int
    except (ValueError, LookupError, TypeError, RecursionError):
        return False


class _Session:
    """What `BinanceMarket` uses of aiohttp: a session, its response and its WebSocket."""

    status, close_code = 200, 1000

    def __init__(self, lines: list[bytes]) -> None:
        self._lines, self.content, self.headers = lines, self, dict[str, str]()

    @asynccontextmanager
    async def get(self, *arguments: object, **options: object) -> AsyncIterator[_Session]:
        yield self

    ws_connect = get

    async def iter_any(self) -> AsyncIterator[bytes]:
        yield self._lines[0]

    async def receive(self, **options: object) -> aiohttp.WSMessage:
        if not self._lines:
            return aiohttp.WSMessage(aiohttp.WSMsgType.CLOSED, None, None)
        return aiohttp.WSMessage(aiohttp.WSMsgType.TEXT, self._lines.pop(0).decode(errors="replace"), None)


async def _source(source: Any, start: Callable[[Any, Any], Any]) -> bool:
    results: list[Any] = []
    teller = SimpleNamespace(heard=lambda: None, closed=lambda *told: results.append(told))
    with suppress(SourceError):
        results.append(await start(source, teller))
    assert_storable([results, source.clock.now_ms()])
    return bool(results)


async def _binance_market(start: Callable[[Any, Any], Any], lines: list[bytes], _: bool) -> bool:
    market = BinanceMarket(lambda: "http://127.0.0.1:1", _TRADED)  # no budget outlives one input
    market._client._session = _Session(lines)  # type: ignore[assignment]
    return await _source(market, start)


class _StubExchange(dict[str, Any]):
    id = "stub"
    options = MappingProxyType({})


class _Library:
    """What `CcxtMarket` uses of ccxt, which takes seconds to import."""

    exchanges = ("stub",)
    stub = _StubExchange
    RateLimitExceeded = DDoSProtection = EOFError


class _UncheckedMarket(ccxt_market.CcxtMarket):
    def _refuse_unfit(self) -> None: ...


async def _ccxt_market(start: Callable[[Any, Any], Any], lines: list[bytes], _: bool) -> bool:
    try:
        result = json.loads(lines[0])
    except (ValueError, RecursionError):
        return False

    async def respond(*arguments: object) -> Any:
        return result

    exchange = SimpleNamespace(id="stub", has={"fetchTime": True}, rateLimit=1, markets={"BTC/USDT": result})
    exchange.load_markets = exchange.fetch_ohlcv = exchange.fetch_time = respond
    exchange.feature_value = lambda *arguments: 100
    with mock.patch.object(ccxt_market, "ccxt_library", _Library):
        market = _UncheckedMarket("stub", _TRADED)
    market._exchange, market.facts = exchange, {"markets": [_CCXT_MARKET]}
    return await _source(market, start)


async def _ccxt_result(read: Callable[[CcxtMessages, Any], Any], lines: list[bytes], replays: bool) -> bool:
    messages = CcxtMessages(SCALE, ["BTC/USDT"], () if replays else [SymbolRules.of(_SYMBOL)])
    try:
        result = read(messages, json.loads(lines[0]))
    except (ValueError, LookupError, TypeError, AttributeError, ArithmeticError, RecursionError):
        return False  # the connector turns any of them into NoAnswer or ConnectorError
    assert_storable(result)
    return True


def _stream(name: str, event: dict[str, Any]) -> dict[str, Any]:
    return {"stream": f"btcusdt@{name}", "data": event}


_PLACED = _STATUS | {"transactTime": _MS, "fills": [_FILL | {"tradeId": 9}]}
_LISTED = _STATUS | {"updateTime": _MS}
_CLOSED_BAR = dict(zip("tohlcv", _KLINE, strict=False)) | {"x": True}
# Inputs in `found/` select by position: append only.
_SCENARIOS: list[tuple[Any, Callable[..., Any] | None, list[Any]]] = [
    (_gateway, None, [_ok(_PLACED), {"event": _EVENT}]),
    (_gateway, None, [_error(400, -2010)]),
    (_gateway, None, [_error(429, -1015)]),
    (_gateway, lambda it: it.query(ORDER), [_ok(_LISTED), _ok([_TRADE], 2)]),
    (_gateway, lambda it: it.query(ORDER), [_error(400, -2013)]),
    (_gateway, lambda it: it.open_orders(), [_ok([_LISTED])]),
    (_gateway, lambda it: it.trades_after(0, 1), [_ok([_TRADE])]),
    (_gateway, lambda it: it.newest_trade_id(0), [_ok([_TRADE])]),
    (_gateway, lambda it: it.balances(), [_ok({"balances": [{"asset": "BTC", "free": "1.5", "locked": "0"}]})]),
    (_gateway, lambda it: it.depth(0, 5), [_ok(_BOOK)]),
    (_gateway, lambda it: it._check_market(), [_ok(_INFO)]),
    (_gateway, lambda it: it._average("BTCUSDT"), [_ok({"price": "100.00"})]),
    (_gateway, lambda it: it._client._read_clock(it._client.wire), [_ok({"serverTime": _MS})]),
    (_gateway, lambda it: it.cannot_arrive(0), [_ok({"serverTime": _MS})]),
    (_gateway, lambda it: it.advance(4), [_ok({"step": 4})]),
    (_binance_market, lambda it, _: it.listings(["BTCUSDT"]), [_INFO]),
    (_binance_market, lambda it, _: it.clock_ms(), [{"serverTime": _MS}]),
    (_binance_market, lambda it, _: it.bars(0, _MS, 2), [[_KLINE, _KLINE]]),
    (_binance_market, lambda it, teller: it.follow_bars(teller), [_stream("kline_1s", {"E": _MS, "k": _CLOSED_BAR})]),
    (_binance_market, lambda it, to: it.follow_books(5, to.closed, to.heard), [_stream("depth5@100ms", _BOOK)]),
    (_ccxt_market, lambda it, _: it.listings(["BTCUSDT"]), [_CCXT_MARKET]),
    (_ccxt_market, lambda it, _: it.clock_ms(), [_MS]),
    (_ccxt_market, lambda it, _: it.bars(0, _MS, 2), [[[_MS, 100.0, 101.0, 99.0, 100.5, 3.0]]]),
    (_ccxt_result, lambda it, row: it.update(row, "tt-a"), [_CCXT_ORDER | {"trades": [_CCXT_TRADE], "timestamp": _MS}]),
    (_ccxt_result, lambda it, row: it.account_trade(row), [_CCXT_TRADE]),
    (_ccxt_result, lambda it, row: it.balances(row), [{"BTC": "1.5", "USDT": "100.25"}]),
]
_OWN_VENUE = 0x80
"""Flag in the first byte: the connector talks to the embedded venue, whose numbers are read more strictly."""


def seeds() -> list[bytes]:
    return [
        bytes([at | flag]) + "\n".join(map(json.dumps, responses)).encode()
        for at, (_, _, responses) in enumerate(_SCENARIOS)
        for flag in (0, _OWN_VENUE)
    ]


def mutate(data: bytes, random: Random) -> bytes:
    lines = data[1:].split(b"\n")
    at = random.randrange(len(lines))
    lines[at] = mutate_json(lines[at], random)
    return data[:1] + b"\n".join(lines)


def check(data: bytes) -> bool:
    if not data or data[0] & ~_OWN_VENUE >= len(_SCENARIOS):
        return False
    drive, start, _ = _SCENARIOS[data[0] & ~_OWN_VENUE]
    return run(drive(start, data[1:].split(b"\n"), bool(data[0] & _OWN_VENUE)))
