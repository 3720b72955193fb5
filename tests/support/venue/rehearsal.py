"""The local exchange as its clients see it. The test sets the time; there is no socket."""

from __future__ import annotations

import hmac
import json
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest

from core.commands.exchange import open_exchange
from core.exchanges.local import clock
from core.exchanges.local.binance.rest import RestRequest
from core.market.events import MarketData
from tests.support.market.tape import NOW, panel
from tests.support.venue.exchange_session import keys_of
from tui.cli.commands import build_parser

SYMBOLS = ("AAAUSDT", "BBBUSDT", "小猫USDT")
PARSER = build_parser()


class Rehearsal:
    """Without `data`, instrument i rises one tick per second from 100.99 + 10 i."""

    def __init__(
        self, folder: Path, faults: tuple[str, ...], patch: pytest.MonkeyPatch, data: MarketData | None = None
    ) -> None:
        self.machine_ms = NOW
        patch.setattr(clock, "unix_ms", lambda: self.machine_ms)
        words = ["exchange", "--bar", "1s", "--from", "100", *(f"--inject={fault}" for fault in faults)]
        self.venue = open_exchange(data or panel(SYMBOLS), PARSER.parse_args(words), folder)
        assert self.venue.control is not None
        self.control = self.venue.control
        self.control.has_started = True
        self.inject = self.control.inject
        self.keys = keys_of(self.venue)
        self.events: list[Any] = []

    def close(self) -> None:
        self.venue.archive.close()
        self.venue.journal.close()

    def wait(self, seconds: float) -> None:
        for _ in range(round(seconds * 4)):
            self.machine_ms += 250
            now_ms = self.venue.now_ms()
            self.venue.server.publish()
            self.venue.server.streams.beat(now_ms)

    def get(self, path: str, **params: Any) -> Any:
        return self._request("GET", path, urlencode(params))

    def signed(self, method: str, path: str, **params: Any) -> Any:
        query = urlencode({"timestamp": self.venue.now_ms()} | params)
        signature = hmac.digest(self.keys.secret.encode(), query.encode(), "sha256").hex()
        return self._request(method, path, f"{query}&signature={signature}")

    def _request(self, method: str, path: str, query: str) -> Any:
        request = RestRequest(method, f"/api/v3/{path}", query, {"x-mbx-apikey": self.keys.api_key}, b"")
        status, body, self.headers = self.venue.rest.answer(request)
        found = json.loads(body)
        self.message = found["msg"] if status != 200 else ""
        return found if status == 200 else found["code"]

    def buy(self, quantity: int, price: str = "", symbol: str = "AAAUSDT", **more: Any) -> Any:
        kind = {"type": "LIMIT", "timeInForce": "GTC", "price": price} if price else {"type": "MARKET"}
        return self.signed("POST", "order", symbol=symbol, side="BUY", quantity=quantity, **kind, **more)

    def listing(self, symbol: str = "AAAUSDT") -> dict[str, Any]:
        (row,) = self.get("exchangeInfo", symbol=symbol)["symbols"]
        return {"status": row["status"]} | {each["filterType"]: each for each in row["filters"]}

    def klines(self, symbol: str = "AAAUSDT", **params: Any) -> list[tuple[int, str, str]]:
        """Return the second, close and volume of each kline."""
        rows = self.get("klines", symbol=symbol, interval="1s", **(params or {"startTime": NOW}))
        return [((row[0] - NOW) // 1_000, row[4], row[5]) for row in rows]

    def follow(self, *streams: str) -> None:
        self.venue.server.streams.opened(self, "/stream", f"streams={'/'.join(streams)}")

    def send(self, data: bytes) -> None:
        self.last_frame = data
        self.events.append(json.loads(data))

    def streamed(self, stream: str) -> list[Any]:
        return [event["data"] for event in self.events if event["stream"] == stream]

    def streamed_seconds(self, symbol: str = "aaausdt") -> list[int]:
        return [(event["k"]["t"] - NOW) // 1_000 for event in self.streamed(f"{symbol}@kline_1s")]
