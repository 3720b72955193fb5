"""Tracks an exchange's rate limits per address and per account, so that no request exceeds them.

Source: Binance Spot API documentation, "Rate limits". Each limit applies to an interval of the exchange's clock, such
as a minute, and resets with the next interval. Responses report the usage, including that of other clients on the same
address. A client that continues after a refusal is banned for 2 minutes to 3 days. All times are Unix milliseconds on
the exchange's clock.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final, NamedTuple

from core.market.live.responses import integer_of


class Counted(StrEnum):
    """The kinds of rate limit, with the exchange's names as values."""

    WEIGHT = "REQUEST_WEIGHT"
    ORDERS = "ORDERS"
    """Unfilled orders, counted across the whole account."""
    CONNECTIONS = "CONNECTIONS"


_INTERVAL_MS: Final = {"SECOND": 1_000, "MINUTE": 60_000, "HOUR": 3_600_000, "DAY": 86_400_000}
_USED_WEIGHT: Final = re.compile(r"X-MBX-USED-WEIGHT-(\d{1,9})([SMHD])", re.IGNORECASE)
_BY_LETTER: Final = {name[0]: length_ms for name, length_ms in _INTERVAL_MS.items()}

DOCUMENTED_LIMITS: Final = (
    {"rateLimitType": Counted.WEIGHT, "interval": "MINUTE", "intervalNum": 1, "limit": 6_000},
    {"rateLimitType": Counted.CONNECTIONS, "interval": "MINUTE", "intervalNum": 5, "limit": 300},
)
"""The limits assumed until the exchange has reported its own."""

WEIGHTS: Final = {
    "exchangeInfo": 20,
    "klines": 2,
    "ticker/bookTicker": 4,
    "userDataStream.subscribe.signature": 2,
    "order.amend.keepPriority": 4,
    "order.status": 4,
    "openOrders.status": 80,
    "allOrders": 20,
    "myTrades": 20,
    "account.status": 20,
    "account.commission": 20,
    "avgPrice": 2,
    "referencePrice": 2,
    "depth": 5,
}
"""Documented weight of each request that we send; requests not listed here weigh 1."""

LIMITS_MAX: Final = 64
"""Maximum number of distinct limits per exchange, because every order is checked against each of them."""
_INTERVAL_COUNT_BOUND: Final = 1_000_000

QUESTIONS_SHARE: Final = 0.8
"""Fraction of the weight limit for queries; the rest is kept for urgent requests and other clients on this address."""


class Limit(NamedTuple):
    """A rate limit: at most `most` units of `kind` in each interval of `length_ms`."""

    kind: Counted
    length_ms: int
    most: int


@dataclass(slots=True)
class _Interval:
    length_ms: int
    limit: int
    number: int = -1
    used: int = 0

    def used_at(self, now_ms: int) -> int:
        if now_ms // self.length_ms != self.number:
            self.number, self.used = now_ms // self.length_ms, 0
        return self.used

    def left_ms(self, now_ms: int) -> int:
        return self.length_ms - now_ms % self.length_ms


class RequestBudget:
    def __init__(self, limits: Iterable[Mapping[str, Any]] = ()) -> None:
        """`limits` has the format of exchangeInfo's `rateLimits`. More limits are learned from later responses."""
        self._intervals: dict[tuple[str, int], _Interval] = {}
        self._paused_until_ms: dict[Counted | None, int] = {}
        self.learn(limits, 0)

    def learn(self, rows: Iterable[Mapping[str, Any]], now_ms: int, orders_under_way: int = 0) -> None:
        """Update the limits, and any reported usage, from a response's `rateLimits`.

        `orders_under_way` is the number of orders in flight, which the reported count does not include. Raises
        KeyError, TypeError or ValueError if the rows are malformed.
        """
        for row in rows:
            length_ms = _INTERVAL_MS[row["interval"]] * integer_of(int(row["intervalNum"]), 1, _INTERVAL_COUNT_BOUND)
            place = (str(row["rateLimitType"]), length_ms)
            interval = self._intervals.get(place)
            if interval is None:
                if len(self._intervals) >= LIMITS_MAX:
                    raise ValueError(f"the exchange reported more than {LIMITS_MAX} different rate limits")
                # Requests sent before this limit was known count towards it too.
                spent = max(
                    (each.used_at(now_ms) for (kind, _), each in self._intervals.items() if kind == place[0]), default=0
                )
                interval = self._intervals[place] = _Interval(length_ms, 0, now_ms // length_ms, spent)
            interval.limit = integer_of(int(row["limit"]))
            if "count" not in row:
                continue
            used, told = interval.used_at(now_ms), integer_of(int(row["count"]))
            # Fills lower the order count. Weight never falls, and only our own count includes requests in flight.
            interval.used = told + orders_under_way if place[0] == Counted.ORDERS else max(used, told)

    def learn_from_headers(self, headers: Mapping[str, str], spent_ms: int) -> None:
        """Update the used weight from an HTTP response's headers, which count all clients at this address.

        `spent_ms` is the time passed to `spend` for the request. The headers do not apply to any later interval.
        """
        for name, value in headers.items():
            if (found := _USED_WEIGHT.fullmatch(name)) and value.isdecimal() and len(value) < 19:
                length_ms = int(found[1]) * _BY_LETTER[found[2].upper()]
                interval = self._intervals.get((Counted.WEIGHT, length_ms))
                if interval is not None and interval.number == spent_ms // length_ms:
                    interval.used = max(interval.used, int(value))

    @property
    def has_limits(self) -> bool:
        return bool(self._intervals or self._paused_until_ms)

    def limits(self, kind: Counted) -> list[Limit]:
        return [Limit(kind, each.length_ms, each.limit) for (of, _), each in self._intervals.items() if of == kind]

    def used(self, limit: Limit, now_ms: int) -> int:
        return self._intervals[limit.kind, limit.length_ms].used_at(now_ms)

    def raise_used(self, limit: Limit, used: int, now_ms: int) -> None:
        """Raise the recorded usage of `limit` to `used`, the count shared with other processes. It is never lowered."""
        self._intervals[limit.kind, limit.length_ms].used = max(used, self.used(limit, now_ms))

    def spend(self, kind: Counted, amount: int, now_ms: int) -> None:
        for (counted, _), interval in self._intervals.items():
            if counted == kind:
                interval.used = interval.used_at(now_ms) + amount

    def wait_ms(self, kind: Counted, amount: int, now_ms: int, share: float = 1.0) -> int:
        """Return how long to wait until `amount` fits within `share` of every limit and no pause applies; 0 if now."""
        wait_ms = self.paused_ms(now_ms, kind)
        for (counted, _), interval in self._intervals.items():
            used = interval.used_at(now_ms)
            # An amount larger than the share would wait forever, so allow it as the first in an interval.
            if counted == kind and used and used + amount > share * interval.limit:
                wait_ms = max(wait_ms, interval.left_ms(now_ms))
        return wait_ms

    def pause(self, until_ms: int, kind: Counted | None = None) -> None:
        """Record that the exchange refuses requests of `kind` until `until_ms`; None means all requests."""
        self._paused_until_ms[kind] = max(self._paused_until_ms.get(kind, 0), until_ms)

    def paused_ms(self, now_ms: int, kind: Counted | None = None) -> int:
        paused = self._paused_until_ms
        return max(0, paused.get(None, 0) - now_ms, paused.get(kind, 0) - now_ms) if paused else 0
