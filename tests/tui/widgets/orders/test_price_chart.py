"""The price chart's time axis."""

from __future__ import annotations

import pytest

from core.formats import format_time
from tui.widgets.orders.price_chart import _time_form

HOUR_NS = 3_600 * 10**9


@pytest.mark.parametrize(("span_hours", "expected"), [(2, "01:00:00 UTC"), (48, "01-01 01:00 UTC")])
def test_the_axis_has_dates_only_if_it_spans_days(span_hours, expected):
    assert format_time(HOUR_NS, _time_form(apart_ns=HOUR_NS, span_ns=span_hours * HOUR_NS)) == expected
