"""The estimate of an exchange's clock, while either clock is wrong, jumps or drifts."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from core.market.live import exchange_clock
from core.market.live.exchange_clock import ExchangeClock

START_MS = 1_700_000_000_123


class World:
    """A machine, an exchange, and a process that listens to the exchange as `keeping_time` does."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self.elapsed_ms = self.machine_ahead_ms = self.exchange_ahead_ms = self.requests = 0
        fake = SimpleNamespace(
            monotonic=lambda: 500 + self.elapsed_ms / 1e3,
            time_ns=lambda: (START_MS + self.elapsed_ms + self.machine_ahead_ms) * 1_000_000,
        )
        patch.setattr(exchange_clock, "time", fake)
        self.clock = ExchangeClock()

    @property
    def exchange_ms(self) -> int:
        return START_MS + self.elapsed_ms + self.exchange_ahead_ms

    @property
    def error_ms(self) -> int:
        return self.clock.now_ms() - self.exchange_ms

    def run(self, seconds: int, *, delay_ms: int = 20, drift_ms_per_s: int = 0) -> None:
        for _ in range(4 * seconds):
            self.elapsed_ms += 250
            self.exchange_ahead_ms += drift_ms_per_s // 4
            self.clock.heard(self.exchange_ms - delay_ms)
            if self.clock.begin_check():
                self.requests += 1
                self.clock.measured(self.exchange_ms - 20, 500 + (self.elapsed_ms - 40) / 1e3)


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    return World(monkeypatch)


@pytest.mark.parametrize("ahead_ms", [1_500, -1_500, 300_000, -300_000])
def test_setting_the_machines_clock_changes_the_skew_but_not_the_time(world: World, ahead_ms: int) -> None:
    world.run(2)
    assert (world.clock.skew_ms, world.clock.is_skewed) == (0, False)
    world.machine_ahead_ms = ahead_ms
    assert -22 <= world.error_ms <= 0
    assert (world.clock.skew_ms, world.clock.is_skewed) == (pytest.approx(ahead_ms, abs=22), True)
    world.machine_ahead_ms = 0
    assert (world.clock.skew_ms, world.clock.is_skewed) == (0, False)


@pytest.mark.parametrize("drift_ms_per_s", [-100, 100])
def test_a_drifting_exchange_is_followed(world: World, drift_ms_per_s: int) -> None:
    world.run(5)
    errors = []
    for _ in range(30):
        world.run(1, drift_ms_per_s=drift_ms_per_s)
        errors.append(abs(world.error_ms))
    assert max(errors) <= 250


def test_a_slow_stream_is_no_skew_and_causes_few_requests(world: World) -> None:
    world.run(300)
    assert world.requests == 10
    world.run(300, delay_ms=3_000)
    assert (abs(world.error_ms) <= 22, world.clock.is_skewed) == (True, False)
    assert world.requests <= 10 + 300 // 4 + 1


def test_a_skew_near_the_limit_does_not_flap(world: World) -> None:
    world.run(1)
    seen = []
    for world.machine_ahead_ms in (900, 1_100, 900, 1_100, 600, 400, 900):
        seen.append(world.clock.is_skewed)
    assert seen == [False, True, True, True, True, False, False]


def test_a_time_in_whole_seconds_is_no_skew(world: World) -> None:
    world.elapsed_ms = 1_200 - START_MS % 1_000
    world.clock.measured(START_MS - START_MS % 1_000, 500 + (world.elapsed_ms - 300) / 1e3)
    assert (world.error_ms, world.clock.skew_ms, world.clock.is_skewed) == (-1_200, 0, False)


def test_a_small_correction_never_moves_the_time_backwards(world: World) -> None:
    world.run(1)
    before_ms = world.clock.now_ms()
    world.clock.measured(world.exchange_ms - 150, 500 + world.elapsed_ms / 1e3)
    assert world.clock.now_ms() == before_ms
    world.elapsed_ms += 1_000
    assert world.error_ms == pytest.approx(-150, abs=1)


def test_one_message_from_the_future_does_not_move_the_time(world: World) -> None:
    world.run(2)
    world.clock.heard(world.exchange_ms + 3_600_000)
    assert -22 <= world.error_ms <= 0


def test_a_jump_of_the_exchanges_clock_counts_once_a_request_confirms_it(world: World) -> None:
    world.run(10)
    world.exchange_ahead_ms = 3_600_000
    world.run(1)
    assert -22 <= world.error_ms <= 0


def test_the_time_passes_while_the_machine_is_suspended(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    world.run(2)
    suspended_s = exchange_clock._suspended_s() + 600
    monkeypatch.setattr(exchange_clock, "_suspended_s", lambda: suspended_s)
    world.machine_ahead_ms = world.exchange_ahead_ms = 600_000
    assert abs(world.error_ms) < 1_000
    world.run(2)
    assert (abs(world.error_ms) < 1_000, world.clock.is_skewed) == (True, False)


def test_a_response_from_before_a_suspend_does_not_set_the_clock_back(world, monkeypatch) -> None:
    world.run(2)
    asked_s = exchange_clock.time.monotonic()
    response_ms = world.exchange_ms
    suspended_s = exchange_clock._suspended_s() + 600
    monkeypatch.setattr(exchange_clock, "_suspended_s", lambda: suspended_s)
    world.machine_ahead_ms = world.exchange_ahead_ms = 600_000
    world.elapsed_ms += 5
    world.clock.measured(response_ms, asked_s)
    assert abs(world.error_ms) < 1_000
