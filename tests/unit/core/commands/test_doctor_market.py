"""`tradetui doctor --market`: what a live market is like, and what would be refused, against `tradetui exchange`."""

from __future__ import annotations

import asyncio
import re
import socket
from pathlib import Path

import pytest
from rich.console import Console

from core.commands.doctor_market import doctor_market
from core.runtime.settings import load_settings
from tests.support.venue.exchange_session import running_exchange


@pytest.fixture(autouse=True)
def _home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))


def said(folder: Path, market: str, step: str = "1s", ahead_ms: int = 0) -> tuple[bool, str]:
    async def sitting() -> tuple[bool, str]:
        async with running_exchange(folder, "--bar", "1s") as (venue, address):
            told_ms = venue.rest._clock_ms
            venue.rest._clock_ms = lambda: told_ms() + ahead_ms
            console = Console(width=200, record=True)
            settings = load_settings(market=market, market_address=f"http://{address}", step=step)
            passed = await asyncio.to_thread(doctor_market, settings, console)
            return passed, " ".join(console.export_text().split())

    return asyncio.run(sitting())


@pytest.mark.slow
def test_a_market_that_can_be_followed(tmp_path: Path) -> None:
    passed, text = said(tmp_path, "binance:AAPL,KO")
    assert passed, text
    assert "ticks of 0.0001, lots of 1, orders from 5 USD; commission 0.1000% as maker, 0.1000% as taker" in text
    assert "1,000 bars of 1s of history are available, quoted in USD" in text
    late = re.search(r"bars arrive (\d+) ms after they close", text)
    assert late, text
    assert int(late[1]) < 1_000


@pytest.mark.slow
@pytest.mark.parametrize(
    ("market", "step", "ahead_ms", "refusal"),
    [
        ("binance:AAPL,NOPE", "1s", 0, "NOPE │ REFUSED │ the exchange has no symbol NOPE"),
        ("binance:AAPL", "1d", 0, "session │ REFUSED │"),
        ("binance:AAPL", "1s", -700, "clock │ REFUSED │ the exchange's clock differs by -70"),
    ],
)
def test_what_would_be_refused_is_said(tmp_path: Path, market: str, step: str, ahead_ms: int, refusal: str) -> None:
    passed, text = said(tmp_path, market, step, ahead_ms)
    assert not passed
    assert refusal in text


def test_an_exchange_that_is_not_there() -> None:
    console = Console(width=200, record=True)
    with socket.socket() as ours:
        ours.bind(("127.0.0.1", 0))  # nobody listens there
        settings = load_settings(market="binance:AAPL", market_address=f"http://127.0.0.1:{ours.getsockname()[1]}")
        assert not doctor_market(settings, console)
    assert "connection │ REFUSED │ time: Cannot connect" in " ".join(console.export_text().split())
