"""Connections through proxies on loopback: which ones use the proxy, and what a failure says."""

from __future__ import annotations

import asyncio
import shutil
import socket
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest
import uvloop

from core.exchanges.connectors.binance.connector import BinanceConnector
from core.exchanges.connectors.ccxt.exchange import CcxtVenue, new_exchange, said
from core.exchanges.connectors.connector import open_socket
from core.exchanges.connectors.settings import GatewaySettings
from core.market.live.binance import BinanceMarket
from core.market.live.source import SourceError
from core.session.process.web_request import open_request, post_request
from core.strategy.news.headlines import _download
from tests.support.gateway.ccxt_offline import Heard
from tests.support.gateway.scripted_exchange import KEYS, SCALE, ScriptedExchange
from tests.support.market.scripted_market import TRADED, Bars, ScriptedMarket, following, scripted_market
from tests.support.net.proxies import OTHER_HOST, PASSWORD, localhost_tls, set_proxies, small_proxy, tinyproxy


async def read_market(there: ScriptedMarket, address: str | Callable[[], str]) -> None:
    """Make a request and receive a bar."""
    market, bars, count = BinanceMarket(address, TRADED), Bars(), len(there.streams)
    try:
        await market.clock_ms()
        async with following(market.follow_bars(bars)) as until:
            await until(lambda: len(there.streams) > count)
            await there.send_bar(count, 1)
            await until(lambda: bars.seconds)
    finally:
        await market.close()


async def log_in(host: str, port: int) -> None:
    """Connect a gateway to an outside venue."""
    connector = BinanceConnector(lambda: (host, port), lambda: KEYS, SCALE, GatewaySettings(Path()), replays=False)
    await connector.connect(Heard())
    await connector.close()


async def with_ccxt(work: Callable[[Any], Awaitable[Any]]) -> Any:
    """Run `work` with a gateway's ccxt object, which is only ever given explicit URLs."""
    exchange = new_exchange(CcxtVenue("kraken", sandbox=False), lambda: KEYS, GatewaySettings(Path()))
    exchange.timeout_on_exit, exchange.urls = 0, {}
    try:
        return await work(exchange)
    finally:
        await exchange.close()


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("tinyproxy") is None, reason="tinyproxy is not installed")
@pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
def test_market_orders_and_feeds_pass_tinyproxy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, run) -> None:
    tls, venue = localhost_tls(tmp_path, monkeypatch), ScriptedExchange()

    async def work() -> None:
        async with scripted_market() as plain, scripted_market(tls) as secure, venue.running():
            async with tinyproxy(tmp_path) as proxy:
                set_proxies(monkeypatch, ALL_PROXY=proxy.url)
                await read_market(plain, plain.address)
                await read_market(secure, f"https://localhost:{secure.port}")
                await log_in(OTHER_HOST, venue.port)
                await _download(f"{plain.address}/feed", 30, {})
                set_proxies(monkeypatch, ALL_PROXY=proxy.url.replace(PASSWORD, "wrong"))
                with pytest.raises(SourceError, match="check the user name and password in ALL_PROXY"):
                    await read_market(plain, plain.address)
            assert proxy.requests == [
                f"GET {plain.address}/api/v3/time",
                f"CONNECT 127.0.0.1:{plain.port}",
                *[f"CONNECT localhost:{secure.port}"] * (len(proxy.requests) - 5),
                f"CONNECT {OTHER_HOST}:{venue.port}",
                f"GET {plain.address}/feed",
                f"GET {plain.address}/api/v3/time",
            ]
            assert len(proxy.requests) > 5

    run(work())


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
def test_tls_reaches_the_exchange_through_a_tls_proxy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, run) -> None:
    tls = localhost_tls(tmp_path, monkeypatch)

    async def work() -> None:
        async with scripted_market(tls) as there, small_proxy(tls) as proxy:
            set_proxies(monkeypatch, https_proxy=proxy.url.replace("http", "https").replace("127.0.0.1", "localhost"))
            await read_market(there, f"https://localhost:{there.port}")
            assert set(proxy.requests) == {f"CONNECT localhost:{there.port}"}
            with pytest.raises(SourceError, match="certificate verify failed"):
                await read_market(there, f"https://127.0.0.1:{there.port}")
            with pytest.raises(OSError, match="certificate verify failed"):
                await open_socket(asyncio.Protocol(), OTHER_HOST, there.port, tls=True)

    run(work())


