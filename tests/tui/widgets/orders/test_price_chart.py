"""The price chart's time axis."""

from __future__ import annotations

import time

import pytest

from tui.widgets.orders.price_chart import _time

HOUR_NS = 3_600 * 10**9


@pytest.mark.parametrize(("span_hours", "expected"), [(2, "01:00:00"), (48, "01-01 01:00")])
def test_bars_are_in_utc_in_every_time_zone(span_hours, expected):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "JST-9")
        time.tzset()
        shown = _time(HOUR_NS, apart_ns=HOUR_NS, span_ns=span_hours * HOUR_NS)
    time.tzset()
    assert shown == expected
