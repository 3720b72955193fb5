"""Divides an exchange's limits for one IP address among the processes of this host.

Request weight is counted in the exchange's own intervals (`RequestBudget`). Everything else is paced by token buckets,
which need no clock of the exchange and never spend a whole interval's allowance at its start. A bucket is stored as one
number, the time at which it is full again (the generic cell rate algorithm). Nothing here waits: a method returns 0 and
books the request, or returns the seconds after which to try again.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from core.market.live.budget.counters import SharedCounters
from core.market.live.budget.names import budget_file
from core.market.live.request_budget import QUESTIONS_SHARE, Counted, Limit, RequestBudget


@dataclass(frozen=True, slots=True)
class Bucket:
    """A token bucket's parameters. `rate` and `burst` are fractions of one of the exchange's rate limits.

    In one interval of that limit, the bucket allows at most the fraction `rate + burst` of it.
    """

    name: str
    rate: float
    burst: float


STREAMS: Final = Bucket("streams", rate=0.25, burst=0.25)
STREAM_RETRIES: Final = Bucket("streams", rate=0.25, burst=0.1)
"""The `STREAMS` bucket with a smaller burst for retries. The rest lets all streams reconnect after an outage."""
ORDER_CONNECTIONS: Final = Bucket("order connections", rate=0.15, burst=0.15)
BACKFILL: Final = Bucket("backfill", rate=0.4, burst=0.2)
BACKFILL_WITHOUT_STREAM: Final = Bucket("backfill", rate=0.4, burst=0.05)
"""The `BACKFILL` bucket while the stream is down. Its smaller burst saves requests for when the stream is back."""
FITS: Final = Bucket("fits", rate=0.2, burst=0.1)
"""Limits the requests for fit windows to half of `BACKFILL`, so that a late bar never waits for them."""
LISTINGS: Final = Bucket("listings", rate=0.2, burst=0.15)
"""Keeps the sessions' repeated readings of the symbols' status from crowding out backfill requests."""

BACKFILL_SHARE: Final = 0.6
MARKET_SHARE: Final = 0.7
"""Fractions of the request weight limit at which backfill and other market data requests stop."""
CCXT_MARKET_RATE: Final = 0.6
"""Share of ccxt's request rate for market data."""
_GATEWAY_LEAD_S: Final = 1.0
_CONNECTED_LIFETIME_S: Final = 600.0


