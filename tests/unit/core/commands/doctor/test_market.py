"""`tradetui doctor --market`: what a live market is like, and what would be refused, against `tradetui exchange`."""

from __future__ import annotations

import asyncio
import re
import socket
import time
from pathlib import Path

import pytest
from rich.console import Console

from core.commands.doctor.market import _Lateness, doctor_market
from core.market.live.source import OpenedBar
from core.session.settings import load_settings
from tests.support.venue.exchange_session import running_exchange


@pytest.fixture(autouse=True)
def _home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))


def said(folder: Path, market: str, step: str = "1s", *flags: str, strategy: str = "") -> tuple[bool, str]:
    async def sitting() -> tuple[bool, str]:
        async with running_exchange(folder, "--bar", "1s", *flags) as (_, address):
            console = Console(width=200, record=True)
            settings = load_settings(market=market, market_address=f"http://{address}", step=step, strategy=strategy)
            passed = await asyncio.to_thread(doctor_market, settings, console)
            return passed, " ".join(console.export_text().split())

    return asyncio.run(sitting())


@pytest.mark.slow
def test_a_market_that_can_be_followed_despite_a_wrong_clock(tmp_path: Path) -> None:
    passed, text = said(tmp_path, "binance:AAPL,KO", "1s", "--inject", "clock-behind 2m")
    assert passed, text
    assert re.search(r"clock │ ok │ this machine's clock is 1[12]\d\.\d s ahead of the exchange's", text), text
    assert "ticks of 0.0001, lots of 1, orders from 5 USD; commission 0.1000% as maker, 0.1000% as taker" in text
    assert "1,000 bars of 1s of history are available, quoted in USD" in text
    late = re.search(r"bars arrive (\d+) ms after they close", text)
    assert late, text
    assert int(late[1]) < 1_000


@pytest.mark.slow
@pytest.mark.parametrize(
    ("market", "step", "refusal"),
    [
        ("binance:AAPL,NOPE", "1s", "NOPE │ REFUSED │ the exchange has no symbol NOPE"),
        ("binance:AAPL", "1d", "session │ REFUSED │"),
    ],
)
def test_what_would_be_refused_is_said(tmp_path: Path, market: str, step: str, refusal: str) -> None:
    passed, text = said(tmp_path, market, step)
    assert not passed
    assert refusal in text


@pytest.mark.slow
def test_the_history_is_compared_with_the_need_of_the_strategy(tmp_path: Path) -> None:
    file = tmp_path / "slow.py"
    file.write_text("from tradetui import Strategy\nclass Slow(Strategy):\n    history = 200\n", encoding="utf-8")
    passed, text = said(tmp_path, "binance:AAPL", "1s", "--from", "20", strategy=str(file))
    assert not passed
    assert re.search(r"REFUSED │ AAPL has too short a history.* the strategy needs 199", text), text


@pytest.mark.slow
def test_a_halted_symbol_does_not_hide_whether_a_session_can_start(tmp_path: Path) -> None:
    passed, text = said(tmp_path, "binance:AAPL,KO", "1s", "--inject", "halt KO")
    assert not passed
    assert "KO │ REFUSED │ not traded now (HALT); it gets no orders until it trades again" in text
    assert "session │ ok │" in text


def test_a_snapshot_of_older_bars_is_not_lateness_but_a_slow_stream_is(monkeypatch: pytest.MonkeyPatch) -> None:
    now_ms = 1_700_000_000_200
    monkeypatch.setattr(time, "time_ns", lambda: now_ms * 1_000_000)
    lateness = _Lateness("1s", 1, 0.0)

    def close(opening_ms: int) -> None:
        lateness.closed(0, OpenedBar(opening_ms, (1, 1, 1, 1, 1)))

    for age_s in range(500, 10, -1):
        close(now_ms - 200 - 1_000 * age_s)
    assert (lateness.late_ms, lateness.all_closed.is_set()) == (0.0, False)
    now_ms += 1_000
    close(now_ms - 10_200)
    assert (round(lateness.late_ms), lateness.all_closed.is_set()) == (9_200, True)


def test_an_exchange_that_is_not_there() -> None:
    console = Console(width=200, record=True)
    with socket.socket() as ours:
        ours.bind(("127.0.0.1", 0))  # nobody listens there
        settings = load_settings(market="binance:AAPL", market_address=f"http://127.0.0.1:{ours.getsockname()[1]}")
        assert not doctor_market(settings, console)
    assert "connection │ REFUSED │ time: Cannot connect" in " ".join(console.export_text().split())
