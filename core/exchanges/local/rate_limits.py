"""Enforces Binance Spot's documented rate limits on request weight, orders and connections, including bans.

Source: Binance Spot API documentation, "LIMITS", the weight of each request, and "Spot Unfilled Order Count Rules".
Every client is on this machine, so all of them share the limits of one address. The number of refused requests that
causes a ban is not documented, so it is a setting.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from core.exchanges.local import rejects
from core.exchanges.local.parameters import Params
from core.exchanges.local.rejects import VenueReject

_UNITS: Final = {"s": ("SECOND", 1_000), "m": ("MINUTE", 60_000), "h": ("HOUR", 3_600_000), "d": ("DAY", 86_400_000)}
BAN_MS_MAX: Final = 3 * 86_400_000


@dataclass(frozen=True, slots=True)
class RateLimit:
    """A limit per interval of `number` time units. Intervals begin at multiples of their length in Unix time."""

    limit: int
    number: int
    letter: str
    """The time unit: s, m, h or d."""

    @classmethod
    def parse(cls, text: str) -> RateLimit:
        """Parse a limit such as `6000/1m` or `6000/m`. Raises ValueError."""
        found = re.fullmatch(r"(\d{1,9})/(\d{0,5})([smhd])", text)
        if found is None or not int(found[1]) or not int(found[2] or 1):
            raise ValueError(f"invalid rate limit {text!r}: expected a value such as 6000/1m or 50/10s")
        return cls(int(found[1]), int(found[2] or 1), found[3])

    @property
    def length_ms(self) -> int:
        return self.number * _UNITS[self.letter][1]

    @property
    def suffix(self) -> str:
        """The interval as it appears in HTTP headers, such as `1M`."""
        return f"{self.number}{self.letter.upper()}"

    def row(self, kind: str) -> dict[str, Any]:
        interval = _UNITS[self.letter][0]
        return {"rateLimitType": kind, "interval": interval, "intervalNum": self.number, "limit": self.limit}


@dataclass(frozen=True, slots=True)
class LimitSettings:
    """The exchange's rate limits. The defaults are the figures in Binance's documentation."""

    weights: tuple[RateLimit, ...] = (RateLimit(6_000, 1, "m"),)
    orders: tuple[RateLimit, ...] = (RateLimit(50, 10, "s"), RateLimit(160_000, 1, "d"))
    """Limits on an account's unfilled orders."""
    requests: tuple[RateLimit, ...] = (RateLimit(300_000, 5, "m"),)
    connections: tuple[RateLimit, ...] = (RateLimit(300, 5, "m"),)
    refusals_max: int = 10
    """A client with more refused requests than this in one interval is banned."""
    ban_ms: int = 120_000
    """Length of the first ban; each further one is twice as long, up to three days."""


