"""Given loopback addresses in the settings, the unpatched ccxt reaches `tradetui exchange` and no other server."""

from __future__ import annotations

import asyncio
import io
from pathlib import Path
from unittest import mock

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from rich.console import Console

from core.commands.doctor.venue import doctor_venue
from core.exchanges.connectors.ccxt.exchange import new_exchange
from core.exchanges.connectors.live_venue import needs_leave, venue_address
from core.exchanges.connectors.preflight_ccxt import ccxt_venue
from core.exchanges.connectors.settings import GatewaySettings
from core.market.live.listing_watch import watch_listings
from core.market.live.opening import source_for, source_of
from core.market.live.source import SourceError
from core.session.credentials import Credentials
from core.session.registry.account import account_of
from core.session.settings import ConfigError, load_settings
from tests.support.market.scripted_market import following
from tests.support.venue.exchange_session import ccxt_client, refuse_other_addresses, running_exchange

ccxt = pytest.importorskip("ccxt.pro", reason="ccxt is not installed here")


@pytest.fixture(autouse=True)
def _home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    # Without this connector, a client that has lost its local address fails instead of dialling the real exchange.
    monkeypatch.delattr("core.market.live.ccxt_limits.ProxyConnector")


@pytest.mark.slow
def test_doctor_and_a_reload_of_the_listings_reach_the_local_exchange(tmp_path: Path) -> None:
    async def rehearse() -> None:
        async with running_exchange(tmp_path, "--bar", "1s") as (venue, address):
            settings = load_settings(
                market="binanceus:KO/USD",
                market_address=f"http://{address}",
                gateway_protocol="ccxt",
                venue_address=f"ws://{address}/ws-api/v3",
                venue_keys=str(venue.settings.keys_file),
            )
            printed = io.StringIO()
            assert await asyncio.to_thread(doctor_venue, settings, Console(file=printed)), printed.getvalue()
            market = (await asyncio.to_thread(settings.open_market)).market
            (listing,) = await watch_listings(market, source_for(market)).read()
            assert listing.symbol == "KO/USD"

    asyncio.run(rehearse())
    assert list((tmp_path / "home" / "budgets").glob("binance*")) == []


@pytest.mark.slow
def test_a_bar_that_is_marked_as_closed_does_not_wait_for_the_next(tmp_path: Path) -> None:
    teller = mock.Mock(spec=["closed", "heard"])

    async def follow() -> int:
        async with running_exchange(tmp_path, "--bar", "1s") as (_, address):
            settings = load_settings(market="binanceus:KO/USD", market_address=f"http://{address}")
            source = source_for((await asyncio.to_thread(settings.open_market)).market)
            async with following(source.follow_bars(teller)) as until:
                await until(lambda: teller.closed.called)
            await source.close()
            return source._exchange.ohlcvs["KO/USD"]["1s"][-1][0]

    newest_ms = asyncio.run(follow())
    _, closed = teller.closed.call_args.args
    assert closed.opening_ms == newest_ms


@pytest.mark.slow
def test_no_url_redirect_or_proxy_leads_to_another_server(monkeypatch: pytest.MonkeyPatch) -> None:
    ports_reached = []

    async def redirect(request: web.BaseRequest) -> web.Response:
        ports_reached.append(request.transport.get_extra_info("sockname")[1])
        return web.Response(status=302, headers={"Location": str(other.make_url("/"))})

    local = RawTestServer(redirect)
    other = RawTestServer(redirect)

    async def stray() -> None:
        async with local, other:
            monkeypatch.setenv("http_proxy", str(other.make_url("/")))
            monkeypatch.setenv("no_proxy", "")
            settings = load_settings(gateway_protocol="ccxt", venue_address=f"ws://127.0.0.1:{local.port}")
            venue = ccxt_venue(venue_address(settings))
            async with new_exchange(venue, lambda: Credentials("key", "secret"), GatewaySettings(Path())) as exchange:
                refuse_other_addresses(exchange)
                with pytest.raises(ccxt.NetworkError):
                    await exchange.fetch_time()
                with pytest.raises(ccxt.NetworkError):
                    await exchange.fetch(str(other.make_url("/")))
                with pytest.raises(ccxt.NetworkError, match="is not the local exchange"):
                    await exchange.watch(f"ws://127.0.0.1:{other.port}/ws", "anything")
            assert ports_reached == [local.port]

    asyncio.run(stray())


@pytest.mark.slow
def test_a_stream_that_stops_responding_to_pings_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("core.market.live.ccxt_limits.BINANCE_PING_MS", 20)

    async def stay_silent(request: web.BaseRequest) -> web.WebSocketResponse:
        stream = web.WebSocketResponse(autoping=False)
        await stream.prepare(request)
        async for _ in stream:
            pass
        return stream

    async def watch() -> None:
        async with asyncio.timeout(60), RawTestServer(stay_silent) as server:
            address = f"127.0.0.1:{server.port}"
            async with ccxt_client(ccxt, address, Credentials("key", "secret")) as exchange:
                with pytest.raises(ccxt.RequestTimeout, match="ping-pong"):
                    await exchange.watch(f"ws://{address}/ws", "anything")

    asyncio.run(watch())


def test_the_local_exchange_needs_no_permission_and_is_one_account_under_both_protocols() -> None:
    through_ccxt = load_settings(gateway_protocol="ccxt", venue_address="ws://localhost:9000")
    assert not needs_leave(through_ccxt)
    assert account_of(through_ccxt, {}) == account_of(load_settings(venue_address="ws://127.0.0.1:9000"), {})


@pytest.mark.parametrize("address", ["ws://venue.invalid:9000", "wss://127.0.0.1:9000", "ws://127.0.0.1:9000/other"])
def test_any_other_url_is_refused_as_a_venue(address: str) -> None:
    with pytest.raises(ConfigError, match="for `tradetui exchange`"):
        venue_address(load_settings(gateway_protocol="ccxt", venue_address=address))


@pytest.mark.parametrize(
    ("exchange", "address", "reason"),
    [
        ("kraken", "http://127.0.0.1:9000", "name the market binanceus"),
        ("binanceus", "http://market.invalid,ws://127.0.0.1:9000", "on this machine"),
        ("binanceus", "http://127.0.0.1:9000,ws://market.invalid", "on this machine"),
    ],
)
def test_another_api_or_machine_is_refused_as_a_market(exchange: str, address: str, reason: str) -> None:
    with pytest.raises(SourceError, match=reason):
        source_of(exchange, address)
