"""A live cycle's record gets the times since its bar's close, and is published whatever the gateway reports."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import duckdb
import pytest
from prometheus_client.parser import text_string_to_metric_families

from core.model.loop import SWARM_SPANS
from core.model.messages import cycle_from_dict, cycle_to_dict
from core.model.order_times import Acknowledgement
from core.model.records import LIVE_TIMES
from core.node.reporting.http_pages import _Metrics
from core.observe.recorder.cycle_table import columns_of, cycles_of
from core.timing import order_latency
from tests.support.tui.fixtures import FakeSession

CYCLE = replace(FakeSession(cycles=1).cycles[0], step=1, market_ns=10**9, orders_sent=1)
FIRST = Acknowledgement(1, 25.0, 2.0)
TIMED, UNACKNOWLEDGED, UNKNOWN = (8.0, 25.0, 2.0), (8.0, None, None), (None, None, None)


def times(records):
    return [tuple(getattr(record, name) for name in LIVE_TIMES) for record in records]


@pytest.fixture
def play(monkeypatch):
    """Feed cycles of 12 ms that end 20 ms after the close, acknowledgements, and pauses (None) that outlast a hold."""
    monkeypatch.setattr(order_latency, "time", SimpleNamespace(perf_counter_ns=lambda: 12_000_000))
    monkeypatch.setattr(order_latency, "HOLD_S", 0.0)

    async def work(events, is_known):
        published, clock = [], SimpleNamespace(is_known=is_known, now_ns=lambda: 1_020_000_000)
        latency = order_latency.OrderLatency(clock, published.append)
        for event in events:
            if event is None:
                await asyncio.sleep(0.01)
            elif event is FIRST:
                latency.acknowledged(event)
            else:
                latency.add_cycle(event, 0)
        return list(published), latency

    return lambda *events, is_known=True: asyncio.run(work(events, is_known))


@pytest.mark.parametrize(
    ("events", "expected"),
    [
        pytest.param((FIRST, CYCLE), [TIMED], id="synchronous"),
        pytest.param((CYCLE, FIRST), [TIMED], id="asynchronous"),
        pytest.param((CYCLE, None), [UNACKNOWLEDGED], id="silent gateway"),
        pytest.param((replace(CYCLE, orders_sent=0),), [UNACKNOWLEDGED], id="no orders"),
        pytest.param((CYCLE, replace(CYCLE, step=2), FIRST, None), [UNACKNOWLEDGED] * 2, id="overtaken"),
    ],
)
def test_each_record_is_published_once_with_the_known_times(play, events, expected):
    assert times(play(*events)[0]) == expected


def test_the_close_is_unknown_without_the_exchanges_clock(play):
    assert times(play(CYCLE, None, is_known=False)[0]) == [UNKNOWN]


def test_the_metric_counts_an_acknowledgement_that_is_too_late_for_its_record(play):
    latency, metrics = play(CYCLE, None, FIRST)[1], _Metrics()
    metrics.add_histogram("t", "Time.", latency.histogram)
    (family,) = text_string_to_metric_families(metrics.text())
    values = {each.labels.get("le", each.name): each.value for each in family.samples}
    assert [values[key] for key in ("0.02", "0.03", "+Inf", "t_count", "t_sum")] == [0, 1, 1, 1, 0.025]


def test_the_times_survive_the_wire_and_the_recording_and_older_formats_lack_them(play):
    records = [*play(CYCLE, FIRST)[0], *play(CYCLE, None)[0], CYCLE]
    assert not cycle_to_dict(CYCLE).keys() & set(LIVE_TIMES)
    with duckdb.connect() as database:
        database.register("cycles", columns_of([cycle_from_dict(cycle_to_dict(each)) for each in records], SWARM_SPANS))
        columns = database.execute("FROM cycles").fetchnumpy()
    assert times(cycles_of(columns, SWARM_SPANS)) == [TIMED, UNACKNOWLEDGED, UNKNOWN]
    older = {name: values for name, values in columns.items() if name not in LIVE_TIMES}
    assert times(cycles_of(older, SWARM_SPANS)) == [UNKNOWN] * 3
