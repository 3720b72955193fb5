"""What `tradetui exchange` does with connections, and with orders that it takes late, over real sockets."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest
from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import ConnectionClosed, InvalidStatus

from core.exchanges.local.process import Venue
from core.session.credentials import signature
from tests.support.venue.exchange_session import keys_of, running_exchange

Work = Callable[[Venue, str], Awaitable[None]]


@pytest.fixture(autouse=True)
def _home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))


def run(folder: Path, work: Work, *arguments: str) -> None:
    async def bounded() -> None:
        async with asyncio.timeout(30), running_exchange(folder, "--bar", "1s", *arguments) as (venue, address):
            await work(venue, address)

    asyncio.run(bounded())


async def ask(link: ClientConnection, method: str, params: dict[str, Any]) -> dict[str, Any]:
    await link.send(json.dumps({"id": 1, "method": method, "params": params}))
    answer: dict[str, Any] = json.loads(await link.recv())
    return answer


async def until_closed(step: Callable[[], Awaitable[Any]]) -> list[Any]:
    """What each step gave, until the exchange cut the connection."""
    found = []
    while True:
        try:
            found.append(await step())
        except ConnectionClosed:
            return found


def signed(venue: Venue, **params: Any) -> dict[str, Any]:
    keys = keys_of(venue)
    params |= {"apiKey": keys.api_key, "timestamp": time.time_ns() // 1_000_000}
    return params | {"signature": signature(keys.secret, params)}


@pytest.mark.slow
def test_an_order_may_be_filled_long_after_its_receive_window(tmp_path: Path) -> None:
    async def work(venue: Venue, address: str) -> None:
        async with connect(f"ws://{address}/ws-api/v3") as link:
            order = {"symbol": "MSFT", "side": "BUY", "type": "MARKET", "quantity": "10", "newClientOrderId": "late"}
            await link.send(
                json.dumps({"id": 5, "method": "order.place", "params": signed(venue, recvWindow=300, **order)})
            )
            where = {"symbol": "MSFT", "origClientOrderId": "late"}
            assert (await ask(link, "order.status", signed(venue, **where)))["error"]["code"] == -2013
            answer = json.loads(await link.recv())
            assert (answer["id"], answer["result"]["status"]) == (5, "FILLED")
            assert (await ask(link, "order.status", signed(venue, **where)))["result"]["status"] == "FILLED"

    run(tmp_path, work, "--late-rate", "1", "--late", "400ms")


@pytest.mark.slow
def test_an_account_has_as_many_older_trades_as_asked_for(tmp_path: Path) -> None:
    async def work(venue: Venue, address: str) -> None:
        async with connect(f"ws://{address}/ws-api/v3") as link:
            ids: list[int] = []
            while rows := (
                await ask(link, "myTrades", signed(venue, symbol="AAPL", fromId=ids[-1] + 1 if ids else 0, limit=100))
            )["result"]:
                ids += [row["id"] for row in rows]
            assert ids == sorted(set(ids))
            assert len(ids) == 250
            balances = (await ask(link, "account.status", signed(venue)))["result"]["balances"]
            assert next(row["free"] for row in balances if row["asset"] == "AAPL") == "0"

    run(tmp_path, work, "--older-trades", "5000")


@pytest.mark.slow
def test_connections_end_with_their_time_a_ban_and_too_many_messages(tmp_path: Path) -> None:
    async def work(venue: Venue, address: str) -> None:
        old = await connect(f"ws://{address}/stream?streams=msft@trade")
        talkative = await connect(f"ws://{address}/ws")
        assert len(await until_closed(lambda: ask(talkative, "LIST_SUBSCRIPTIONS", {}))) >= 5
        venue.server.announce_shutdown()
        events = [json.loads(event)["stream"] for event in await until_closed(old.recv)]
        assert set(events) == {"!serverShutdown", "msft@trade"}
        began_s = time.monotonic()
        async with connect(f"ws://{address}/ws-api/v3") as greedy:
            answers = await until_closed(lambda: ask(greedy, "exchangeInfo", {"symbol": "MSFT"}))
            assert list(dict.fromkeys(answer["status"] for answer in answers)) == [200, 429, 418]
        with pytest.raises(InvalidStatus) as refused:
            await connect(f"ws://{address}/ws-api/v3")
        answer = refused.value.response
        left_s = int(answer.headers["Retry-After"])
        assert answer.status_code == 418
        assert left_s <= 120 <= left_s + 1 + time.monotonic() - began_s

    run(tmp_path, work, "--cut-after", "2s", "--weights", "100/1d")