def test_the_own_venue_and_any_venue_on_loopback_never_use_the_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    """A venue on loopback needs no --live. Through a proxy, that address would be another machine."""

    async def work() -> None:
        venue = ScriptedExchange()
        async with scripted_market() as there, venue.running(), small_proxy() as proxy:
            set_proxies(monkeypatch, all_proxy=proxy.url, http_proxy=proxy.url, ws_proxy=proxy.url)
            await read_market(there, lambda: there.address)
            await log_in("127.0.0.1", venue.port)
            await log_in("localhost", venue.port)
            monkeypatch.setenv("NO_PROXY", "127.0.0.0/8")
            await read_market(there, there.address)
            assert proxy.requests == []
            await log_in(OTHER_HOST, venue.port)
            assert proxy.requests == [f"CONNECT {OTHER_HOST}:{venue.port}"]

    asyncio.run(work())


@pytest.mark.slow
def test_ccxt_uses_the_proxy_except_for_a_venue_on_loopback(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pytest.importorskip("ccxt")

    async def work(exchange: Any) -> None:
        async with scripted_market() as there, small_proxy() as proxy:
            set_proxies(monkeypatch, HTTP_PROXY=proxy.url)
            await exchange.fetch(f"{there.address}/time")
            assert proxy.requests == []
            far = f"{OTHER_HOST}:{there.port}"
            assert "serverTime" in await exchange.fetch(f"http://{far}/time")
            async with following(exchange.watch(f"ws://{far}/", "news")) as until:
                await until(lambda: there.streams)
            assert proxy.requests == [f"GET http://{far}/time", f"CONNECT {far}"]
            set_proxies(monkeypatch, HTTP_PROXY=proxy.url.replace("http", "socks5"))
            for request in (lambda: exchange.fetch(f"http://{far}/"), lambda: exchange.watch(f"ws://{far}/2", "news")):
                with pytest.raises(pytest.importorskip("ccxt").NetworkError) as failed:
                    await request()
                assert said(failed.value).startswith("HTTP_PROXY names a socks5 proxy")

    asyncio.run(with_ccxt(work))


@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        ("dead", r"through the proxy 127\.0\.0\.1:\d+ \(http_proxy\) failed: .*onnection refused"),
        ("socks", "http_proxy names a socks5 proxy"),
        ("password", "407 Proxy Authentication Required .* password in http_proxy"),
    ],
)
def test_a_failing_proxy_is_named_without_its_password(monkeypatch: pytest.MonkeyPatch, fault: str, cause: str) -> None:
    async def work() -> None:
        async with scripted_market() as there, small_proxy() as proxy:
            urls = {
                "dead": proxy.url.replace(str(proxy.port), str(closed.getsockname()[1])),
                "socks": proxy.url.replace("http", "socks5"),
                "password": proxy.url.replace(PASSWORD, f"!{PASSWORD}"),
            }
            set_proxies(monkeypatch, http_proxy=urls[fault])
            market, far = BinanceMarket(there.address, TRADED), f"http://{OTHER_HOST}:{there.port}"
            for request in (
                market.clock_ms,
                lambda: market.follow_bars(Bars()),
                lambda: log_in(OTHER_HOST, there.port),
                lambda: _download(far, 30, {}),
                lambda: asyncio.to_thread(open_request, post_request(far, b"", "text/plain"), 30),
            ):
                with pytest.raises((SourceError, OSError), match=cause) as failed:
                    await request()
                assert PASSWORD not in str(failed.getrepr(style="native"))
            await market.close()
            assert there.requests == []

    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        asyncio.run(work())
