"""Calls the exchange's WebSocket API without a socket."""

from __future__ import annotations

import json
from typing import Any

from core.exchanges.local.binance.api import ApiSession, SpotApi
from core.exchanges.local.exchange import Exchange
from core.exchanges.local.settings import ExchangeSettings
from core.model.scale import MarketScale
from core.session.credentials import (
    Credentials,
    signature,
)

NOW = 1_700_000_000_000
KEYS = Credentials("key", "secret")
SCALE = MarketScale.of(["AAA", "BBB"], "0.01", "0.001")


def api() -> SpotApi:
    exchange = Exchange(SCALE, ExchangeSettings())
    exchange.open_account(1, 10**12, NOW)
    exchange.advance(0, [10_000, 20_000], NOW)

    def advance_to(step: int) -> int:
        if step > 100:
            raise ValueError("the recording ends at step 100")
        exchange.advance(step, [10_000 + step, 20_000], NOW)
        return exchange.step

    return SpotApi(exchange, {"key": (KEYS, 1)}, ["modelled liquidity"], advance_to)


def signed(**params: Any) -> dict[str, Any]:
    full = {"apiKey": "key", "timestamp": NOW} | params
    return full | {"signature": signature("secret", full)}


def call(spot: SpotApi, method: str, params: Any = None, session: ApiSession | None = None) -> dict[str, Any]:
    request = {"id": 7, "method": method} | ({} if params is None else {"params": params})
    answer: dict[str, Any] = json.loads(spot.handle(json.dumps(request).encode(), session or ApiSession(), NOW))
    assert answer["id"] == 7
    return answer


def limit(name: str = "a", **changes: Any) -> dict[str, Any]:
    terms = {
        "symbol": "AAA",
        "side": "BUY",
        "type": "LIMIT",
        "timeInForce": "IOC",
        "price": "101.00",
        "quantity": "0.500",
        "newClientOrderId": name,
    }
    return signed(**{k: v for k, v in (terms | changes).items() if v is not None})
