"""Gateways use the same budget as the processes that read market data."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from core.exchanges.connectors.binance.connector import BinanceConnector
from core.exchanges.connectors.ccxt.exchange import CcxtRequests, CcxtVenue, new_exchange
from core.exchanges.connectors.connector import Answer, ConnectorError, NoAnswer
from core.exchanges.connectors.settings import GatewaySettings
from core.market.live.binance import BinanceMarket
from core.market.live.budget.address_budget import AddressBudget
from core.market.live.source import SourceError
from tests.support.gateway.ccxt_offline import Heard, answer
from tests.support.gateway.scripted_exchange import KEYS, SCALE
from tests.support.market.scripted_market import scripted_market


def gateway(port: int) -> BinanceConnector:
    return BinanceConnector(lambda: ("localhost", port), lambda: KEYS, SCALE, GatewaySettings(Path()), replays=False)


def test_a_refused_gateway_pauses_other_gateways_and_market_data() -> None:
    async def work() -> None:
        async with scripted_market() as there:
            there.status = 429
            with pytest.raises(ConnectorError, match="429"):
                await gateway(there.port).connect(Heard())
            with pytest.raises(ConnectorError, match="rate limit allows no connection"):
                await gateway(there.port).connect(Heard())
            with pytest.raises(SourceError, match="asked for a pause"):
                await BinanceMarket(there.address).clock_ms()
            assert len(there.requests) == 1

    asyncio.run(work())


def test_a_gateway_explains_a_blocked_region() -> None:
    async def work() -> None:
        async with scripted_market() as there:
            there.status = 451
            with pytest.raises(ConnectorError, match="does not serve the region"):
                await gateway(there.port).connect(Heard())

    asyncio.run(work())


@pytest.mark.slow
def test_a_pause_holds_back_a_ccxt_gateways_queries_but_not_its_orders() -> None:
    ccxt = pytest.importorskip("ccxt")

    async def work() -> None:
        exchange = new_exchange(CcxtVenue("bybit", sandbox=False), lambda: KEYS, GatewaySettings(Path()))

        async def order() -> Answer:
            await exchange.throttle(1)
            return NoAnswer("passed")

        AddressBudget.of("bybit").pause(60)
        with pytest.raises(ccxt.RateLimitExceeded, match="asked for a pause"):
            await exchange.throttle(1)
        requests = CcxtRequests(60_000, lambda: None, "bybit")
        assert await answer(lambda answered: requests.start(order, answered, is_order=True)) == NoAnswer("passed")

    asyncio.run(work())
