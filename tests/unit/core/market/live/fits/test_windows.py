"""A fit's window depends on the exchange's history alone, and not on what a node has seen."""

from __future__ import annotations

import asyncio
import random
import time

import numpy as np
import pytest
from numpy.typing import NDArray

from core.market.events import MarketData
from core.market.live.budget.address_budget import BACKFILL
from core.market.live.fits.listed_bars import ShortHistoryError
from tests.support.market.past_bars import PAGINGS, PastBars
from tests.support.tiers import sized

pytestmark = pytest.mark.virtual


def table(window: MarketData) -> NDArray[np.int64]:
    return np.insert(window.events.rest, 3, window.events.close, axis=2)


async def until_step(past: PastBars, step: int) -> None:
    await asyncio.sleep(past.market.opening_ms(step) / 1e3 - time.time())


@pytest.mark.parametrize("paging", PAGINGS)
def test_a_running_and_a_restarted_node_get_the_exchanges_bars(paging: str) -> None:
    async def compare(seed: int) -> None:
        chance = random.Random(seed)
        omitted = set(chance.sample(range(-400, 2_000), chance.choice([100, 1_200, 2_000])))
        halt = chance.randrange(-100, 100)
        omitted.update(range(halt, halt + 300))
        past = PastBars(paging)
        past.is_listed = lambda instrument, step: not instrument or step not in omitted
        running = past.windows()
        for stop in (-30, 1, 2, 90, 200, 310, 420, 1_500):
            await until_step(past, stop)
            expected = past.expected(stop - 150, stop)
            np.testing.assert_array_equal(table(await running.window(stop, 150)), expected)
            await until_step(past, stop + chance.randrange(60))
            np.testing.assert_array_equal(table(await past.windows().window(stop, 150)), expected)

    for seed in range(sized(1, full=8)):
        asyncio.run(compare(seed))


def test_a_refit_makes_one_request_per_symbol_and_keeps_one_window() -> None:
    async def refit() -> None:
        past = PastBars(now=1_000)
        windows = past.windows()
        await windows.window(-5, 10_000)
        assert past.requests == 2 * 12
        past.requests = 0
        np.testing.assert_array_equal(table(await windows.window(500, 10_000)), past.expected(-9_500, 500))
        assert past.requests == 2
        assert [len(each._steps) for each in windows._listed[10_000]] == [10_000, 10_000]

    asyncio.run(refit())


@pytest.mark.parametrize(("late", "late_s"), [({1}, 40), ({0, 1}, 600)], ids=["one symbol", "all symbols"])
def test_a_late_last_bar_is_awaited(late: set[int], late_s: int) -> None:
    async def wait() -> None:
        past = PastBars()
        await until_step(past, 1)
        due_s = time.time() + late_s
        past.is_listed = lambda instrument, step: instrument not in late or step < 0 or time.time() > due_s
        window = await past.windows().window(1, 20, lambda problem: None)
        assert table(window)[-1, :, 4].all()
        assert not window.remarks

    asyncio.run(wait())


def test_bars_that_were_given_up_or_corrected_are_right_at_the_next_fit() -> None:
    async def refit() -> None:
        past = PastBars(now=10)
        past.is_listed = lambda instrument, step: not instrument or step < 0
        windows = past.windows()
        assert "latest bars of BBB" in (await windows.window(5, 20)).remarks[0]
        past.is_listed = lambda instrument, step: True
        past.volume = 8
        np.testing.assert_array_equal(table(await windows.window(8, 20)), past.expected(-12, 8))

    asyncio.run(refit())


def test_a_response_that_skips_bars_is_reported_and_retried() -> None:
    async def fetch() -> None:
        past = PastBars()
        past.is_listed = lambda instrument, step: past.requests != 2 or step > -20
        problems: list[str] = []
        window = await past.windows().window(-5, 50, problems.append)
        np.testing.assert_array_equal(table(window), past.expected(-55, -5))
        assert problems == ["the exchange's response lacks a bar of AAA that it has listed before"]

    asyncio.run(fetch())


def test_a_delisted_symbol_does_not_prevent_the_fit() -> None:
    past = PastBars()
    past.errors[1] = '{"code":-1121}'
    window = asyncio.run(past.windows().window(-5, 20))
    assert (window.causes == 0).sum(axis=0).tolist() == [20, 0]
    assert "no longer lists BBB" in window.remarks[0]


def test_dropped_bars_are_never_invented_but_the_sessions_own_remain() -> None:
    past = PastBars("newest 720", now=800)
    with pytest.raises(ShortHistoryError, match="lower `fit_history`"):
        asyncio.run(past.windows().window(100, 50, lambda problem: None))
    np.testing.assert_array_equal(table(asyncio.run(past.windows().window(0, 10))), past.expected(-10, 0))


def test_fits_leave_requests_for_late_bars() -> None:
    async def exhaust() -> None:
        source = PastBars().source()
        client = source._client
        for _ in range(700):
            await source.wait_for_spare_budget()
            await client._book("klines", is_repeated=True)
        assert not any(client._budget.pace(BACKFILL, client.limits, 2) for _ in range(200))

    asyncio.run(exhaust())
