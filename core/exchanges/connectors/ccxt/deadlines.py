"""Enforces an order's deadline at the moment when ccxt signs the order, which ccxt's throttle can delay for long."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from core.exchanges.connectors.connector import window_until_ms


class DeadlinePassed(Exception):
    """The deadline passed before ccxt signed its first request for the order, so nothing was sent."""


@dataclass(slots=True)
class _Placing:
    deadline_ms: int
    has_signed: bool = False


_PLACING: ContextVar[_Placing | None] = ContextVar("ccxt_placing", default=None)


@contextmanager
def expiring_at(deadline_ms: int) -> Iterator[None]:
    """Apply a deadline to the requests that are signed within the block; 0 applies none."""
    before = _PLACING.set(_Placing(deadline_ms) if deadline_ms else None)
    try:
        yield
    finally:
        _PLACING.reset(before)


def sign_within_deadlines(exchange: Any, window_ms: int | None) -> None:
    """Patch `exchange` so that it refuses to sign a request after the deadline that `expiring_at` has set.

    With `window_ms`, requests also carry Binance's `timestamp` and `recvWindow`, so that they expire by the deadline.
    """
    sign = exchange.sign

    def bounded(path: str, api: Any = "public", method: str = "GET", params: Any = None, *rest: Any) -> Any:
        placing, params = _PLACING.get(), {} if params is None else params
        if placing is not None:
            now_ms = exchange.milliseconds()
            left_ms = window_until_ms(placing.deadline_ms, now_ms, window_ms or 1)
            if not left_ms:
                raise TimeoutError if placing.has_signed else DeadlinePassed
            placing.has_signed = True
            if window_ms is not None and method == "POST":
                params = {**params, "timestamp": now_ms, "recvWindow": left_ms}
        return sign(path, api, method, params, *rest)

    exchange.sign = bounded