class AddressBudget:
    """One client's access to an exchange's rate limits, which all processes on this host share.

    A gateway has priority over clients that read market data.
    """

    def __init__(self, counters: SharedCounters, *, is_gateway: bool = False) -> None:
        self._counters = counters
        self._is_gateway = is_gateway
        self._failed_s = 0.0

    @classmethod
    def of(cls, exchange: str, *, is_gateway: bool = False) -> AddressBudget:
        return cls(SharedCounters(budget_file(exchange)), is_gateway=is_gateway)

    # Pauses

    def pause(self, wait_s: float, *, spares_gateways: bool = False) -> None:
        """Suspend new requests and connections in all of this host's processes for `wait_s`. Open streams continue."""
        with self._counters.synced():
            name = "market pause" if spares_gateways else "pause"
            self._counters.raise_to(name, self._counters.now_s + wait_s, wait_s)

    def paused_s(self) -> float:
        """Return the seconds until this client may send requests again after `pause`; 0 if it is not paused."""
        with self._counters.synced():
            until_s = max(self._counters.get("pause"), 0.0 if self._is_gateway else self._counters.get("market pause"))
            return max(0.0, until_s - self._counters.now_s)

    # Connections

    def connect(self, limits: RequestBudget, *, is_retry: bool = False) -> float:
        """Count a connection attempt against the rate limits and return 0, or return the seconds to wait before trying.

        Retries have their own allowance. After `note_failure`, every attempt is a retry until some stream has
        connected.
        """
        with self._counters.synced():
            is_retry = is_retry or self._failed_s > self._counters.get("connected")
            bucket = ORDER_CONNECTIONS if self._is_gateway else STREAM_RETRIES if is_retry else STREAMS
            return self._take(bucket, limits.limits(Counted.CONNECTIONS), 1)

    def note_failure(self) -> None:
        with self._counters.synced():
            self._failed_s = self._counters.now_s

    def note_success(self) -> None:
        """Record that a stream has connected, so that other processes' attempts are not rate-limited as retries."""
        self._failed_s = 0.0
        with self._counters.synced():
            self._counters.raise_to("connected", self._counters.now_s, _CONNECTED_LIFETIME_S)

    # Requests with a weight

    def pace(self, bucket: Bucket, limits: RequestBudget, weight: int) -> float:
        """Take a request's `weight` in tokens from `bucket` and return 0, or return the seconds until it has enough.

        This only spreads requests over time; the caller must also count the request with `spend`.
        """
        with self._counters.synced():
            return self._take(bucket, limits.limits(Counted.WEIGHT), weight)

    def spend(self, limits: RequestBudget, weight: int, now_ms: int, share: float = QUESTIONS_SHARE) -> float:
        """Count a request and return 0, or return the seconds to wait if it would exceed `share` of a limit.

        `now_ms` is on the exchange's clock.
        """
        counters = self._counters
        with counters.synced():
            for limit in limits.limits(Counted.WEIGHT):
                limits.raise_used(limit, int(counters.get(_weight_name(limit, now_ms))), now_ms)
            wait_ms = limits.wait_ms(Counted.WEIGHT, weight, now_ms, share)
            if not wait_ms:
                limits.spend(Counted.WEIGHT, weight, now_ms)
            for limit in limits.limits(Counted.WEIGHT):
                counters.raise_to(_weight_name(limit, now_ms), limits.used(limit, now_ms), limit.length_ms / 1e3)
        return wait_ms / 1e3

    # Requests through ccxt, which measures a request's cost in seconds of the rate limit

    def queue(self, cost_s: float, wait_s_max: float) -> float:
        """Return the seconds that a market data request must wait behind earlier ones.

        If that is at most `wait_s_max`, the request is added to the queue. After waiting, it must also call `occupy`.
        """
        with self._counters.synced():
            wait_s = self._backlog_s("market queue")
            if wait_s <= wait_s_max:
                self._extend("market queue", cost_s / CCXT_MARKET_RATE)
            return wait_s

    def queued_s(self) -> float:
        """Return the seconds that a new market data request would wait behind earlier ones."""
        with self._counters.synced():
            return self._backlog_s("market queue")

    def occupy(self, cost_s: float, unit_s: float) -> float:
        """Count a request that costs `cost_s` seconds of the rate limit and return 0, or return the seconds to wait.

        A market data request waits until the cost of all earlier requests has elapsed. A gateway may run ahead by two
        requests of `unit_s`, or by `_GATEWAY_LEAD_S` if that is longer.
        """
        with self._counters.synced():
            lead_s = max(_GATEWAY_LEAD_S, 2 * unit_s) if self._is_gateway else 0.0
            wait_s = max(0.0, self._backlog_s("requests") - lead_s)
            if not wait_s:
                self._extend("requests", cost_s)
            return wait_s

    def charge(self, cost_s: float) -> None:
        """Count a request that does not wait. Later requests wait longer instead."""
        with self._counters.synced():
            self._extend("requests", cost_s)

    def _take(self, bucket: Bucket, limits: list[Limit], amount: int) -> float:
        wait_s, costs_s = 0.0, {}
        for limit in limits:
            name, unit_s = f"{bucket.name}/{limit.length_ms}", limit.length_ms / 1e3 / bucket.rate / max(1, limit.most)
            costs_s[name] = amount * unit_s
            wait_s = max(wait_s, self._backlog_s(name) - max(0.0, bucket.burst * limit.most - amount) * unit_s)
        if not wait_s:
            for name, cost_s in costs_s.items():
                self._extend(name, cost_s)
        return wait_s

    def _backlog_s(self, name: str) -> float:
        return max(0.0, self._counters.get(name) - self._counters.now_s)

    def _extend(self, name: str, cost_s: float) -> None:
        backlog_s = self._backlog_s(name) + cost_s
        self._counters.raise_to(name, self._counters.now_s + backlog_s, backlog_s)


def _weight_name(limit: Limit, now_ms: int) -> str:
    return f"weight/{limit.length_ms}/{now_ms // limit.length_ms}"
