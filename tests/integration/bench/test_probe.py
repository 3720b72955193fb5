"""`python -m tests.bench probe`, cut short."""

from __future__ import annotations

import asyncio
import shutil

import pytest

from core.lab.bench.published.page import sections_of
from core.observe.program.wire import Config
from core.session.store import SessionError
from tests.bench.probe import cost, overhead

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("style", "config"), [("functions", cost.NAMED), ("coroutines", cost.AWAITED), ("marks", Config())]
)
def test_each_style_of_the_workload_is_timed_completely(style: str, config: Config) -> None:
    assert cost.measure(cost.Job(style, 20, 10, 1, 5, config))["cpu_s"] > 0


def test_a_run_that_the_probe_did_not_time_is_no_result() -> None:
    with pytest.raises(SessionError, match="did not time all"):
        cost.measure(cost.Job("coroutines", 20, 10, 1, 5, cost.NAMED))


def test_turns_that_the_probe_did_not_time_are_no_result(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cost, "SEARCH_S", 0.0)
    monkeypatch.setattr(cost, "SEARCHING", cost.AWAITED)
    with pytest.raises(SessionError, match="did not time all"):
        asyncio.run(cost.cycle_rows(6, 0.01, False))


def test_an_overhead_without_timed_stages_is_no_result(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(overhead, "WARM_UP_S", 0.0)
    monkeypatch.setattr(overhead, "CONFIG", Config(cycles=("sliced:step",), find=False))
    with pytest.raises(SessionError, match="did not time all"):
        asyncio.run(overhead.overhead_rows(6, 0.01, False))


@pytest.mark.full  # It runs the whole benchmark; the tests above run its parts.
def test_every_row_has_a_place_on_the_benchmark_page(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cost, "SEARCH_S", 0.0)
    monkeypatch.setattr(overhead, "WARM_UP_S", 0.0)
    rows = [row for case in cost.CASES.values() for row in asyncio.run(case(6, 0.01, cost.has_otel()))]
    assert len(rows) == 9 + 3 * len(overhead.SHAPES) + cost.has_otel() + bool(shutil.which("py-spy"))
    (section,) = sections_of(rows, added={})
    assert section.startswith("## The probe")
