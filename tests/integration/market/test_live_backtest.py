"""A backtest of a live configuration at the local exchange: its download, its cache, and the swarm's orders."""

from __future__ import annotations

import asyncio
import io
import json
import re
import signal
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from datetime import date, timedelta
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import tradetui
from rich.console import Console

from core.commands.backtest.live.settings import backtest_settings
from core.commands.backtest.outcome import BacktestOutcome
from core.commands.backtest.request import Request, carry_out
from core.exchanges.local.events import OrderAccepted
from core.exchanges.local.journal import read_events
from core.exchanges.local.process import Venue, journal_path
from core.market.live.binance import BinanceMarket
from core.model.records import VenueState
from core.model.text.formats import TimeForm, format_time
from core.observe.client.swarm_facts import has_started
from core.session.settings import ConfigError
from core.session.settings.sources import read_toml
from core.session.store.market import live_market
from tests.support.market.backtests import orders_of
from tests.support.processes.swarm import attached_to_new_processes, new_session
from tests.support.venue.exchange_session import running_exchange
from tests.support.virtual.stand_ins import RUNNING_MACHINE
from tests.support.virtual.swarm import VirtualSwarm
from tests.support.waiting import until

pytest.importorskip("ccxt.pro", reason="ccxt is not installed here")

HISTORY = 2_300
STRATEGY = """\
import numpy as np
from tradetui import Strategy, Targets, parameter


class Cross(Strategy):
    history = 1000
    bars = parameter(50, low=1)

    def signals(self, market):
        # The oldest bar shifts the threshold, so another warm-up would give other orders.
        mean = market.closes[:, -self.bars :].mean(axis=1) + market.closes[:, 0] % 1 - 0.5
        return Targets(np.where(market.closes[:, -1] > mean, 1.0, 0.0), sizes=[0.1, 0.1, 0.002], rebalance=False)
"""


@pytest.fixture(autouse=True)
def _home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    # Without this connector, a client that has lost its local address fails instead of dialling the real exchange.
    monkeypatch.delattr("core.market.live.ccxt_limits.ProxyConnector")


def write_prices(file: Path, symbols: tuple[str, ...], seed: int = 1) -> None:
    """Write daily bars that open at the previous close, so that an order priced from that close fills."""
    lines = ["date,instrument,open,high,low,close,volume"]
    for at, symbol in enumerate(symbols):
        closes = 10 + np.random.default_rng([seed, at]).uniform(0, 2, HISTORY + 100)
        for day, (first, last) in enumerate(zip([11.0, *closes], closes, strict=False)):
            prices = ",".join(f"{price:.3f}" for price in (first, max(first, last), min(first, last), last))
            lines.append(f"{date(2015, 1, 1) + timedelta(day)},{symbol},{prices},1000000")
    file.write_text("\n".join(lines) + "\n", encoding="utf-8")


@asynccontextmanager
async def exchange(folder: Path, *arguments: str, client: str = "binance", seed: int = 1) -> AsyncIterator[Venue]:
    """Run an exchange with daily bars, and write `live.toml` for it."""
    write_prices(folder / "prices.csv", ("AAAUSDT", "BBBUSDT", "CCCUSDT"), seed)
    (folder / "cross.py").write_text(STRATEGY, encoding="utf-8")
    arguments += ("--bar", "1d", "--data", str(folder / "prices.csv"), "--from", str(HISTORY), "--balance", "USDT=5000")
    async with running_exchange(folder / f"exchange-{seed}", *arguments) as (venue, address):
        settings = {
            "market": f"{client}:CCC/USDT,AAA/USDT,BBB/USDT",
            "market_address": f"http://{address}",
            "venue_address": f"ws://{address}",
            "venue_keys": str(venue.settings.keys_file),
            "step": "1d",
            "strategy": str(folder / "cross.py"),
            "strategy_parameters": "bars=3",
            "capital": 2_000,
        }
        text = "".join(f"{name} = {json.dumps(value)}\n" for name, value in settings.items())
        (folder / "live.toml").write_text(text, encoding="utf-8")
        yield venue


