"""`tradetui bench probe`, cut short."""

from __future__ import annotations

import asyncio

import pytest

from core.bench.probe import cost
from core.bench.published.page import SECTIONS
from core.profiling.wire import Config
from core.runtime.session import SessionError

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("style", "config"), [("functions", cost.NAMED), ("coroutines", cost.AWAITED), ("marks", Config())]
)
def test_each_style_of_the_workload_is_timed_completely(style: str, config: Config) -> None:
    assert cost.measure(cost.Job(style, 20, 10, 1, 5, config))["cpu_s"] > 0


def test_a_run_that_the_probe_did_not_time_is_no_result() -> None:
    with pytest.raises(SessionError, match="did not time all"):
        cost.measure(cost.Job("coroutines", 20, 10, 1, 5, cost.NAMED))


def test_every_row_has_a_place_on_the_benchmark_page() -> None:
    rows = [row for case in cost.CASES.values() for row in asyncio.run(case(6, 0.1, cost.has_otel()))]
    (section,) = (section for section in SECTIONS if section.heading == "The probe")
    assert len(rows) == 8 + cost.has_otel()
    assert [row.name for row in rows if section.title_of(row.name) is None] == []
