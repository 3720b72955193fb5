"""On a live market, signed orders and their deadlines follow the exchange's clock, however wrong this machine's is."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path
from typing import Any

import pytest

from core.exchanges.connectors.binance.connector import BinanceConnector
from core.exchanges.connectors.ccxt.connector import CcxtConnector
from core.exchanges.connectors.ccxt.exchange import CcxtVenue
from core.exchanges.connectors.settings import GatewaySettings
from core.exchanges.local.process import write_port
from core.market.live.exchange_address import parse_address
from core.market.live.opening import source_of
from core.market.live.timekeeping import keeping_time
from core.model.orders import OrderRequest, TimeInForce, client_order_id
from core.model.records import OrderState
from core.orders.gateway import process as gateway_process
from core.orders.gateway.gateway import OrderGateway
from core.session.settings import load_settings
from core.session.store import Session
from tests.support.gateway.fake_connector import authority
from tests.support.gateway.sending import make_gateway, send
from tests.support.market.live_exchange import market_now
from tests.support.venue.exchange_session import keys_of, running_exchange
from tests.support.venue.session import running_venue


@pytest.mark.slow
@pytest.mark.parametrize(("protocol", "fault"), [("binance", "clock-behind 3m"), ("ccxt", "clock-ahead 3m")])
def test_orders_fill_while_the_clock_is_wrong_and_after_it_jumps(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, protocol: str, fault: str
) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    if protocol == "ccxt":
        pytest.importorskip("ccxt.pro", reason="ccxt is not installed here")

    async def work() -> None:
        async with running_exchange(tmp_path, "--inject", fault, "--fees-in", "quote") as (venue, address):
            source, scale, keys = source_of("binance", f"http://{address}"), venue.exchange.scale, keys_of(venue)
            settings = GatewaySettings(tmp_path / "gateway", "NORMAL", recv_window_ms=30_000, clock=source.clock)
            host, port = address.split(":")
            connector: Any = BinanceConnector(lambda: (host, int(port)), lambda: keys, scale, settings, replays=False)
            if protocol == "ccxt":
                local = CcxtVenue(sandbox=False, address=parse_address(f"http://{address}"))
                connector = CcxtConnector(local, lambda: keys, scale, settings)
            gateway: OrderGateway[Any] = make_gateway(settings, scale, connector)

            async def buy(index: int, lifetime_ms: int) -> OrderState:
                terms = (0, 1, 100, venue.exchange.closes[0] * 2, TimeInForce.IOC, 0, 1, index, 0)
                request = OrderRequest(client_order_id(1, index, 0, b"test"), *terms, venue.now_ms() + lifetime_ms)
                (outcome,) = await send(gateway, [request], authority()).answered()
                return outcome.state

            async with asyncio.timeout(60), keeping_time(source):
                await source.clock_ms()
                await gateway.start()
                try:
                    assert await buy(1, 30_000) is OrderState.FILLED
                    assert await buy(2, -5_000) is OrderState.EXPIRED
                    # The machine's clock is set an hour ahead; the exchange, which shares this process, keeps its own.
                    time_ns = time.time_ns
                    monkeypatch.setattr("core.exchanges.local.clock.unix_ms", lambda: time_ns() // 1_000_000)
                    monkeypatch.setattr(time, "time_ns", lambda: time_ns() + 3_600 * 10**9)
                    assert await buy(3, 30_000) is OrderState.FILLED
                finally:
                    await gateway.stop()

    asyncio.run(work())


@pytest.mark.slow
def test_the_gateway_can_ask_a_paper_venue_for_its_time(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Stream timestamps alone cannot show that the venue's clock was corrected backwards."""
    session, settings = Session(tmp_path), load_settings(market="binance:AAA")
    monkeypatch.setattr(gateway_process, "live_market", lambda session: market_now(0))

    async def work() -> None:
        async with running_venue(tmp_path / "own") as (venue, port):
            session.folder("venue")
            write_port(session.venue_port_file, port)
            write_port(session.venue_rest_port_file, venue.rest_port)
            source = gateway_process._quote_source(session, settings)
            source.clock.heard(venue.now_ms() + 3_600_000)
            async with keeping_time(source):
                await source.clock_ms()
                assert source.clock.now_ms() < venue.now_ms() + 1_000

    asyncio.run(work())
