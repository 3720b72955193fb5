"""Periodic work avoids the close of a bar, and still gets its turn."""

import pytest

from core.market.live.quiet_period import QuietPeriod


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
