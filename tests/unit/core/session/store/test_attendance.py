"""A demonstration is unattended exactly while no monitor holds its lock."""

import pytest

from core.session.settings import Settings
from core.session.store import Session
from core.session.store.attendance import Attendance, runs_endlessly_at_full_speed


@pytest.fixture
def attendance(tmp_path):
    return Attendance(Session(tmp_path))


def test_a_monitor_does_not_turn_a_swarm_into_a_demonstration(attendance):
    with attendance.attending():
        assert not attendance.is_unattended()
    assert not attendance.is_unattended()


def test_a_demonstration_is_unattended_after_its_last_monitor(attendance):
    attendance.require()
    with attendance.attending():
        with attendance.attending():
            assert not attendance.is_unattended()
        assert not attendance.is_unattended()
    assert attendance.is_unattended()


def test_the_file_of_a_killed_monitor_does_not_count(attendance, tmp_path):
    attendance.require()
    (tmp_path / "attendance" / "left-behind").touch()
    assert attendance.is_unattended()


def test_a_swarm_that_was_left_running_on_purpose_needs_no_monitor(attendance):
    attendance.require()
    with attendance.attending():
        attendance.waive()
    assert not attendance.is_unattended()


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, True),
        ({"toggles": "optimised"}, True),
        ({"pace": "20/s"}, False),
        ({"cycles": 5_000}, False),
        ({"market": "binance:BTCUSDT"}, False),
        ({"venue_address": "ws://127.0.0.1:9000"}, False),
    ],
)
def test_only_an_endless_simulation_is_slowed(changes, expected):
    assert runs_endlessly_at_full_speed(Settings().model_copy(update=changes)) is expected
