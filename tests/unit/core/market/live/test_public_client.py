"""Refusals, silence, addresses and names on the way to a Binance-like market."""

from __future__ import annotations

import asyncio
from contextlib import aclosing, suppress
from unittest.mock import patch
from urllib.parse import quote

import pytest
from aiohttp import web

from core.market.live import binance
from core.market.live.binance import BinanceMarket
from core.market.live.budget.address_budget import AddressBudget
from core.market.live.live_market import parse_market
from core.market.live.source import SourceError, UnknownSymbolError
from core.model.market.spec import Instruments
from core.session.settings import ConfigError, load_settings
from tests.support.market.scripted_market import TRADED, Bars, ScriptedMarket, following, scripted_market


def source(address: str, traded: Instruments = TRADED) -> aclosing[BinanceMarket]:
    market = BinanceMarket(address, traded)
    market.aclose = market.close
    return aclosing(market)


@pytest.mark.parametrize(("status", "pauses_gateways"), [(403, False), (418, True), (429, True)])
def test_a_refusal_pauses_other_sessions_but_closes_no_stream(status: int, pauses_gateways: bool) -> None:
    async def work() -> None:
        async with scripted_market() as there, source(there.address) as one, source(there.address) as other:
            bars = Bars()
            async with following(other.follow_bars(bars)) as until:
                await until(lambda: there.streams)
                there.status = status
                with pytest.raises(SourceError, match=rf"refuses requests \({status}\) for 60 s"):
                    await one.clock_ms()
                with pytest.raises(SourceError, match="asked for a pause"):
                    await other.bars(0, 0, 1)
                await there.send_bar(0, 7)
                await until(lambda: bars.seconds)
            assert len(there.requests) == 2
            assert (AddressBudget.of(f"localhost:{there.port}", is_gateway=True).paused_s() > 0) == pauses_gateways

    asyncio.run(work())


def test_refused_streams_of_many_sessions_stop_at_their_share_and_keep_naming_the_cause() -> None:
    async def work() -> None:
        async with scripted_market() as there, source(there.address) as one, source(there.address) as other:
            there.status = 503
            for market in (one, other) * 50:
                with pytest.raises(SourceError, match="HTTP status 503") as refused:
                    await market.follow_bars(Bars())
            assert 30 <= len(there.requests) < 40
            assert refused.value.wait_s > 0 or len(there.requests) > 30

    asyncio.run(work())


def test_a_blocked_region_is_explained() -> None:
    async def work() -> None:
        async with scripted_market() as there, source(there.address) as market:
            there.status = 451
            for request in (market.clock_ms, lambda: market.follow_bars(Bars())):
                with pytest.raises(SourceError, match=r"does not serve the region .*451.* Binance\.US"):
                    await request()

    asyncio.run(work())


@pytest.mark.parametrize(
    ("status", "message"),
    [
        (200, "returned the web page 'Down for maintenance' instead of market data; check the address"),
        (502, "HTTP status 502 and the web page 'Down for maintenance'$"),
        (302, "redirected endlessly; check the address"),
    ],
)
def test_a_web_page_in_place_of_the_api_is_explained(status: int, message: str) -> None:
    async def page(self: ScriptedMarket, request: web.BaseRequest) -> web.Response:
        text = "\n<!DOCTYPE html><HTML><TITLE>Down for\n maintenance</TITLE><p>Reference 7-1121</HTML>"
        return web.Response(status=status, text=text, headers={"Location": "/login"})

    async def work() -> None:
        async with scripted_market() as there, source(there.address) as market:
            with pytest.raises(SourceError, match=message):
                await market.listings(["BTCUSDT"])

    with patch.object(ScriptedMarket, "handle", page):
        asyncio.run(work())


def test_pings_do_not_keep_a_mute_stream_open(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(binance, "SILENCE_S", 0.1)

    async def work() -> None:
        async with scripted_market() as there, source(there.address) as market:
            task = asyncio.create_task(market.follow_bars(Bars()))
            while not task.done():
                with suppress(IndexError, ConnectionError):
                    await there.streams[0].ping()
                await asyncio.sleep(0.01)
            assert "sent no market data for 0.1 s" in str(task.exception())

    asyncio.run(work())


def test_requests_and_streams_may_have_different_addresses() -> None:
    async def work() -> None:
        async with scripted_market() as requests, scripted_market() as streams:
            address = f"{requests.address},ws://127.0.0.1:{streams.port}"
            settings = load_settings(market="binance:BTCUSDT", market_address=address)
            assert f"prices of {address}" in settings.captions()
            async with source(settings.market_address) as market, following(market.follow_bars(Bars())) as until:
                await market.clock_ms()
                await until(lambda: streams.streams)
            assert (requests.requests, streams.requests) == (["/api/v3/time"], ["/stream?streams=btcusdt@kline_1s"])

    asyncio.run(work())


@pytest.mark.parametrize(
    "address",
    ["wss://a.example", "https://a.example,https://b.example", "http://a.example:port", "http://a.example/v3"],
)
def test_an_invalid_address_is_refused(address: str) -> None:
    with pytest.raises(ConfigError, match="optionally followed by ,wss://HOST"):
        load_settings(market="binance:BTCUSDT", market_address=address)


def test_symbols_leave_in_binances_spelling_and_as_utf_8() -> None:
    symbols = parse_market("Binance: btc/usdt,BTCUSDT,小猫/usdt").symbols
    assert symbols == ("BTCUSDT", "小猫USDT")

    async def work() -> None:
        async with scripted_market() as there, source(there.address, Instruments(symbols, 0.01, 1.0)) as market:
            assert tuple(each.symbol for each in await market.listings(symbols)) == symbols
            bars = Bars()
            async with following(market.follow_bars(bars)) as until:
                await until(lambda: there.streams)
                await there.send_bar(0, 7, "小猫usdt")
                await until(lambda: bars.seconds)
            assert [quote("小猫") in request for request in there.requests] == [True, True]

    asyncio.run(work())


@pytest.mark.parametrize(
    ("text", "is_unknown"), [('{"code":-1121,"msg":"Invalid symbol."}', True), ("request 7f3a-1100-4c2e failed", False)]
)
def test_only_the_exchanges_error_code_makes_a_symbol_unknown(text: str, is_unknown: bool) -> None:
    async def work() -> None:
        async with scripted_market() as there, source(there.address) as market:
            there.status, there.refusal = 400, text
            with pytest.raises(SourceError) as raised:
                await market.bars(0, 0, 1)
            assert isinstance(raised.value, UnknownSymbolError) == is_unknown

    asyncio.run(work())
