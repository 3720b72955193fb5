"""A process keeps up with its exchange: what the stream leaves out is asked for, and nothing before its time."""

from __future__ import annotations

import asyncio
from itertools import pairwise
from random import Random

import numpy as np
import pytest

from core.market.live import bar_feed, link
from core.market.live.bar_feed import BarFeed
from core.market.live.books import LiveBooks
from core.market.live.live_bars import LiveBars
from core.market.live.source import OpenedBar, SourceError
from tests.support.market.live_exchange import STEP_MS, Exchange, market_now
from tests.support.market.scripted_market import until_complete


def parts(steps_ago: int, untraded: frozenset[tuple[int, int]] = frozenset()) -> tuple[BarFeed, LiveBars, Exchange]:
    market = market_now(steps_ago)
    exchange, bars = Exchange(market, untraded), LiveBars(np.full((400, 2, 5), 90))
    return BarFeed(market, exchange, bars, lambda text: None), bars, exchange


def test_what_was_missed_is_asked_for_and_a_bar_without_a_trade_repeats_the_close() -> None:
    async def sitting() -> None:
        feed, bars, exchange = parts(20, frozenset({(1, 4), (1, 5)}))
        running = asyncio.create_task(feed.run())
        step = feed.newest_closed() - 2
        assert await until_complete(feed, step, exchange.market.closing_ms(step + 10))
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        table = bars.table(bars.first, bars.first + step + 1)
        assert table[:, 0, 3].tolist() == [100 + at for at in range(step + 1)]
        assert table[3:7, 1].tolist() == [[113] * 4 + [1], [113] * 4 + [0], [113] * 4 + [0], [116] * 4 + [1]]

    asyncio.run(sitting())


def test_a_wait_that_began_by_a_wrong_clock_ends_when_the_clock_is_corrected() -> None:
    async def sitting() -> None:
        feed, _, exchange = parts(600)
        step = feed.newest_closed() + 1
        waiting = asyncio.create_task(feed.until_settled(step, exchange.market.closing_ms(step + 1)))
        await asyncio.sleep(0)
        exchange.clock.heard(exchange.market.start_ms)
        feed.woken()
        assert not await asyncio.wait_for(waiting, 60)

    asyncio.run(sitting())


def test_a_bar_of_the_stream_wakes_who_waits_for_it_and_is_not_asked_for() -> None:
    async def sitting() -> None:
        feed, _, exchange = parts(1)
        running = asyncio.create_task(feed.run())
        await asyncio.sleep(0)
        assert exchange.teller is not None
        assert not await until_complete(feed, 0, exchange.market.closing_ms(0) - 500), "half of it is there, at most"
        waiting = asyncio.create_task(until_complete(feed, 0, exchange.market.closing_ms(20)))
        for instrument in (0, 1):
            await asyncio.sleep(0)
            assert not waiting.done()
            exchange.teller.closed(instrument, exchange.bar(0, instrument))
        assert await waiting
        assert exchange.asked == []
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    asyncio.run(sitting())


@pytest.mark.slow
def test_a_refusal_is_obeyed_by_requests_and_by_links(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(link, "FIRST_WAIT_S", 0.01)
    monkeypatch.setattr(bar_feed, "LOOK_S", 0.01)

    async def sitting() -> None:
        feed, _, exchange = parts(20)
        exchange.refusal = SourceError("too many requests", wait_s=0.7)
        running = asyncio.create_task(feed.run())
        while min(len(exchange.links), len(exchange.asked)) < 2:
            await asyncio.sleep(0.01)
        assert feed.problem == "too many requests"
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        asked = [at for *_, at in exchange.asked]
        for times in (exchange.links, asked):
            assert all(after - before >= 0.69 for before, after in pairwise(times))

    asyncio.run(sitting())


def test_a_book_counts_while_its_link_says_anything(monkeypatch: pytest.MonkeyPatch) -> None:
    exchange = Exchange(market_now(1))
    clock = [100.0]
    monkeypatch.setattr("core.market.live.books.time.monotonic", lambda: clock[0])
    books = LiveBooks(exchange, 2, 1, STEP_MS, lambda text: None)
    assert books.middle(0) is None
    books._heard()
    books._told(0, [(99, 5)], [(102, 5)])
    assert (books.middle(0), books.middle(1)) == (100.5, None)
    clock[0] += 1.9
    books._heard()
    clock[0] += 1.9
    assert books.middle(0) == 100.5
    clock[0] += 0.2
    assert (books.middle(0), books.book(0)) == (None, ((), ()))
    books._heard()
    assert books.middle(0) == 100.5
    books._lost("cut")
    books._heard()
    assert books.middle(0) is None, "what changed while the link was away was not told"


@pytest.mark.parametrize("seed", range(30))
def test_bars_that_arrive_together_have_the_same_effect_as_single_bars(seed) -> None:
    random, market = Random(seed), market_now(0)
    exchange, now_ms = Exchange(market), market.start_ms
    exchange.clock.now_ms = lambda: now_ms
    stores = [LiveBars(np.full((400, 2, 5), 90)) for _ in range(2)]
    single, together = feeds = [BarFeed(market, exchange, bars, lambda text: None, history=3) for bars in stores]
    for current in range(40):
        for delay_ms in (5, 10, 400):
            now_ms = market.closing_ms(current) + delay_ms
            opening_ms = market.opening_ms(current + random.choice([0] * 8 + [-1, 1])) + random.choice([0] * 20 + [7])
            instruments = random.sample(range(2), random.choice([1, 2, 2]))
            burst = {at: (*[random.randrange(20)] * 4, random.randrange(-1, 9)) for at in instruments}
            together.closed_together(opening_ms, burst)
            for at, bar in burst.items():
                single.closed(at, OpenedBar(opening_ms, bar))
            is_carried, seen = random.random() < 0.3, []
            for feed, bars in zip(feeds, stores, strict=True):
                if is_carried:
                    feed.carry(current)
                states = [
                    (bars.bar(bars.first + step, at), feed.is_ready(step, at), feed.punctuality.was_on_time(step, at))
                    for step in range(max(0, current - 2), current + 2)
                    for at in range(2)
                ]
                seen.append((states, feed.is_settled(current), bars.take_revised()))
            assert seen[0] == seen[1]
