"""Prepares ccxt exchange objects, tracks their order requests, and keeps signatures out of their error messages."""

from __future__ import annotations

import asyncio
import contextlib
import re
import types
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, Final

import aiohttp

from core.exchanges.connectors.ccxt.deadlines import DeadlinePassed
from core.exchanges.connectors.ccxt.dialects import dialect_of
from core.exchanges.connectors.ccxt.order_ids import ways_of
from core.exchanges.connectors.ccxt.pace import PURPOSE, GatewayBudget, Purpose, note_costs
from core.exchanges.connectors.ccxt.refusals import code_of, is_definite
from core.exchanges.connectors.connector import TOO_LATE, Answer, ConnectorError, NoAnswer, Refusal
from core.exchanges.connectors.settings import GatewaySettings
from core.market.live.ccxt_limits import bounded_exchange
from core.market.live.ccxt_local import LocalExchange
from core.market.live.ccxt_market import MARKETS_TIMEOUT_S, ccxt_library, spot_market
from core.market.live.exchange_address import ExchangeAddress
from core.market.live.source import SourceError
from core.model.scale import MarketScale
from core.session.credentials import Credentials
from net.transport.loopback import is_loopback
from net.transport.proxy import proxy_failure

_USUAL_WINDOW_MS: Final = 5_000
"""The default receive window of bybit and mexc. A shorter one only causes rejections: it ends no order's doubt."""


@dataclass(frozen=True, slots=True)
class CcxtVenue:
    exchange: str = "binance"
    """The exchange's id in ccxt."""
    sandbox: bool = True
    """Whether to use the exchange's test network."""
    local: Callable[[], tuple[str, str]] | None = None
    """If set, returns the REST and WebSocket URLs of the session's own venue, which then stands in for Binance."""
    address: ExchangeAddress | None = None
    """If set, `tradetui exchange` at this loopback address stands in for Binance, and counts as an outside venue."""


def ccxt_pro() -> Any:
    """Import and return the optional ccxt library, which takes a second. Raises ConnectorError if it is missing."""
    try:
        return ccxt_library()
    except SourceError as error:
        raise ConnectorError(str(error)) from None


def new_exchange(venue: CcxtVenue, credentials: Callable[[], Credentials], settings: GatewaySettings) -> Any:
    """Create an unconnected ccxt exchange object with keys and URLs. Raises ConnectorError."""
    library = ccxt_pro()
    kind = getattr(library, venue.exchange, None)
    if kind is None:
        raise ConnectorError(f"ccxt has no exchange named {venue.exchange!r}; check venue_address")
    try:
        ways = ways_of(venue.exchange, sandbox=venue.sandbox and venue.local is None)
        keys = credentials()
        local = _local_exchange(venue)
    except (RuntimeError, OSError, ValueError) as error:
        raise ConnectorError(str(error)) from error
    options = {
        "defaultType": "spot",
        "recvWindow": max(settings.recv_window_ms, 0 if ways.enforces_deadlines else _USUAL_WINDOW_MS),
        "warnOnFetchOpenOrdersWithoutSymbol": False,
        **ways.options,
    }
    config: dict[str, Any] = {"apiKey": keys.api_key, "secret": keys.secret, "options": options}
    config["password"] = keys.passphrase or None
    config["timeout"] = round(settings.answer_timeout_ms)
    is_own_venue = venue.local is not None
    if is_own_venue:
        config["enableRateLimit"] = False
    budget = None if is_own_venue else _budget(venue, keys.api_key)
    # A loopback venue needs no --live, so bypass any proxy: the proxy's loopback may be on another machine.
    exchange = bounded_exchange(kind, config, budget, is_loopback, local=local)
    exchange.number = str
    dialect_of(venue.exchange).prepare(exchange)
    note_costs(exchange)
    if settings.clock is not None:
        use_clock(exchange, settings.now_ms)
    if not exchange.has.get("watchOrders"):
        raise ConnectorError(
            f"ccxt cannot stream order updates from {venue.exchange}, and the gateway needs an order stream; choose "
            "another exchange"
        )
    if venue.sandbox and local is None:
        exchange.set_sandbox_mode(True)
    return exchange


def _local_exchange(venue: CcxtVenue) -> LocalExchange | None:
    address = venue.address if venue.local is None else ExchangeAddress(*venue.local())
    return None if address is None else LocalExchange(address)


