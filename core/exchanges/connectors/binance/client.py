"""Client for Binance Spot's WebSocket API: signs requests, respects rate limits, and replaces connections before the
exchange closes them.

Source: Binance Spot API documentation, "WebSocket API", changelog up to 2026-07-17.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Mapping
from typing import Any, Final, Protocol

import msgspec

from core.exchanges.connectors.binance.connection import BANNED, TOO_MANY, BinanceWire, Reply
from core.exchanges.connectors.clock_skew import ClockSkew
from core.exchanges.connectors.connector import ConnectorError, NoAnswer, open_socket, reading
from core.exchanges.connectors.settings import GatewaySettings
from core.exchanges.protocols.api_path import PATH
from core.market.live.budget.address_budget import AddressBudget
from core.market.live.budget.counters import SharedCounters
from core.market.live.budget.names import exchange_at
from core.market.live.request_budget import DOCUMENTED_LIMITS, QUESTIONS_SHARE, WEIGHTS, Counted, RequestBudget
from core.market.live.responses import time_ms_of
from core.session.credentials import Credentials, signature
from net.bounded import shorten
from net.transport.loopback import host_port

BEFORE_SALES: Final = frozenset({"account.status", "order.test", "order.amend.keepPriority"})
BEFORE_SALES_SHARE: Final = 0.95
"""A sale may wait for these requests, so they get more of the weight limit than other queries."""
RENEW_AGAIN_S: Final = 2.0

_CONNECT_WEIGHT: Final = 2
_GREETING_WEIGHT: Final = _CONNECT_WEIGHT + 1 + 20 + 2


class ClientOwner(Protocol):
    """The callbacks through which a `BinanceClient` reports to its owner."""

    async def greet(self, wire: BinanceWire) -> None:
        """Make the first requests on a new connection, before it is used. Raises ConnectorError to reject it."""

    def told(self, event: Mapping[str, Any]) -> None:
        """Handle an event of the user stream. Raises one of `UNREADABLE` if it is malformed."""

    def drained(self) -> None:
        """Called after all messages of one socket read have been delivered."""

    def lost(self, reason: str) -> None:
        """Handle the loss of the connection. Every pending request has already failed with `NoAnswer`."""


class BinanceClient:
    """Sends signed, rate-limited requests over one current `BinanceWire`. Implements `WireOwner`."""

    def __init__(
        self,
        endpoint: Callable[[], tuple[str, int]],
        credentials: Callable[[], Credentials],
        settings: GatewaySettings,
        owner: ClientOwner,
        *,
        path: str = PATH,
        tls: bool = False,
        has_limits: bool = True,
    ) -> None:
        """`endpoint` (host, port) and `credentials` are called at each connect, because a venue may restart elsewhere.

        An OSError or RuntimeError from them means that the venue is not available yet. `has_limits` is True for an
        outside venue, which has rate limits.
        """
        self._tls = tls
        self._endpoint = endpoint
        self._path = path
        self._read_credentials = credentials
        self._settings = settings
        self._owner = owner
        self._credentials: Credentials | None = None
        self._has_limits = has_limits
        self.budget = RequestBudget(DOCUMENTED_LIMITS if has_limits else ())
        self._shared = AddressBudget(SharedCounters(None), is_gateway=True)
        """The rate-limit usage of all processes on this host, attached to the venue's counters at the first connect.
        Orders and cancels are never delayed by this budget."""
        self._is_shared = False
        self.wire: BinanceWire | None = None
        self._is_connected = False
        self._renewal: asyncio.TimerHandle | None = None
        self._renewing: asyncio.Task[None] | None = None
        self.clock_skew = ClockSkew()
        """Measured at the last connect."""

    def clock_ms(self) -> int:
        """Return the estimated Unix time on the exchange's clock."""
        return self._settings.now_ms() + round(self.clock_skew.ms)

    def _timestamp_ms(self) -> int:
        # Preflight checks run before our clock follows the exchange's, so they must correct for the skew.
        return self.clock_ms() if self.clock_skew.is_excessive else self._settings.now_ms()

    # Connections

    async def connect(self) -> None:
        """Open a connection. Raises ConnectorError or OSError, and then leaves nothing open."""
        try:
            self._credentials = self._read_credentials()
            signature(self._credentials.secret, {})
        except RuntimeError as error:
            raise ConnectorError(str(error)) from error
        self._is_connected = False
        wire = await self._open()
        if not wire.is_open:
            raise ConnectorError("venue closed the link during the handshake")
        self.wire = wire
        self._is_connected = True
        self._renew_in(self._settings.connection_lifetime_s)

    async def _open(self) -> BinanceWire:
        """Open a new connection and make its first requests. The current connection, if any, stays in use."""
        if self._has_limits and not self._is_shared:
            try:
                self._shared = AddressBudget.of(exchange_at(*self._endpoint()), is_gateway=True)
            except RuntimeError as error:
                raise ConnectorError(str(error)) from error
            self._is_shared = True
        clock_ms = self.clock_ms()
        wait_ms = max(
            # This count includes the connection on which the exchange reported the limit.
            self.budget.wait_ms(Counted.CONNECTIONS, 1, clock_ms, QUESTIONS_SHARE),
            self.budget.wait_ms(Counted.WEIGHT, _GREETING_WEIGHT, clock_ms),
        )
        wait_s = self._paused_s() or wait_ms / 1e3
        if wait_s := wait_s or self._shared.connect(self.budget) or self._spend(_CONNECT_WEIGHT, 1.0):
            raise ConnectorError(f"the venue's rate limit allows no connection for the next {wait_s:.0f} s", wait_s)
        self.budget.spend(Counted.CONNECTIONS, 1, clock_ms)
        try:
            host, port = self._endpoint()
        except RuntimeError as error:
            raise ConnectorError(str(error)) from error
        wire = BinanceWire(self._settings, self.budget, self.clock_ms, self, self._shared.pause)
        protocol = wire.dial(f"{'wss' if self._tls else 'ws'}://{host_port(host, port)}{self._path}", self._path)
        try:
            async with asyncio.timeout(self._settings.connect_timeout_ms / 1e3):
                await open_socket(protocol, host, port, tls=self._tls)
                await wire.ready()
                await self._read_clock(wire)
                await self._owner.greet(wire)
        except (ConnectorError, OSError, asyncio.CancelledError) as error:
            wire.close("the venue failed the connection checks")
            if isinstance(error, TimeoutError):
                raise ConnectorError(
                    f"venue at {host}:{port} does not answer; check that it is running and that the address is right"
                ) from None
            raise
        wire.keep_alive()
        return wire

    def _paused_s(self) -> float:
        return max(self._shared.paused_s(), self.budget.paused_ms(self.clock_ms()) / 1e3)

    def _spend(self, weight: int, share: float) -> float:
        """Charge a request to the rate limit and return 0, or return how many seconds it must wait."""
        return self._shared.spend(self.budget, weight, self.clock_ms(), share)

    async def _read_clock(self, wire: BinanceWire) -> None:
        before = self._settings.now_ms()
        result = await self.ask("time", None, wire)
        after = self._settings.now_ms()
        with reading("time"):
            self.clock_skew = ClockSkew.measured(time_ms_of(result["serverTime"]), sent_ms=before, received_ms=after)

    async def close(self) -> None:
        """Close the connection without calling the owner's `lost`."""
        self._is_connected = False
        if self._renewal is not None:
            self._renewal.cancel()
        if self._renewing is not None:
            self._renewing.cancel()
        if self.wire is not None:
            self.wire.close("the gateway closed the link")

    # Renewal: a connection is replaced before the exchange closes it, so that no order's response is lost.

    def _renew_in(self, delay_s: float) -> None:
        if self._renewal is not None:
            self._renewal.cancel()
        self._renewal = asyncio.get_running_loop().call_later(delay_s, self._renew)

    def _renew(self) -> None:
        if self._renewing is None or self._renewing.done():
            self._renewing = asyncio.create_task(self._replace_wire())

    async def _replace_wire(self) -> None:
        old = self.wire
        try:
            wire = await self._open()
        except (ConnectorError, OSError) as error:
            # Keep the current connection for as long as the exchange allows.
            self._renew_in(max(RENEW_AGAIN_S, error.wait_s if isinstance(error, ConnectorError) else 0.0))
            return
        if not self._is_connected or old is None or self.wire is not old:
            wire.close("the connection is no longer needed")
            return
        self.wire = wire
        old.retire()
        self._renew_in(self._settings.connection_lifetime_s)

    # Requests

    def body(
        self,
        method: str,
        params: Mapping[str, Any] | None,
        *,
        is_signed: bool = True,
        timestamp_ms: int | None = None,
    ) -> bytes:
        """Encode a request as JSON without the opening brace and id, which are added when it is sent.

        The signature uses `timestamp_ms`, by default the current time. `params` is None for a request without
        parameters. Raises ConnectorError if signing is needed and there are no credentials.
        """
        if params is None:
            return msgspec.json.encode({"method": method})[1:]
        if is_signed:
            keys = self._credentials
            if keys is None:
                raise ConnectorError("cannot sign the request: no credentials yet, because the venue was never reached")
            params = {**params, "apiKey": keys.api_key, "timestamp": timestamp_ms or self._timestamp_ms()}
            params.setdefault("recvWindow", self._settings.recv_window_ms)
            params["signature"] = signature(keys.secret, params)
        return msgspec.json.encode({"method": method, "params": params})[1:]

    def send(self, body: bytes, answered: Callable[[Reply], None], *, is_order: bool = False) -> None:
        if self.wire is None:
            answered(NoAnswer("no link to the venue", link_lost=True))
        else:
            self.wire.send(body, answered, is_order=is_order)

    async def reply(
        self,
        method: str,
        params: Mapping[str, Any] | None,
        wire: BinanceWire | None = None,
        *,
        is_signed: bool = True,
    ) -> dict[str, Any]:
        """Send a request once the rate limits allow it, and return the response, even if it is an error.

        `wire` is a new connection that is still being set up; its requests do not wait for the rate limits. Raises
        ConnectorError if there is no response, or if the exchange has banned us.
        """
        # Queries are safe to repeat, and one lost request to an exchange does not show that the connection is dead.
        weight, tries = WEIGHTS.get(method, 1), 2 if self._has_limits and wire is None else 1
        share = BEFORE_SALES_SHARE if method in BEFORE_SALES else QUESTIONS_SHARE
        while True:
            if wire is not None:
                self._spend(weight, math.inf)
            elif wait_s := self._paused_s() or self._spend(weight, share):
                await asyncio.sleep(wait_s)
                continue
            chosen = wire or self.wire
            if chosen is None:
                raise ConnectorError(f"{method}: no link to the venue")
            reply = await chosen.reply(self.body(method, params, is_signed=is_signed))
            tries -= 1
            if isinstance(reply, NoAnswer) and tries and not reply.link_lost:
                continue
            if isinstance(reply, NoAnswer):
                raise ConnectorError(f"{method}: {reply.reason}")
            status = reply.get("status")
            if status == BANNED or (status == TOO_MANY and wire is not None):
                raise ConnectorError(f"{method}: {error_text(reply)}", self.budget.paused_ms(self.clock_ms()) / 1e3)
            if status != TOO_MANY:
                return reply

    async def ask(
        self,
        method: str,
        params: Mapping[str, Any] | None,
        wire: BinanceWire | None = None,
        *,
        is_signed: bool = True,
    ) -> Any:
        """Send a request and return its result. Raises ConnectorError if there is no response, or an error response."""
        return result_of(method, await self.reply(method, params, wire, is_signed=is_signed))

    # WireOwner

    def told(self, event: Mapping[str, Any]) -> None:
        """Replace the connection if the exchange announces that it will close; pass any other event to the owner."""
        if event.get("e") in ("serverShutdown", "eventStreamTerminated"):
            self._renew()
        else:
            self._owner.told(event)

    def drained(self) -> None:
        if self._is_connected:
            self._owner.drained()

    def lost(self, wire: BinanceWire, reason: str) -> None:
        """Report the loss of the current connection to the owner. The loss of a replaced connection is ignored."""
        if wire is not self.wire:
            return
        self.wire = None
        if self._is_connected:
            self._is_connected = False
            self._owner.lost(reason)


def result_of(method: str, reply: Mapping[str, Any]) -> Any:
    """Return a response's result. Raises ConnectorError for an error response."""
    if reply.get("status") != 200:
        raise ConnectorError(f"{method}: {error_text(reply)}")
    return reply["result"]


def error_code(reply: Mapping[str, Any]) -> int:
    """Return the exchange's error code in a response; 0 if there is none."""
    return 0 if reply.get("status") == 200 else int((reply.get("error") or {}).get("code", 0))


def error_text(reply: Mapping[str, Any] | NoAnswer) -> str:
    """Describe why a request failed: the exchange's code and message, or the reason for a NoAnswer."""
    if isinstance(reply, NoAnswer):
        return reply.reason
    error = reply.get("error") or {}
    return f"{error.get('code')} {shorten(error.get('msg'), 300)}"
