"""Faults injected into a running `tradetui exchange` from the command line and over HTTP, as other clients see them."""

from __future__ import annotations

import asyncio
import io
import json
from pathlib import Path

import aiohttp
import pytest
from rich.console import Console

from core.session.settings import ConfigError
from tests.support.venue.exchange_session import ccxt_client, keys_of, running_exchange
from tui.cli.commands import build_parser

pytestmark = pytest.mark.slow
PARSER = build_parser()


@pytest.fixture(autouse=True)
def _home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))


async def command(address: str, words: str) -> str:
    """Run `tradetui exchange WORDS` against the exchange at `address`, and return its output."""
    arguments = PARSER.parse_args(["exchange", *words.split(), "--port", address.rpartition(":")[2]])
    output = io.StringIO()
    assert await asyncio.to_thread(arguments.run, arguments, Console(file=output)) == 0
    return output.getvalue()


def test_only_the_owner_of_the_key_can_inject_a_fault(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def work() -> None:
        async with running_exchange(tmp_path, "--ed25519") as (venue, address), aiohttp.ClientSession() as client:
            key = {"X-MBX-APIKEY": keys_of(venue).api_key}
            page = key | {"Origin": f"http://{address}"}
            for headers, status in (({}, 401), ({"X-MBX-APIKEY": "wröng"}, 401), (page, 403)):
                async with client.post(f"http://{address}/control", data="halt KO", headers=headers) as response:
                    assert response.status == status
            status = await command(address, "status")
            assert status.startswith("no fault is active\nREQUEST_WEIGHT 0 now, peak 0")
            assert "limit 50 per 10 second (counts only orders without a fill)" in status
            assert await command(address, "inject halt ko") == "KO is in status HALT (injected)\n"
            with pytest.raises(ConfigError, match="has no symbol 'NONE'"):
                await command(address, "inject halt NONE")
            monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "other"))
            with pytest.raises(ConfigError, match="same TRADETUI_HOME"):
                await command(address, "inject resume KO")

    asyncio.run(work())


def test_streams_are_shut_down_or_refused_and_every_attempt_counts(tmp_path: Path) -> None:
    async def work() -> None:
        async with asyncio.timeout(60), running_exchange(tmp_path) as (_, address), aiohttp.ClientSession() as client:
            stream = f"ws://{address}/stream?streams=ko@trade"
            async with client.ws_connect(stream) as link:
                await command(address, "inject shutdown 50ms")
                assert [message.json()["stream"] async for message in link] == ["!serverShutdown"]
            async with client.ws_connect(stream) as link, client.ws_connect(f"ws://{address}/ws-api/v3") as orders:
                await command(address, "inject refuse-streams 10m")
                assert (await link.receive()).type is aiohttp.WSMsgType.CLOSE
                await orders.send_json({"id": 1, "method": "ping"})
                assert (await orders.receive_json())["status"] == 200
            with pytest.raises(aiohttp.WSServerHandshakeError, match="503"):
                await client.ws_connect(stream)
            await command(address, f"inject refuse-streams 0 --json {tmp_path / 'status.json'}")
            connections = json.loads((tmp_path / "status.json").read_bytes())["rateLimits"][-1]
            assert (connections["rateLimitType"], connections["limit"]) == ("CONNECTIONS", 300)
            assert connections["peak"] >= 2, "four attempts, in at most two intervals"
            await (await client.ws_connect(stream)).close()

    asyncio.run(work())


def test_ccxt_recognises_each_fault(tmp_path: Path) -> None:
    ccxt = pytest.importorskip("ccxt.pro", reason="ccxt is not installed here")

    async def work() -> None:
        async with running_exchange(tmp_path, "--bar", "1s", "--inject", "clock-behind 3m") as (venue, address):
            exchange = ccxt_client(ccxt, address, keys_of(venue))
            exchange.enableRateLimit = False
            try:
                await exchange.load_markets()
                with pytest.raises(ccxt.InvalidNonce):
                    await exchange.fetch_balance()
                await exchange.load_time_difference()
                await exchange.create_order(
                    "AAPL/USD", "limit", "buy", 1_000, (await exchange.fetch_ticker("AAPL/USD"))["bid"] / 2
                )
                for fault in (
                    "halt KO",
                    "delist AAPL",
                    "remove JPM",
                    "lot MSFT 10",
                    "tick MSFT 0.05",
                    "min-value MSFT 7",
                ):
                    await command(address, f"inject {fault}")
                with pytest.raises(ccxt.MarketClosed):
                    await exchange.create_order("KO/USD", "market", "buy", 10)
                with pytest.raises(ccxt.BadSymbol):
                    await exchange.fetch_ohlcv("JPM/USD", "1s")
                with pytest.raises(ccxt.InvalidOrder, match="LOT_SIZE"):
                    await exchange.create_order("MSFT/USD", "market", "buy", 15)
                assert await exchange.fetch_open_orders("AAPL/USD") == []
                markets = await exchange.load_markets(reload=True)
                assert not markets["KO/USD"]["active"]
                assert not markets["AAPL/USD"]["active"]
                assert "JPM/USD" not in markets
                changed = markets["MSFT/USD"]
                assert (changed["precision"]["price"], changed["limits"]["cost"]["min"]) == (0.05, 7)
                assert (await exchange.create_order("MSFT/USD", "market", "buy", 15))["filled"] == 10
                await command(address, "inject throttle 30s")
                with pytest.raises(ccxt.DDoSProtection):
                    await exchange.fetch_time()
            finally:
                await exchange.close()

    asyncio.run(work())


def test_deposits_and_withdrawals_change_the_balances_but_cannot_overdraw_a_spot_account(tmp_path: Path) -> None:
    async def work() -> None:
        async with running_exchange(tmp_path, "--balance", "USD=100") as (_, address):
            for words in ("deposit USD 50", "withdraw USD 120", "deposit KO 10", "withdraw KO 4"):
                await command(address, f"inject {words}")
            for words, complaint in (
                ("withdraw USD 31", r"only 30(\.0+)? is free"),
                ("withdraw KO 7", r"only 6(\.0+)? is free"),
                ("deposit KO -1", "invalid amount"),
                ("deposit GOLD 1", "trades no asset 'GOLD'"),
            ):
                with pytest.raises(ConfigError, match=complaint):
                    await command(address, f"inject {words}")

    asyncio.run(work())
