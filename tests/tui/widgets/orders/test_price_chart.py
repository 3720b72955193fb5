"""The price chart's levels and time axis."""

from __future__ import annotations

import re
from dataclasses import replace

import numpy as np
import pytest

from core.model.price_chart import PriceChart
from core.model.protection import Cover, StopCause, StopCheck
from core.model.records import ExitPrices, StopState, SwarmSnapshot
from core.model.text.formats import format_time
from tests.support.tui.positions import RESTING, live_snapshot, position
from tui.view import ViewBuilder
from tui.widgets.orders.price_chart import ChartPanel, _time_form

HOUR_NS = 3_600 * 10**9
EXITS = ExitPrices(95.0, take_profit=110.0, within_bar=True)
TARGET = "─ 110.00 target"


def holding(exits: ExitPrices, check: StopCheck | None) -> SwarmSnapshot:
    checks = {} if check is None else {"KO": check}
    return replace(live_snapshot(), positions=(position("KO", 100.0, exits),), stop_checks=checks)


def chart_rows(snapshot: SwarmSnapshot) -> list:
    steps = np.arange(60)
    chart = PriceChart("KO", steps, steps * HOUR_NS, np.linspace(99.0, 104.0, 60), np.zeros(60))
    view = replace(ViewBuilder().update(snapshot, snapshot.taken_ns), instrument="KO", chart=chart)
    return ChartPanel().rows(view, 80, 18)


def levels_in(snapshot: SwarmSnapshot) -> list[str]:
    """Return the first mark and the label of each line other than the entry, from the top."""
    lines = ["".join(part.text for part in row) for row in chart_rows(snapshot)]
    assert max(map(len, lines)) <= 80
    assert sum(line.endswith(" 100.00 entry") for line in lines) == 1
    return [line[0] + label[0] for line in lines if (label := re.search(r" [\d.]+ (stop|target).*", line))]


@pytest.mark.parametrize(
    ("exits", "check", "expected"),
    [
        (EXITS, RESTING, [TARGET, "─ 95.00 stop"]),
        (EXITS, replace(RESTING, trigger_price=97.0, cause=StopCause.REFUSED), [TARGET, "─ 97.00 stop"]),
        (
            EXITS,
            replace(RESTING, trigger_price=92.0, cause=StopCause.TIGHTENED),
            [TARGET, "╌ 95.00 stop watched", "─ 92.00 stop"],
        ),
        (EXITS, StopCheck(Cover.WATCHED, StopCause.UNSUPPORTED), [TARGET, "╌ 95.00 stop watched"]),
        (EXITS, StopCheck(Cover.OFF, StopCause.NO_QUOTE), ["· 110.00 target off", "· 95.00 stop off"]),
        (ExitPrices(95.0, take_profit=110.0), None, ["─ 110.00 target at close", "╌ 95.00 stop at close"]),
        (ExitPrices(50.0), None, ["╌ 50.00 stop at close↓"]),
    ],
)
def test_the_chart_draws_the_levels_that_would_act(exits, check, expected):
    assert levels_in(holding(exits, check)) == expected


def test_without_the_gateway_no_level_looks_active():
    snapshot = replace(holding(EXITS, replace(RESTING, trigger_price=92.0)), gateway_connected=False)
    assert levels_in(snapshot) == ["· 110.00 target off", "· 92.00 stop unconfirmed"]


def test_a_position_that_is_being_closed_has_no_levels():
    snapshot = holding(EXITS, RESTING)
    assert levels_in(replace(snapshot, positions=(replace(snapshot.positions[0], stop=StopState.TRIGGERED),))) == []


@pytest.mark.parametrize(("span_hours", "expected"), [(2, "01:00:00 UTC"), (48, "01-01 01:00 UTC")])
def test_the_axis_has_dates_only_if_it_spans_days(span_hours, expected):
    assert format_time(HOUR_NS, _time_form(apart_ns=HOUR_NS, span_ns=span_hours * HOUR_NS)) == expected