class _Count:
    def __init__(self, limit: RateLimit) -> None:
        self.limit = limit
        self._interval = -1
        self._used = 0
        self.peak = 0
        """The highest count of any interval."""

    def used(self, now_ms: int) -> int:
        return self._used if now_ms // self.limit.length_ms == self._interval else 0

    def add(self, amount: int, now_ms: int) -> int:
        self._used = max(0, self.used(now_ms) + amount)
        self._interval = now_ms // self.limit.length_ms
        self.peak = max(self.peak, self._used)
        return self._used

    def over_ms(self, now_ms: int) -> int:
        """Return the time at which the current interval ends."""
        return (now_ms // self.limit.length_ms + 1) * self.limit.length_ms


class RateLimits:
    """Counts requests, connections and orders, and refuses those over a limit. Callers pass the current time."""

    def __init__(self, settings: LimitSettings) -> None:
        self.settings = settings
        self._weights = [_Count(limit) for limit in settings.weights]
        self._requests = [_Count(limit) for limit in settings.requests]
        self._orders = [_Count(limit) for limit in settings.orders]
        self._connections = [_Count(limit) for limit in settings.connections]
        self._by_kind = {
            "REQUEST_WEIGHT": self._weights,
            "ORDERS": self._orders,
            "RAW_REQUESTS": self._requests,
            "CONNECTIONS": self._connections,
        }
        self._refused, self._forgiven_ms = 0, 0
        self._bans = 0
        self.banned_until_ms = 0
        self.throttled_until_ms = 0
        """An injected fault: until this time, every request is refused as if the weight limit were exhausted."""
        self._refusals = {"requests": 0, "connections": 0, "orders": 0}

    def counters(self, now_ms: int) -> dict[str, Any]:
        """Return each limit with its current and peak count, the refusals by kind, and the number of bans."""
        rows = [
            count.limit.row(kind) | {"count": count.used(now_ms), "peak": count.peak}
            for kind, counts in self._by_kind.items()
            for count in counts
        ]
        return {"rateLimits": rows, "refused": dict(self._refusals), "bans": self._bans}

    def rows(self) -> list[dict[str, Any]]:
        return [count.limit.row(kind) for kind, counts in self._by_kind.items() for count in counts]

    def request(self, weight: int, now_ms: int) -> None:
        """Count one request. Raises VenueReject with status 429 if it exceeds a limit, or 418 during a ban."""
        if now_ms < self.banned_until_ms:
            self._refusals["requests"] += 1
            raise self._banned()
        over = [count for count in self._requests if count.add(1, now_ms) > count.limit.limit]
        over += [count for count in self._weights if count.add(weight, now_ms) > count.limit.limit]
        if not over and now_ms >= self.throttled_until_ms:
            return
        self._refusals["requests"] += 1
        count = max(over or self._weights, key=lambda each: each.over_ms(now_ms))
        retry_at_ms = max(count.over_ms(now_ms) if over else 0, self.throttled_until_ms)
        if now_ms >= self._forgiven_ms:
            self._refused = 0
        self._refused, self._forgiven_ms = self._refused + 1, retry_at_ms
        if self._refused > self.settings.refusals_max:
            self.banned_until_ms = now_ms + min(BAN_MS_MAX, self.settings.ban_ms << min(self._bans, 30))
            self._bans, self._refused = self._bans + 1, 0
            raise self._banned()
        limit = count.limit
        per = f"{limit.number} {_UNITS[limit.letter][0]}"
        text = f"Too much request weight used; current limit is {limit.limit} request weight per {per}."
        live = "Please use WebSocket Streams for live updates to avoid polling the API."
        raise VenueReject(rejects.TOO_MANY_REQUESTS, f"{text} {live}", 429, retry_at_ms)

    def succeeded(self, method: str, now_ms: int) -> None:
        """Refund the weight of an order or cancel: Binance charges it only if the request fails."""
        if method in ("order.place", "order.cancel", "openOrders.cancelAll"):
            for count in self._weights:
                count.add(-weight_of(method, {}), now_ms)

    def _banned(self) -> VenueReject:
        until = self.banned_until_ms
        text = f"Way too much request weight used; IP banned until {until}."
        live = "Please use WebSocket Streams for live updates to avoid bans."
        return VenueReject(rejects.TOO_MANY_REQUESTS, f"{text} {live}", 418, until)

    def connection(self, now_ms: int) -> None:
        """Count a new WebSocket connection. Raises VenueReject 429 if it exceeds a limit, or 418 during a ban."""
        if now_ms < self.banned_until_ms:
            self._refusals["connections"] += 1
            raise self._banned()
        for count in self._connections:
            if count.add(1, now_ms) > count.limit.limit:
                self._refusals["connections"] += 1
                per = f"{count.limit.number} {_UNITS[count.limit.letter][0]}"
                text = f"Too many connection attempts from IP; current limit is {count.limit.limit} per '{per}'."
                raise VenueReject(rejects.TOO_MANY_CONNECTIONS, text, 429, count.over_ms(now_ms))

    def new_order(self, now_ms: int) -> None:
        """Raise VenueReject 429 if a limit on unfilled orders is reached. Call it before accepting an order."""
        for count in self._orders:
            limit = count.limit
            if count.used(now_ms) >= limit.limit:
                self._refusals["orders"] += 1
                per = f"{limit.number} {_UNITS[limit.letter][0]}"
                text = f"Too many new orders; current limit is {limit.limit} orders per {per}."
                raise VenueReject(rejects.TOO_MANY_ORDERS, text, 429, count.over_ms(now_ms))

    def count_orders(self, more: int, now_ms: int) -> None:
        """Adjust the unfilled order count: by 1 for an accepted order, or by -1 for an order's first fill."""
        for count in self._orders:
            count.add(more, now_ms)

    def order_rows(self, now_ms: int) -> list[dict[str, Any]]:
        return [count.limit.row("ORDERS") | {"count": count.used(now_ms)} for count in self._orders]

    def used(self, with_orders: bool, now_ms: int) -> list[dict[str, Any]]:
        """Return the `rateLimits` list for a WebSocket API response."""
        weights = [count.limit.row("REQUEST_WEIGHT") | {"count": count.used(now_ms)} for count in self._weights]
        return (self.order_rows(now_ms) if with_orders else []) + weights

    def headers(self, with_orders: bool, now_ms: int) -> dict[str, str]:
        found = {f"X-MBX-USED-WEIGHT-{count.limit.suffix}": str(count.used(now_ms)) for count in self._weights}
        if with_orders:
            found |= {f"X-MBX-ORDER-COUNT-{count.limit.suffix}": str(count.used(now_ms)) for count in self._orders}
        return found


def weight_of(method: str, params: Params) -> int:
    found = WEIGHTS.get(method, 1)
    return found if isinstance(found, int) else found(params)


def _symbols(params: Params) -> int | None:
    """Return the number of symbols requested, or None if the request is for all symbols."""
    if "symbol" in params:
        return 1
    several = params.get("symbols")
    if isinstance(several, str):
        return several.count(",") + 1
    return len(several) if isinstance(several, list) else None


def _depth(params: Params) -> int:
    limit = str(params.get("limit", 100))
    count = int(limit) if limit.isascii() and limit.isdecimal() and len(limit) < 9 else 100
    return 5 if count <= 100 else 25 if count <= 500 else 50 if count <= 1_000 else 250


def _day_ticker(params: Params) -> int:
    count = _symbols(params)
    return 80 if count is None or count > 100 else 2 if count <= 20 else 40


def _window_ticker(params: Params) -> int:
    return min(200, 4 * (_symbols(params) or 1))


def _test_order(params: Params) -> int:
    return 20 if str(params.get("computeCommissionRates", "")).lower() == "true" else 1


WEIGHTS: Final[Mapping[str, int | Callable[[Params], int]]] = {
    "connect": 2,
    "exchangeInfo": 20,
    "depth": _depth,
    "trades.recent": 25,
    "trades.historical": 25,
    "trades.aggregate": 4,
    "klines": 2,
    "uiKlines": 2,
    "avgPrice": 2,
    "ticker.24hr": _day_ticker,
    "ticker.tradingDay": _window_ticker,
    "ticker": _window_ticker,
    "ticker.price": lambda params: 2 if "symbol" in params else 4,
    "ticker.book": lambda params: 2 if "symbol" in params else 4,
    "order.test": _test_order,
    "order.amend.keepPriority": 4,
    "order.status": 4,
    "openOrders.status": lambda params: 6 if "symbol" in params else 80,
    "allOrders": 20,
    "myTrades": lambda params: 5 if "orderId" in params else 20,
    "account.status": 20,
    "account.rateLimits.orders": 40,
    "account.commission": 20,
    "session.logon": 2,
    "session.status": 2,
    "session.logout": 2,
    "session.subscriptions": 2,
    "userDataStream.subscribe": 2,
    "userDataStream.subscribe.signature": 2,
    "userDataStream.unsubscribe": 2,
}
"""Weights of the requests that cost more than 1."""
