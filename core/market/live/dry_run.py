"""Checks offline whether ccxt can stream a market.

An exchange's `has` and `timeframes` are not reliable: some streams need API keys, or lack spot markets or intervals
that requests support. ccxt refuses those before it sends anything, so the check subscribes with sending disabled.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Any, Final, NoReturn

from net.bounded import shorten

TIMEOUT_S: Final = 1.0


class _WouldSend(Exception):
    """Raised instead of sending, which shows that ccxt has accepted the subscription so far."""


def _refuse_to_send(*arguments: object, **named: object) -> NoReturn:
    raise _WouldSend


async def stream_obstacle(exchange: Any, symbol: str, step: str) -> str:
    """Return why ccxt refuses the streams of `symbol`; empty if it does not. `exchange` is unusable afterwards."""
    from ccxt import ArgumentsRequired, AuthenticationError, BadRequest, NotSupported

    exchange.enableRateLimit, exchange.timeout_on_exit = False, 0
    exchange.fetch = exchange.watch = exchange.watch_multiple = _refuse_to_send
    exchange.client = _without_connecting(exchange.client)
    try:
        for subscribe in (partial(exchange.watch_ohlcv, symbol, step), partial(exchange.watch_order_book, symbol)):
            try:
                async with asyncio.timeout(TIMEOUT_S):
                    await subscribe()
            except (ArgumentsRequired, AuthenticationError, BadRequest, NotSupported) as error:
                return shorten(error, 150)
            except Exception:
                continue  # inconclusive without a real connection
        return ""
    finally:
        await exchange.close()


def _without_connecting(client_for: Any) -> Any:
    def client(url: str) -> Any:
        found = client_for(url)
        found.connect = _refuse_to_send
        return found

    return client
