"""`market.csv` holds the exchange's bars, confirmed empty ones, and lines without prices; never an invented bar."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from core.market.live.live_market import LiveMarket
from core.market.live.market_file import NAME, MarketFile
from core.market.load import load_market
from core.observe.recorder.market_keeper import StepWriter
from tests.support.market.bad_day import HISTORY_ROWS, BadDayExchange, true_bar
from tests.support.simulation.virtual_network import run_virtually

pytestmark = pytest.mark.slow
Wait = Callable[[int], Awaitable[None]]


def stored_bars(path: Path, market: LiveMarket) -> list[list[tuple[int, ...] | None]]:
    """Return the file's bars from step 0 on, in ticks and lots; None for an unknown bar."""
    steps: dict[str, list[tuple[int, ...] | None]] = {}
    for line in path.read_text(encoding="utf-8").splitlines()[1:]:
        time_ns, symbol, *values = line.split(",")
        at = market.traded.symbols.index(symbol)
        units = [market.traded.tick_sizes[at]] * 4 + [market.traded.lot_sizes[at]]
        if int(time_ns) > market.start_ms * 10**6:
            bar = tuple(round(float(value) / unit) for value, unit in zip(values, units, strict=True) if value)
            steps.setdefault(time_ns, []).append(bar or None)
    return list(steps.values())


def recorded(
    folder: Path, script: Callable[[BadDayExchange, Wait], Awaitable[None]], steps_ago: int = 0
) -> tuple[list[str], list[str]]:
    """Return each symbol's line of steps (`t` traded, `e` empty, `?` unknown), and the warnings."""
    warnings: list[str] = []

    async def main() -> BadDayExchange:
        exchange = BadDayExchange(steps_ago=steps_ago)
        feed, bars = exchange.feed(lambda: file.next_step)
        file = MarketFile(folder / NAME, exchange.market, bars.marked(0, bars.first))
        writer = StepWriter(exchange.market, bars, feed, file, warnings.append)
        running = asyncio.create_task(feed.run())

        async def wait(seconds: int) -> None:
            for _ in range(seconds):
                await asyncio.sleep(1.0)
                writer.write()

        await asyncio.sleep(0.05 if steps_ago else 1.5)
        await script(exchange, wait)
        running.cancel()
        writer.write(is_last=True)
        file.close()
        return exchange

    steps = stored_bars(folder / NAME, run_virtually(main()).market)
    lines = ["", ""]
    last_closes = [true_bar(-1, at)[3] for at in range(2)]
    for step, row in enumerate(steps):
        for at, bar in enumerate(row):
            lines[at] += {true_bar(step, at): "t", (*[last_closes[at]] * 4, 0): "e", None: "?"}[bar]
            last_closes[at] = bar[3] if bar else last_closes[at]
    return lines, warnings


def test_bars_that_a_lagging_database_has_not_got_yet_are_requested_again(tmp_path: Path) -> None:
    async def script(exchange: BadDayExchange, wait: Wait) -> None:
        exchange.is_streaming, exchange.lag_ms = False, 3_000
        await wait(30)
        assert len(exchange.requests) <= 20

    lines, warnings = recorded(tmp_path, script)
    assert min(map(len, lines)) >= 20
    assert (set("".join(lines)), warnings) == ({"t"}, [])


def test_bars_that_the_exchange_has_forgotten_stay_unknown(tmp_path: Path) -> None:
    async def script(exchange: BadDayExchange, wait: Wait) -> None:
        exchange.memory_steps = 720
        await wait(2)

    (first, second), warnings = recorded(tmp_path, script, steps_ago=880)
    assert first == second == "?" * 159 + "t" * 722
    assert [text.split(";")[0] for text in warnings] == [
        f"{symbol}: the exchange supplied no bar for step 0" for symbol in ("AAA", "BBB")
    ]


def test_steps_between_two_listed_bars_are_empty(tmp_path: Path) -> None:
    async def script(exchange: BadDayExchange, wait: Wait) -> None:
        exchange.has_bar = lambda step, at: at == 0 or not 2 <= step < 12
        await wait(15)

    assert recorded(tmp_path, script) == (["t" * 15, "tt" + "e" * 10 + "ttt"], [])


@pytest.mark.parametrize("status", ["BREAK", "gone", ""])
def test_a_symbol_without_bars_does_not_hold_up_the_file_and_the_file_can_be_traded(
    tmp_path: Path, status: str
) -> None:
    async def script(exchange: BadDayExchange, wait: Wait) -> None:
        await wait(2)
        exchange.halt(1, status)
        await wait(100)
        assert len(stored_bars(tmp_path / NAME, exchange.market)) >= 40
        assert len(exchange.requests) <= 8
        assert exchange.readings <= 20

    (first, second), warnings = recorded(tmp_path, script)
    assert (first, second, len(warnings)) == ("t" * 102, "tt" + "?" * 100, 1)
    assert len(load_market(tmp_path / NAME).ts_ns) == HISTORY_ROWS + 2
    assert len(load_market(tmp_path / NAME, None, "gaps=carry").ts_ns) == HISTORY_ROWS + 102


def test_an_outage_leaves_nothing_unknown(tmp_path: Path) -> None:
    async def script(exchange: BadDayExchange, wait: Wait) -> None:
        exchange.is_streaming, exchange.failing = False, {0, 1}
        await wait(200)
        exchange.is_streaming, exchange.failing = True, set()
        await wait(3)

    assert recorded(tmp_path, script) == (["t" * 203] * 2, [])
