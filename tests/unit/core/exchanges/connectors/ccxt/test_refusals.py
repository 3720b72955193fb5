"""Error responses pass through ccxt's own error tables; only a definite refusal ends an order. Nothing is dialled."""

from __future__ import annotations

import asyncio
import json
from typing import Any

import pytest

pytest.importorskip("ccxt.pro", reason="ccxt is not installed here")

from core.exchanges.connectors.connector import Answer, NoAnswer, Refusal
from tests.support.gateway.ccxt_offline import Heard, answer, offline, request

pytestmark = pytest.mark.slow


def placed(name: str, status: int, body: dict[str, Any]) -> Answer:
    async def work() -> Answer:
        order = request()
        with offline(name, order) as (_, make):
            connector = make()
            await connector.connect(Heard())
            exchange = connector._exchange

            async def fetch(url: str, method: str = "GET", headers: object = None, sent: object = None) -> object:
                text = json.dumps(body)
                exchange.handle_errors(status, "", url, method, {}, text, body, headers, sent)
                exchange.handle_http_status_code(status, "", url, method, text)
                return body

            exchange.fetch = fetch
            found = await answer(lambda told: connector.place(connector.encode(order), told))
            await connector.close()
            return found

    return asyncio.run(work())


@pytest.mark.parametrize(
    ("name", "status", "body"),
    [
        ("binance", 400, {"code": -1000, "msg": "An unknown error occurred while processing the request."}),
        ("binance", 400, {"code": -9999, "msg": "A code of next year."}),
        ("binance", 400, {"code": -2010, "msg": "Duplicate order sent."}),
        ("bitvavo", 500, {"errorCode": 101, "error": "Unknown error. Operation may or may not have succeeded."}),
        ("bybit", 200, {"retCode": 10016, "retMsg": "System error. Please try again later."}),
        ("bybit", 200, {"retCode": 170146, "retMsg": "Order creation timeout"}),
        ("bybit", 200, {"retCode": 170141, "retMsg": "Duplicate clientOrderId"}),
        ("bybit", 200, {"retCode": 5004, "retMsg": "Server Timeout"}),
        ("kucoin", 504, {"code": "408000", "msg": "Network timeout, please try again later"}),
        ("mexc", 500, {"code": 20002, "msg": "Internal system error"}),
        ("okx", 200, {"code": "51149", "msg": "Order timed out", "data": []}),
        ("okx", 200, {"code": "99999", "msg": "A price code of next year.", "data": []}),
    ],
)
def test_an_error_that_leaves_the_outcome_open_is_no_refusal(name: str, status: int, body: dict[str, Any]) -> None:
    assert isinstance(placed(name, status, body), NoAnswer)


@pytest.mark.parametrize(
    ("name", "status", "body"),
    [
        ("binance", 400, {"code": -1013, "msg": "Filter failure: NOTIONAL"}),
        ("binance", 400, {"code": -1021, "msg": "Timestamp for this request is outside of the recvWindow."}),
        ("bybit", 200, {"retCode": 170131, "retMsg": "Insufficient balance."}),
        ("bybit", 200, {"retCode": 170136, "retMsg": "Order quantity exceeded lower limit."}),
        ("kraken", 200, {"error": ["EOrder:Insufficient funds"]}),
        ("okx", 200, {"code": "51006", "msg": "Order price is not within the price limit", "data": []}),
    ],
)
def test_a_documented_refusal_ends_the_order(name: str, status: int, body: dict[str, Any]) -> None:
    assert isinstance(placed(name, status, body), Refusal)
