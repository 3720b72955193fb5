"""The clock of processor time and run-queue wait."""

import time

import pytest

from core.timing import processor_time
from core.timing.processor_time import ProcessorClock


def test_a_lap_reports_what_was_added_since_the_last(tmp_path, monkeypatch):
    statistics = tmp_path / "schedstat"
    statistics.write_text("900 2000000 7\n", encoding="ascii")
    monkeypatch.setattr(processor_time, "_SCHEDULER_STATISTICS", str(statistics))
    monkeypatch.setattr(time, "process_time_ns", iter([1_000_000, 4_000_000]).__next__)
    clock = ProcessorClock()
    statistics.write_text("950 7500000 9\n", encoding="ascii")
    assert clock.lap() == (3.0, 5.5)


@pytest.mark.parametrize("content", [None, "0 0 0\n"])
def test_the_wait_is_unknown_where_the_system_does_not_report_it(tmp_path, monkeypatch, content):
    statistics = tmp_path / "schedstat"
    if content is not None:
        statistics.write_text(content, encoding="ascii")
    monkeypatch.setattr(processor_time, "_SCHEDULER_STATISTICS", str(statistics))
    assert ProcessorClock().lap()[1] is None