async def backtest(folder: Path, flags: dict[str, Any] | None = None, **request: Any) -> tuple[BacktestOutcome, str]:
    """Backtest `live.toml`, and return the outcome with everything that the user reads before it."""
    printed = io.StringIO()
    settings = backtest_settings(folder / "live.toml", **(flags or {}))
    outcome, _ = await asyncio.to_thread(carry_out, Request(settings, **request), Console(file=printed))
    return outcome, printed.getvalue() + "\n".join(outcome.warnings)


def accepted_orders(venue: Venue) -> list[OrderAccepted]:
    events = read_events(journal_path(venue.settings.directory))
    return [event for event in events if isinstance(event, OrderAccepted)]


@pytest.mark.virtual
def test_a_backtest_of_the_swarms_file_and_period_gives_the_swarms_orders(tmp_path: Path) -> None:
    steps = 12

    async def trade() -> None:
        async with exchange(tmp_path) as venue:
            # `tradetui run` would take the starting cash from `capital`.
            session = await new_session(tmp_path, starting_cash=2_000, **read_toml(tmp_path / "live.toml"))
            async with attached_to_new_processes(session) as client:
                swarm = VirtualSwarm(session, client, RUNNING_MACHINE.get())
                await until(lambda: has_started(swarm.snapshot()), what="the end of the start-up")
                await until(lambda: swarm.snapshot().venue is VenueState.CONNECTED, what="the venue")
                await until(lambda: swarm.snapshot().leader is not None, what="the leader's status")
                for _ in range(steps + 1):
                    swarm.skip_to_close(0.5)
                    await swarm.cycles(1)
                    await until(lambda: not swarm.snapshot().results.orders_open, what="the end of the orders")
            await asyncio.sleep(3)  # The last bar is final only after `BEHIND_MS`.
            market = live_market(session)
            start = format_time(market.opening_ms(0) * 10**6, TimeForm.DATE)
            outcome, _ = await backtest(tmp_path, start=start)
            sent = [(market.step_at(each.time_ms) - 1, each.instrument, each.side) for each in accepted_orders(venue)]
            tested = outcome.orders[["step", "instrument", "side"]].tolist()
            # The backtest's last bar closes all positions.
            assert len(outcome.period) == steps + 1
            assert sorted(each for each in tested if each[0] < steps) == sorted(e for e in sent if e[0] < steps)
            # The orders of the third symbol would be worth 4, and the exchange's minimum is 5.
            assert {each[1:] for each in sent} == {(0, 1), (0, -1), (1, 1), (1, -1)}
            assert outcome.data.spec.traded == market.traded

    asyncio.run(trade())


@pytest.mark.virtual
@pytest.mark.parametrize("client", ["binance", "binanceus"])
def test_the_history_arrives_in_pages_despite_a_rate_limit_and_then_works_offline(tmp_path: Path, client: str) -> None:
    async def download() -> None:
        async with exchange(tmp_path, client=client) as venue:
            venue.settings.keys_file.unlink()
            venue.control.inject("throttle 20s")
            online, said = await backtest(tmp_path)
            assert "; trying again in " in said
            assert "less history than the default of 10,000 bars needs" in said
            assert "a fee of 10 bps is assumed" in said
            assert venue.control.status()["bans"] == 0
            assert accepted_orders(venue) == []
        recorded = np.loadtxt(tmp_path / "prices.csv", delimiter=",", skiprows=1, usecols=5).reshape(3, -1)
        assert np.array_equal(online.data.closes(0, online.period.stop), recorded[:, :HISTORY])
        assert online.curve.equity[0] == 2_000
        offline, said = await backtest(tmp_path, start=online.dates[0], until=online.dates[1])
        assert "cached bars and order rules are used" in said
        assert offline.figures() == online.figures()
        assert (await backtest(tmp_path))[0].figures() == online.figures()
        with pytest.raises(ConfigError, match="the cache lacks a part of the bars"):
            await backtest(tmp_path, until="2200-01-01")

    asyncio.run(download())


@pytest.fixture
def _interruptible() -> Iterator[None]:
    """Let SIGINT raise KeyboardInterrupt, although a shell's background job ignores it."""
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, before)


