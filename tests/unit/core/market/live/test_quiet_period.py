"""Periodic work avoids the close of a bar, and still gets its turn."""

import asyncio
import time

import pytest

from core.market.live.quiet_period import AWAKE_S, QuietPeriod


def period_at(step_ms, now_ms):
    quiet = QuietPeriod()
    quiet.follow(step_ms, lambda: now_ms)
    return quiet


@pytest.mark.parametrize(("delay_s", "extended_s"), [(0.04, 0.04), (0.06, 0.25), (0.1, 0.25), (0.3, 0.3), (1.1, 1.25)])
def test_a_delay_ends_outside_the_quiet_period(delay_s, extended_s):
    assert period_at(1_000, 7_900).extend(delay_s) == pytest.approx(extended_s)


@pytest.mark.parametrize("step_ms", [10, 100, 1_000, 7_000, 60_000, 86_400_000])
def test_four_fifths_of_the_time_stay_free_and_no_wait_is_long(step_ms):
    waits_s = [period_at(step_ms, now_ms + 0.25).left_s() for now_ms in range(min(step_ms, 60_000))]
    assert waits_s.count(0) >= 0.8 * len(waits_s)
    assert 0 < max(waits_s) <= 0.2


def test_a_daily_close_is_quiet_in_any_time_zone():
    assert period_at(86_400_000, 5 * 3_600_000 + 45 * 60_000).left_s() > 0


def test_nothing_waits_without_a_live_market():
    quiet = period_at(1_000, 0)
    quiet.clear()
    assert quiet.extend(0.1) == QuietPeriod().extend(0.1) == 0.1


@pytest.mark.virtual
@pytest.mark.parametrize(
    ("step_ms", "now_ms", "rests"),
    [
        (60_000, 30_000, True),
        (60_000, 58_000, False),
        (60_000, 62_000, False),
        (30_000, 15_000, False),
        (3_600_000, 60_000, True),
        (86_400_000, 5 * 3_600_000 + 45 * 60_000, False),
    ],
)
def test_a_process_rests_only_between_the_closes_of_long_bars(step_ms, now_ms, rests):
    quiet = period_at(step_ms, now_ms)
    assert not quiet.is_resting
    time.sleep(AWAKE_S + 1)
    assert quiet.is_resting == rests


@pytest.mark.virtual
def test_a_pause_at_rest_lasts_a_second_unless_the_process_is_roused():
    async def pause_s(quiet):
        began_s = time.monotonic()
        await quiet.sleep(0.1)
        return time.monotonic() - began_s

    async def pauses_s():
        quiet = period_at(3_600_000, 30_000)
        await asyncio.sleep(AWAKE_S + 1)
        await quiet.sleep(0.1)
        asyncio.get_running_loop().call_later(1.3, quiet.rouse)
        return [await pause_s(quiet) for _ in range(3)]

    assert asyncio.run(pauses_s()) == pytest.approx([1.0, 0.3, 0.1], abs=0.01)
