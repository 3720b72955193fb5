"""Deadlines through ccxt's own request builders. Nothing is dialled."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from urllib.parse import parse_qsl

import pytest

pytest.importorskip("ccxt.pro", reason="ccxt is not installed here")

from core.exchanges.connectors.connector import DEADLINE_PASSED, NoAnswer
from tests.support.gateway.ccxt_offline import EXCHANGES, Heard, answer, offline, request

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("name", EXCHANGES)
def test_nothing_is_signed_after_the_deadline(name: str) -> None:
    async def work() -> None:
        order = replace(request(), deadline_ms=1)
        with offline(name, order) as (exchange, make):
            connector = make()
            await connector.connect(Heard())
            exchange.sent.clear()
            found = await answer(lambda told: connector.place(connector.encode(order), told))
            await connector.close()
            assert (found, exchange.sent) == (NoAnswer(DEADLINE_PASSED, unsent=True), [])
            assert connector.enforces_deadlines == (name == "binance")

    asyncio.run(work())


def test_a_request_to_binance_expires_by_the_deadline() -> None:
    async def work() -> None:
        order = request()
        with offline("binance", order) as (exchange, make):
            connector = make()
            connector._settings = replace(connector._settings, recv_window_ms=60_000)
            await connector.connect(Heard())
            order = replace(order, deadline_ms=time.time_ns() // 1_000_000 + 50_000)
            await answer(lambda told: connector.place(connector.encode(order), told))
            await connector.close()
            sent = dict(parse_qsl(exchange.sent[-1][2]))
            assert int(sent["timestamp"]) + int(sent["recvWindow"]) == order.deadline_ms

    asyncio.run(work())


def test_an_order_is_not_given_up_while_the_exchange_may_still_process_it() -> None:
    async def work() -> None:
        with offline("binance", request()) as (_, make):
            connector = make()
            await connector.connect(Heard())
            signed_ms, times = 1_700_000_000_000, [17_001, 17_000, 16_990]

            async def fetch_time() -> int:
                return signed_ms + times.pop()

            connector._exchange.fetch_time = fetch_time
            await connector.cannot_arrive(signed_ms)
            await connector.close()
            assert not times, "the receive window of 2 s and another 15 s must have passed"

    asyncio.run(work())
