"""Requests and stream connections to Binance's public market, within the budget of this host's IP address.

Source: Binance Spot API documentation, "Limits", "HTTP Return Codes" and "WebSocket Streams".
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping
from math import ceil
from typing import Any, Final, NoReturn, TypeAlias

import aiohttp
import msgspec

from core.market.live.budget.address_budget import (
    BACKFILL,
    BACKFILL_SHARE,
    BACKFILL_WITHOUT_STREAM,
    FITS,
    LISTINGS,
    MARKET_SHARE,
    AddressBudget,
    Bucket,
)
from core.market.live.budget.counters import SharedCounters
from core.market.live.exchange_address import REGION_BLOCKED, REGION_BLOCKED_TEXT, ExchangeAddress, parse_address
from core.market.live.jitter import jitter
from core.market.live.pause import Pause
from core.market.live.quiet_period import QUIET
from core.market.live.renewal import StreamLink
from core.market.live.request_budget import DOCUMENTED_LIMITS, WEIGHTS, RequestBudget
from core.market.live.responses import MALFORMED, check_value_count, describe_web_page, read_body
from core.market.live.source import RegionError, SourceError
from net.bounded import parse_json, shorten, size_text
from net.tasks import cancel_all
from net.transport.proxy import proxy_failure
from net.transport.proxy_connector import ProxyConnector, check_forwarded
from net.transport.retry_after import retry_after_s

TIMEOUT_S: Final = 10.0
HEARTBEAT_S: Final = 20.0
MESSAGE_BYTES_MAX: Final = 4 << 20
PAUSE_S: Final = 60.0
"""Length of a pause if the refusal has no Retry-After header."""
PACE_WAIT_S_MAX: Final = 5.0
"""A request fails if the rate limit would make it wait longer than this."""
_FIREWALL: Final = 403
_REFUSALS: Final = (_FIREWALL, 418, 429)
_SHUTDOWN: Final = "!serverShutdown"
_INTERCEPTED: Final = "check the address, and whether the exchange is under maintenance or your network needs a login"


class StreamMessage(msgspec.Struct, gc=False):
    """A message of a combined stream. Its event is not decoded yet."""

    stream: Any = None
    data: msgspec.Raw = msgspec.Raw(b"null")


TakeBurst: TypeAlias = Callable[[list[StreamMessage]], None]
_decode_message: Final = msgspec.json.Decoder(StreamMessage).decode


class PublicClient:
    """One process's HTTP session with the exchange."""

    def __init__(self, address: str | Callable[[], str], pause: Pause, now_ms: Callable[[], int]) -> None:
        """`address` may be a function that returns the address of the session's own venue.

        That venue has no rate limits and is never reached through a proxy. `now_ms` reads the exchange's clock.
        """
        self._address = address
        self._is_own_venue = not isinstance(address, str)
        self._pause = pause
        self._now_ms = now_ms
        self.limits = RequestBudget(() if self._is_own_venue else DOCUMENTED_LIMITS)
        self._budget = (
            AddressBudget(SharedCounters(None)) if self._is_own_venue else AddressBudget.of(self._place().exchange)
        )
        self._session: aiohttp.ClientSession | None = None
        self.avoids_closes = False
        """Whether to leave streams unread during the quiet period, in a process that does not trade."""
        self._streams = 0
        self._stream_problem = ""
        """Why the latest connection of a stream ended or failed."""

    def _place(self) -> ExchangeAddress:
        try:
            return parse_address(self._address if isinstance(self._address, str) else self._address())
        except OSError as error:
            raise SourceError(f"the exchange is not available yet: {error}") from None
        except ValueError as error:
            raise SourceError(f"invalid address of the exchange: {error}") from None

    def _client(self) -> aiohttp.ClientSession:
        if self._session is None:
            connector = ProxyConnector(lambda host: self._is_own_venue)
            self._session = aiohttp.ClientSession(connector=connector, timeout=aiohttp.ClientTimeout(total=TIMEOUT_S))
        return self._session

    async def close(self) -> None:
        if self._session is not None:
            await self._session.close()
            self._session = None

    def _refuse_paused(self) -> None:
        if wait_s := max(self._pause.left_s(), self._budget.paused_s()):
            raise SourceError(f"the exchange asked for a pause in requests of {ceil(wait_s)} s", wait_s)

    def _check_status(self, status: int, headers: Mapping[str, str]) -> None:
        """Raise SourceError for a refusal. After a rate limit, also pause all requests to avoid a ban."""
        if status == REGION_BLOCKED:
            raise RegionError(REGION_BLOCKED_TEXT, PAUSE_S)
        if status not in _REFUSALS:
            return
        wait_s = retry_after_s(headers.get("Retry-After", ""), PAUSE_S)
        self._pause.begin(wait_s, status)
        # A firewall refusal applies to one host, and must not keep a gateway from reaching another.
        self._budget.pause(wait_s, spares_gateways=status == _FIREWALL)
        who = "the exchange's firewall" if status == _FIREWALL else "the exchange"
        raise SourceError(f"{who} refuses requests ({status}) for {wait_s:.0f} s", wait_s)

    # Requests

    def _bucket(self, path: str, is_repeated: bool) -> Bucket | None:
        if path == "klines":
            return BACKFILL_WITHOUT_STREAM if self._stream_problem and not self._streams else BACKFILL
        return LISTINGS if is_repeated and path == "exchangeInfo" else None

    async def wait_for_spare_budget(self) -> None:
        """Wait until the next request for klines fits into the share of fit windows."""
        while wait_s := self._budget.pace(FITS, self.limits, WEIGHTS["klines"]):
            await asyncio.sleep(wait_s + jitter(0, 0.1))

    async def _book(self, path: str, is_repeated: bool) -> int:
        """Count a request against the rate limits, and return the exchange's time. Raises SourceError."""
        weight, is_backfill = WEIGHTS.get(path, 1), path == "klines"
        while True:
            self._refuse_paused()
            bucket = self._bucket(path, is_repeated)
            wait_s = 0.0 if bucket is None else self._budget.pace(bucket, self.limits, weight)
            if not 0 < wait_s <= PACE_WAIT_S_MAX:
                break
            await asyncio.sleep(wait_s + jitter(0, 0.1))  # The jitter gives every process a chance.
        now_ms, share = self._now_ms(), BACKFILL_SHARE if is_backfill else MARKET_SHARE
        if wait_s := wait_s or self._budget.spend(self.limits, weight, now_ms, share):
            raise SourceError(f"the exchange's rate limit allows no request for {ceil(wait_s)} s", wait_s)
        return now_ms

    async def get(self, path: str, params: Mapping[str, Any], *, is_repeated: bool = False) -> Any:
        """Send a GET request, and return its parsed JSON response. Raises SourceError.

        Set `is_repeated` for requests that a running session makes repeatedly; it affects how they are rate-limited.
        """
        spent_ms = await self._book(path, is_repeated)
        address, session = f"{self._place().requests}/api/v3/{path}", self._client()
        try:
            async with session.get(address, params=params) as response:
                if response.status != 200:
                    check_forwarded(session.connector, response)
                self.limits.learn_from_headers(response.headers, spent_ms)
                self._check_status(response.status, response.headers)
                body = await read_body(response.content.iter_any())
                page = describe_web_page(body)
                if response.status != 200:
                    raise SourceError(
                        f"the request for {path} failed: the exchange responded with HTTP status {response.status} "
                        + (f"and {page}" if page else body[:200].decode(errors="replace"))
                    )
                if page:
                    raise SourceError(f"the request for {path} returned {page} instead of market data; {_INTERCEPTED}")
                return parse_json(body, "the response")
        except (aiohttp.ClientError, TimeoutError, ValueError, OSError) as error:
            raise SourceError(f"{path}: {_describe(error)}") from error

    # Streams

    async def read_stream(
        self, link: StreamLink, names: Collection[str], take: TakeBurst, silence_s: float
    ) -> NoReturn:
        """Open one connection, and call `take` once for all messages that arrived together.

        Raises SourceError when the connection ends, or has had no event for `silence_s`.
        """
        self._refuse_paused()
        address = f"{self._place().streams}/stream?streams={'/'.join(names)}"
        if wait_s := self._budget.connect(self.limits, is_retry=link.is_retry):
            # Report the original failure, if there is one: the wait is only its consequence.
            waiting = "waiting to connect: this host has used its share of the exchange's limit on connections"
            raise SourceError(self._stream_problem or waiting, wait_s)
        try:
            await self._connect_and_read(address, link, names, take, silence_s)
        except SourceError as error:
            self._stream_problem = str(error)
            if not link.ready.is_set():
                self._budget.note_failure()
            raise

    async def _connect_and_read(
        self, address: str, link: StreamLink, names: Collection[str], take: TakeBurst, silence_s: float
    ) -> NoReturn:
        try:
            async with self._client().ws_connect(
                address,
                heartbeat=HEARTBEAT_S,
                max_msg_size=MESSAGE_BYTES_MAX,
                timeout=aiohttp.ClientWSTimeout(ws_close=1),
            ) as socket:
                self._streams += 1
                try:
                    await self._read_events(socket, link, names, take, silence_s)
                finally:
                    self._streams -= 1
        except aiohttp.WSServerHandshakeError as error:
            self._check_status(error.status, error.headers or {})
            raise SourceError(f"the exchange refuses the stream of market data: HTTP status {error.status}") from None
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            raise SourceError(f"the exchange's stream ended: {_describe(error)}") from None
        except (*MALFORMED, msgspec.DecodeError) as error:
            raise SourceError(f"the exchange's stream sent an invalid event: {shorten(repr(error))}") from None

    async def _read_events(
        self,
        socket: aiohttp.ClientWebSocketResponse,
        link: StreamLink,
        names: Collection[str],
        take: TakeBurst,
        silence_s: float,
    ) -> NoReturn:
        loop = asyncio.get_running_loop()
        deadline_s = loop.time() + silence_s
        texts: list[str] = []
        arrived = asyncio.Event()
        receiving = asyncio.create_task(self._receive(socket, texts, arrived))
        try:
            while not receiving.done() or texts:
                try:
                    # The timeout of `receive` would start again at each ping.
                    async with asyncio.timeout_at(deadline_s):
                        await arrived.wait()
                except TimeoutError:
                    raise SourceError(f"the exchange's stream sent no market data for {silence_s:g} s") from None
                messages: list[StreamMessage] = []
                try:
                    messages.extend(map(_decode_message, texts))
                finally:  # The messages before a malformed one still count.
                    take(wanted := [each for each in messages if each.stream in names])
                texts.clear()
                arrived.clear()
                if wanted:
                    deadline_s = loop.time() + silence_s
                    if not link.ready.is_set():
                        link.ready.set()  # The URL subscribes to all streams at once.
                        self._budget.note_success()
                if len(wanted) < len(messages) and any(each.stream == _SHUTDOWN for each in messages):
                    link.expiring.set()
            await receiving
        finally:
            await cancel_all(receiving)

    async def _receive(
        self, socket: aiohttp.ClientWebSocketResponse, texts: list[str], arrived: asyncio.Event
    ) -> NoReturn:
        """Append each message to `texts`. Set `arrived` after each, and before raising SourceError.

        `receive` yields to the event loop only when its buffer is empty, so `texts` grows by one buffer at a time.
        """
        try:
            while (message := await socket.receive()).type is aiohttp.WSMsgType.TEXT:
                if self.avoids_closes and not texts:
                    await QUIET.sleep(0)
                check_value_count(message.data)
                texts.append(message.data)
                arrived.set()
        finally:
            arrived.set()
        if getattr(message.data, "code", None) == aiohttp.WSCloseCode.MESSAGE_TOO_BIG:
            raise SourceError(f"the exchange's stream sent a message larger than {size_text(MESSAGE_BYTES_MAX)}")
        raise SourceError(f"the exchange closed the stream ({socket.close_code})")


def _describe(error: Exception) -> str:
    if failure := proxy_failure(error):
        return str(failure)
    if isinstance(error, aiohttp.TooManyRedirects):
        return f"the request is redirected endlessly; {_INTERCEPTED}"
    return "no answer in time" if isinstance(error, TimeoutError) else str(error) or type(error).__name__