def _budget(venue: CcxtVenue, api_key: str) -> GatewayBudget:
    name = f"{venue.exchange}-sandbox" if venue.sandbox else venue.exchange
    if venue.address is not None:  # A rehearsal must not use up the real exchange's limits, or pause its clients.
        name = venue.address.exchange
    return GatewayBudget(name, ways_of(venue.exchange), api_key)


def use_clock(exchange: Any, now_ms: Callable[[], int]) -> None:
    """Make ccxt take the timestamps and nonces of its requests from `now_ms`."""
    exchange.milliseconds = now_ms
    exchange.seconds = lambda: now_ms() // 1_000
    exchange.microseconds = lambda: now_ms() * 1_000


def read_markets(
    venue: CcxtVenue, credentials: Callable[[], Credentials], settings: GatewaySettings, scale: MarketScale
) -> tuple[list[dict[str, Any]], dict[str, Any]]:
    """Return ccxt's market description for each instrument (empty if unlisted), and the exchange's `options`.

    The list ends with the market of the exchange's fee asset in the same quote currency, if there is one.

    Call this in a separate thread: an exchange lists thousands of markets, and ccxt takes seconds to parse them. Raises
    ConnectorError.
    """
    return asyncio.run(_read_markets(venue, credentials, settings, scale))


async def _read_markets(
    venue: CcxtVenue, credentials: Callable[[], Credentials], settings: GatewaySettings, scale: MarketScale
) -> tuple[list[dict[str, Any]], dict[str, Any]]:
    exchange = new_exchange(venue, credentials, settings)
    try:
        async with asyncio.timeout(MARKETS_TIMEOUT_S):
            await exchange.load_markets()
        markets = [_market_if_listed(exchange, name, scale.quote_asset) for name in scale.instruments]
        quote = next((market["quote"] for market in markets if market), "")
        if venue.local is None and (fees := exchange.markets.get(f"{ways_of(venue.exchange).fee_asset}/{quote}")):
            markets.append(fees)
        return markets, exchange.options
    except TimeoutError:
        raise ConnectorError(f"{venue.exchange} does not list its markets within {MARKETS_TIMEOUT_S:g} s") from None
    finally:
        await exchange.close()


def _market_if_listed(exchange: Any, name: str, quote: str) -> dict[str, Any]:
    try:
        return spot_market(exchange, name, quote)
    except SourceError:
        return {}


def said(error: BaseException | str) -> str:
    """Return an error's message, shortened and without URL query strings, which contain the request's signature."""
    if isinstance(error, BaseException) and (failure := proxy_failure(error)):
        return str(failure)
    return re.sub(r"\?\S*", "", str(error))[:200] or type(error).__name__


PENDING_MAX: Final = 4_096


@dataclass(slots=True, eq=False)
class _Request:
    """An order or cancel request that awaits its response."""

    answered: Callable[[Answer], None]
    is_order: bool
    is_stop: bool = False
    is_on_wire: bool = False
    is_recalled: bool = False
    """True once the kill switch has withdrawn the order: no further HTTP request for it may be sent."""
    status: int = 0
    """HTTP status of the latest response."""


_CURRENT: ContextVar[_Request | None] = ContextVar("ccxt_request", default=None)


class _Recalled(Exception):
    """An order was withdrawn before its HTTP request was sent."""