@pytest.mark.slow
@pytest.mark.usefixtures("_interruptible")
def test_an_interrupted_download_continues(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    request_bars = BinanceMarket.bars
    pages = []

    async def interrupt_the_fifth(source: BinanceMarket, instrument: int, from_ms: int, count: int) -> Any:
        pages.append(instrument)
        if len(pages) == 5:
            signal.pthread_kill(main_thread, signal.SIGINT)
            await asyncio.Event().wait()
        return await request_bars(source, instrument, from_ms, count)

    main_thread = threading.get_ident()
    monkeypatch.setattr(BinanceMarket, "bars", interrupt_the_fifth)
    with exchange_in_thread(tmp_path):
        with pytest.raises(KeyboardInterrupt):
            tradetui.backtest(config=tmp_path / "live.toml")
        result = tradetui.backtest(config=tmp_path / "live.toml", grid={"bars": [2, 3]}, processes=2)
    # Each symbol has three pages. A cached symbol is checked with a page that begins among its newest bars.
    assert pages == [0, 0, 0, 1, 1, *(0, 1), 1, 2, 2, 2]
    assert [trial["error"] for trial in result.summary["grid"]["trials"]] == ["", ""]
    assert result.summary["starting_equity"] == 2_000
    assert result.orders > 0


@contextmanager
def exchange_in_thread(folder: Path) -> Iterator[None]:
    """Run `exchange` on another thread, because only the main thread receives an interrupt."""
    with asyncio.Runner() as runner:
        running = AsyncExitStack()
        runner.run(running.enter_async_context(exchange(folder)))
        loop = runner.get_loop()
        thread = threading.Thread(target=loop.run_forever)
        thread.start()
        try:
            yield
        finally:
            loop.call_soon_threadsafe(loop.stop)
            thread.join()
            runner.run(running.aclose())


@pytest.mark.virtual
def test_a_file_replaces_the_history_under_the_exchanges_names_and_rules(tmp_path: Path) -> None:
    write_prices(tmp_path / "own.csv", ("AAA_USDT", "BBB_USDT", "CCC_USDT", "DDD_USDT"), seed=5)
    write_prices(tmp_path / "other.csv", ("X", "Y", "Z"))
    own = (tmp_path / "own.csv").read_text(encoding="utf-8")

    async def test() -> None:
        async with exchange(tmp_path):
            flags = {"data": tmp_path / "own.csv", "venue_fee_bps": 4}
            outcome, said = await backtest(tmp_path, flags, start="2021-01-01")
            assert outcome.data.spec.symbols == ("AAAUSDT", "BBBUSDT", "CCCUSDT")
            assert set(orders_of(outcome, "instrument")) == {("AAAUSDT",), ("BBBUSDT",)}
            assert (outcome.fee_bps, outcome.curve.equity[0], outcome.dates[0]) == (4, 2_000, "2021-01-01")
            assert "fee" not in said
            cheap = tmp_path / "cheap.csv"  # Today's tick would round these prices to a few values.
            cheap.write_text(re.sub(r"\d+\.\d+", lambda price: f"{float(price[0]) / 1_000:.7f}", own), encoding="utf-8")
            scaled, _ = await backtest(tmp_path, flags | {"data": cheap}, start="2021-01-01")
            assert scaled.data.closes(0, 1)[0] == pytest.approx(outcome.data.closes(0, 1)[0] / 1_000, rel=2e-4)
            outcome, said = await backtest(tmp_path, {"data": tmp_path / "other.csv"}, start="2021-01-01")
            assert "without the exchange's order rules" in said
            assert set(orders_of(outcome, "instrument")) == {("X",), ("Y",), ("Z",)}

    asyncio.run(test())


@pytest.mark.virtual
def test_a_period_or_a_symbol_that_the_exchange_lacks_is_refused(tmp_path: Path) -> None:
    async def test() -> None:
        async with exchange(tmp_path):
            for flags, request, cause in (
                ({}, {"start": "2200-01-01"}, "leave no bars to trade"),
                ({}, {"until": "1990-01-01"}, "has no 1d bars of AAAUSDT"),
                ({"step": "1s"}, {"start": "2020-01-01"}, "choose a later --from"),
                ({"market": "binance:DDDUSDT"}, {}, "no symbol DDDUSDT"),
            ):
                with pytest.raises(ConfigError, match=cause):
                    await backtest(tmp_path, flags, **request)

    asyncio.run(test())
