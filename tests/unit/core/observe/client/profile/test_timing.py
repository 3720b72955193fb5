from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.node_status import MarketStatus, done
from core.observe.analysis.statistics import span_table
from core.observe.client.profile.timing import next_cycle_s, risk_of_expiry, usual_cycle
from core.session.settings import load_settings
from tests.support.tui.fixtures import FakeSession
from tui.view import ViewBuilder


@pytest.fixture(scope="module")
def snapshot():
    return FakeSession(cycles=220).snapshot()


def with_nodes(snapshot, **changes):
    return replace(snapshot, nodes=tuple(replace(node, **changes) for node in snapshot.nodes))


def test_the_usual_cycle_is_the_one_on_screen_1(snapshot):
    table = ViewBuilder().update(snapshot, snapshot.taken_ns).table
    usual = usual_cycle(snapshot, snapshot.toggles)
    shown_ms = {row.name: row.inclusive_ms / table.cycles for row in table.rows if row.name in usual.stages_ms}
    assert usual.cycles == table.cycles < span_table(snapshot.cycles).cycles
    assert usual.stages_ms == pytest.approx(shown_ms)


def test_a_profile_waits_for_the_next_bar_unless_trading_has_ended(snapshot):
    hourly = with_nodes(snapshot, market=MarketStatus(3_600_000, 0, 0, 0, 0, next_close_ms=3_600_000))
    assert next_cycle_s(hourly, 600 * 10**9) == 3_000
    assert next_cycle_s(with_nodes(hourly, activity=done(5)), 600 * 10**9) == 0


@pytest.mark.parametrize("since_s", [10, 60], ids=["after a cycle", "after a profiled cycle"])
def test_a_profile_waits_for_a_slow_pace(snapshot, since_s):
    now_ns = snapshot.cycles[-1].started_ns + since_s * 10**9
    assert next_cycle_s(replace(snapshot, settings={"pace": "0.02/s"}), now_ns) == pytest.approx(40)


def test_a_profile_is_refused_only_if_computing_could_outlast_the_orders(snapshot):
    def risk(cpu_ms):
        last = snapshot.cycles[-1]
        slow = replace(last, inclusive_ms=last.inclusive_ms * 7_500 / last.wall_ms, cpu_ms=cpu_ms)
        return risk_of_expiry(replace(snapshot, cycles=(slow,)), load_settings())

    assert "orders could expire" in risk(cpu_ms=2_000)
    assert risk(cpu_ms=10) == ""


@pytest.mark.parametrize(("cycle_ms", "is_refused"), [(200, False), (700, True), (1_500, False)])
def test_a_profile_is_refused_if_it_could_push_punctual_orders_past_the_next_bar(snapshot, cycle_ms, is_refused):
    cycle = replace(snapshot.cycles[-1], wall_ms=cycle_ms, cpu_ms=cycle_ms / 2, bars_ms=50)
    live = with_nodes(replace(snapshot, cycles=(cycle,)), market=MarketStatus(1_000, 0, 0, 0, 0))
    assert ("into a bar of 1 s" in risk_of_expiry(live, load_settings())) == is_refused