class CcxtRequests:
    """Runs order and cancel requests as tasks. Each request gets exactly one `Answer`, even if its task raises.

    ccxt holds a request back while it throttles or connects, and the kill switch must be able to withdraw the request
    during that time. aiohttp's trace hooks signal when its first byte is about to be written.
    """

    def __init__(self, timeout_ms: float, drained: Callable[[], None], exchange: str = "") -> None:
        """`drained` is called after each response. `exchange` is the exchange's id in ccxt."""
        self._exchange = exchange
        self._timeout_ms = timeout_ms
        self._drained = drained
        self._pending: dict[asyncio.Task[None], _Request] = {}

    def start(
        self,
        work: Callable[[], Coroutine[Any, Any, Answer]],
        answered: Callable[[Answer], None],
        is_order: bool,
        *,
        is_stop: bool = False,
    ) -> None:
        """Run `work` in a task, and pass its result to `answered`. Raises ConnectorError if too many are pending."""
        if len(self._pending) >= PENDING_MAX:
            raise ConnectorError(
                f"the request was not sent: the venue has yet to respond to {PENDING_MAX} earlier requests"
            )
        request = _Request(answered, is_order, is_stop)
        self._pending[asyncio.create_task(self._run(request, work))] = request

    def orders(self) -> list[asyncio.Task[None]]:
        """Return the tasks of the order requests that await a response."""
        return [task for task, request in self._pending.items() if request.is_order]

    def recall(self, reason: str) -> None:
        """Withdraw the pending orders: they make no further HTTP request, and unsent orders fail with `NoAnswer`."""
        for task, request in list(self._pending.items()):
            if not request.is_order or request.is_stop:  # The stop before it may already be cancelled.
                continue
            request.is_recalled = True
            if not request.is_on_wire:
                del self._pending[task]
                task.cancel()
                request.answered(NoAnswer(reason, unsent=True))

    def fail(self, reason: str) -> None:
        """Cancel all pending requests after a lost connection; each receives NoAnswer."""
        pending, self._pending = self._pending, {}
        for task, request in pending.items():
            task.cancel()
            request.answered(NoAnswer(reason, link_lost=True))

    async def _run(self, request: _Request, work: Callable[[], Coroutine[Any, Any, Answer]]) -> None:
        _CURRENT.set(request)
        PURPOSE.set(Purpose.ORDER)
        answer = await self._answer_of(request, work)
        current = asyncio.current_task()
        if current is not None and self._pending.pop(current, None) is not None:
            _CURRENT.set(None)  # A query that the callbacks start inherits this context, but is no part of the order.
            PURPOSE.set(Purpose.QUERY)
            request.answered(answer)
            self._drained()

    async def _answer_of(self, request: _Request, work: Callable[[], Coroutine[Any, Any, Answer]]) -> Answer:
        errors = ccxt_pro()
        try:
            async with answered_within(self._timeout_ms):
                return await work()
        except TimeoutError:
            return NoAnswer(f"no answer within {self._timeout_ms:g} ms")
        except DeadlinePassed:
            return TOO_LATE
        except errors.BaseError as error:
            if is_definite(self._exchange, error, request.status):
                return Refusal(code_of(error), said(error).removeprefix(f"{self._exchange} "))
            return NoAnswer(said(error))
        except Exception as error:
            # ccxt can raise any exception for an unexpected response. The order may exist, so it must be looked up.
            return NoAnswer(f"the response is invalid: {said(repr(error))}")


_ANSWERED_WITHIN: ContextVar[tuple[asyncio.Timeout | None, float]] = ContextVar("answered_within", default=(None, 0.0))


@asynccontextmanager
async def answered_within(timeout_ms: float) -> AsyncIterator[None]:
    """Raise TimeoutError if a request within the block gets no response within `timeout_ms` of being sent.

    Time in ccxt's throttle does not count, because an exchange may allow only one request per second or fewer.
    """
    async with asyncio.timeout(None) as limit:
        before = _ANSWERED_WITHIN.set((limit, timeout_ms / 1e3))
        try:
            yield
        finally:
            _ANSWERED_WITHIN.reset(before)


def _limit_to(when: float | None) -> None:
    limit, _ = _ANSWERED_WITHIN.get()
    if limit is not None:
        with contextlib.suppress(RuntimeError):  # the timeout has just expired
            limit.reschedule(when)


async def _is_over(session: Any, context: types.SimpleNamespace, params: Any) -> None:
    """Stop the timeout when aiohttp has a response or has failed, and record the HTTP status."""
    _limit_to(None)
    if (request := _CURRENT.get()) is not None and hasattr(params, "response"):
        request.status = params.response.status


def watch_wire(exchange: Any) -> None:
    """Install aiohttp trace hooks that observe when the exchange's requests are sent and end. Needs a running loop."""
    trace = aiohttp.TraceConfig()
    trace.on_request_headers_sent.append(_leaves)
    trace.on_request_end.append(_is_over)
    trace.on_request_exception.append(_is_over)
    trace.freeze()
    exchange.open()
    exchange.session.trace_configs.append(trace)


async def _leaves(session: Any, context: types.SimpleNamespace, params: Any) -> None:
    """Start the timeout just before aiohttp writes a request. Raise to stop the request if it was recalled."""
    _limit_to(asyncio.get_running_loop().time() + _ANSWERED_WITHIN.get()[1])
    request = _CURRENT.get()
    if request is None:
        return
    if request.is_recalled:
        raise _Recalled("the gateway withdrew the request before it was sent to the venue")
    request.is_on_wire = True
