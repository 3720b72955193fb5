"""Which cycles count as overdue, where they are said to be, and which are kept."""

from __future__ import annotations

import pytest

from core.model.hangs import Hang, HangState
from core.model.traced_cycles import PROGRAM, CycleCause
from core.timing.hangs.log import HANGS_KEPT, HangLog, UsualPauses, UsualTimes
from core.timing.probe.agent.waits import Wait


def usual_times(*times_ms: float) -> UsualTimes:
    usual = UsualTimes()
    for ms in times_ms:
        usual.add(ms)
    return usual


def sighting(ms: float, *stack: str) -> Hang:
    return Hang(PROGRAM, 7, 0, ms, CycleCause.COMPUTING, stack)


@pytest.mark.parametrize(
    ("earlier_ms", "limit_ms"),
    [((), 1_000), ((10, 10, 600_000), 1_000), ((30_000,), 60_000), ((10, 10, 4_000) * 5, 6_000)],
)
def test_the_limit_follows_the_usual_cycles_but_not_a_single_hang(earlier_ms: tuple[int, ...], limit_ms: int) -> None:
    log = HangLog()
    log.see(7, sighting(limit_ms - 1), usual_times(*earlier_ms))
    assert not log.hangs
    log.see(7, sighting(limit_ms), usual_times(*earlier_ms))
    assert [each.ms for each in log.open] == [limit_ms]


@pytest.mark.parametrize(("second_ms", "listed"), [(5_000, 0), (10, 1)])
def test_a_long_first_cycle_is_judged_by_the_later_ones(second_ms: int, listed: int) -> None:
    log = HangLog()
    usual = UsualTimes()
    log.see(1, sighting(4_900), usual)
    log.end(1, HangState.ENDED, 5_000)
    usual.add(5_000)
    usual.add(second_ms)
    assert len(log.hangs) == listed


def test_recurring_heavy_work_becomes_usual_only_in_its_own_function() -> None:
    log = HangLog()
    for cycle, place in enumerate(["bot:candle:3"] * 6 + ["bot:fetch:9"]):
        log.see(cycle, sighting(3_000, place), usual_times(10))
        log.end(cycle, HangState.ENDED)
    assert [each.where for each in log.hangs] == ["bot:candle:3"] * 3 + ["bot:fetch:9"]


def test_an_endless_loop_is_named_rather_than_its_helpers_or_earlier_work() -> None:
    log = HangLog()
    log.see(7, sighting(500, "bot:prepare:1", "bot:step:19"), usual_times(10))
    for helper in ("bot:price:3", "bot:error:5") * 3:
        log.see(7, sighting(2_000, helper, "bot:solve:9", "bot:step:20"), usual_times(10))
    assert log.open[0].stack == ("bot:solve:9", "bot:step:20")


def test_a_long_hang_is_reported_once_and_keeps_few_sightings() -> None:
    reported: list[Hang] = []
    log = HangLog(reported.append)
    for hours in range(1, 200):
        log.see(7, sighting(hours * 3.6e6), usual_times(10))
    assert len(reported) == 1
    assert len(log._watched[7].sightings) < 50


def test_the_latest_and_the_longest_hangs_are_kept() -> None:
    log = HangLog()
    for seconds in range(40, 1, -1):
        log.see(seconds, sighting(1e3 * seconds), usual_times(10))
        log.end(seconds, HangState.FAILED)
    assert [each.ms / 1e3 for each in log.hangs] == [*range(40, 41 - HANGS_KEPT, -1), 2]


@pytest.mark.parametrize(
    ("earlier_s", "pause_s", "wait", "is_unusual"),
    [
        pytest.param([0.15] * 30, 5, Wait.NETWORK, True, id="dead feed"),
        pytest.param([0.15] * 500, 5, Wait.SLEEP, True, id="dead feed that is polled"),
        pytest.param([0.1] * 50 + [4], 11, Wait.NETWORK, False, id="irregular feed"),
        pytest.param([], 3_600, Wait.LOCK, False, id="first hour"),
        pytest.param([0.001] * 500, 3_600, Wait.NETWORK, False, id="first hour after a backfill"),
        pytest.param([1] * 20, 3_600, Wait.SLEEP, False, id="first hour after a throttled batch"),
        pytest.param([3_600] + [1] * 20, 3_700, Wait.LOCK, False, id="later hour"),
        pytest.param([3_600], 11_000, Wait.LOCK, True, id="missed hours"),
    ],
)
def test_a_pause_is_judged_by_earlier_ones(earlier_s: list[float], pause_s: int, wait: Wait, is_unusual: bool) -> None:
    pauses = UsualPauses()
    for seconds in earlier_s:
        pauses.add(1e3 * seconds)
    assert pauses.is_unusual(1e3 * pause_s, wait) is is_unusual
