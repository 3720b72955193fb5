"""Ratios of mean times and their intervals, on real noise in time order."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.order_times import OrderTimes
from core.observe.analysis.stages import WHOLE
from core.observe.analysis.verdict.means import fill_timing, stage_timing
from tests.support.recorded import loads
from tests.support.recorded.noise import recorded_ms
from tests.support.tiers import sized
from tests.support.tui.fixtures import FakeSession

TEMPLATE = FakeSession(cycles=1).cycles[0]
NOISE_MS = recorded_ms().tolist()


def trading(start, count, wait_ms, every=1):
    """Return recorded cycles, of which one in `every` sends an order and waits for it."""
    cycles = []
    for at in range(start, start + count):
        orders = int(at % every == 0)
        wall_ms = NOISE_MS[at] + orders * wait_ms
        cycles.append(replace(TEMPLATE, wall_ms=wall_ms, orders_sent=orders, cpu_ms=NOISE_MS[at] / 2, run_queue_ms=0.0))
    return cycles


@pytest.mark.slow
@pytest.mark.parametrize("load", sized(["changing"], full=[*loads.BUSY_PROCESSES, loads.SLOWED_HOST]))
@pytest.mark.parametrize("row", loads.ROWS)
@pytest.mark.ci_cases("to the fill-changing")
def test_the_intervals_of_a_key_without_effect_contain_one_at_every_moment(load, row):
    cycles = loads.recorded_cycles(load)
    covered = [loads.coverage(cycles, row, after) for after in loads.CYCLES_AFTER]
    assert sum(covered) / len(covered) >= 0.95
    assert min(covered) >= 0.88  # the presses overlap, so one spell can cause a tenth of them to miss


@pytest.mark.slow
@pytest.mark.parametrize("load", ["idle", "steady"])
def test_a_factor_of_two_is_found_unless_the_load_changes(load):
    assert loads.found_share(loads.recorded_cycles(load), 2.0) >= 0.8


def test_a_gain_in_every_fifth_cycle_is_found_with_its_size():
    for at in range(100, 2200, 211):
        before = trading(at - 62, 62, 1000.0, every=5)
        found = stage_timing(WHOLE, before, trading(at, 62, 150.0, every=5))
        assert found.is_faster
        assert found.interval.ratio > 2.0


@pytest.mark.parametrize("every", [5, 20, 50])
def test_a_side_that_has_not_traded_yet_is_not_called_faster(every):
    before = trading(601, 200, 5000.0, every)
    after = trading(801, 4 * every, 5000.0, every)
    assert not any(stage_timing(WHOLE, before, after[:count]).is_sure for count in range(1, len(after)))


def test_a_small_gain_is_clear_if_cycles_mostly_wait():
    assert stage_timing(WHOLE, trading(0, 15, 600.0), trading(15, 15, 500.0)).is_faster


def test_load_that_begins_with_the_key_is_not_blamed_on_the_key():
    before = trading(0, 100, 0.0)
    slower = [replace(each, wall_ms=2 * each.wall_ms) for each in trading(100, 100, 0.0)]
    loaded = [replace(each, run_queue_ms=each.cpu_ms) for each in slower]
    assert stage_timing(WHOLE, before, slower).turned().is_faster
    assert not stage_timing(WHOLE, before, loaded).is_sure


def test_every_order_counts_once_in_the_time_to_the_fill():
    times = (OrderTimes((10.0, 20.0, 30.0)), OrderTimes(), OrderTimes(expired_ms=(940.0,)))
    cycles = [replace(TEMPLATE, order_times=each) for each in times]
    found = fill_timing(cycles[:1], cycles)
    assert (found.before_ms, found.after_ms) == (20.0, 250.0)
    assert fill_timing(cycles[1:2], cycles) is None
