"""Times and amounts as the user reads them."""

import time
from decimal import Decimal

import pytest

from core.model.text.formats import TimeForm, format_amount, format_time
from tui.figures import clock


@pytest.fixture
def in_tokyo():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "JST-9")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.usefixtures("in_tokyo")
def test_times_are_in_utc_whatever_the_machines_zone():
    time_ns = 1_602_113_400_007_000_000
    assert format_time(time_ns) == "2020-10-07 23:30:00 UTC"
    assert format_time(time_ns, TimeForm.DATE) == "2020-10-07"
    assert format_time(time_ns, TimeForm.CLOCK_MS) == "23:30:00.007 UTC"
    assert format_time(-1) == "1969-12-31 23:59:59 UTC"
    assert clock(time_ns) == "23:30:00"


@pytest.mark.parametrize(
    ("value", "account", "full", "brief"),
    [
        (1_234.56, 1e6, "1,234.56", "1,235"),
        (-0.4, 1_000, "-0.40", "-0.40"),
        (-1e-13, 1_000, "0.00", "0.00"),
        (100, 100, "100.0000", "100.0000"),
        (0.000012, 0.05, "0.000012", "0.000012"),
        (0.5, 0.999, "0.50000", "0.50000"),
        (0.5, 1.001, "0.50000", "0.50000"),
        (Decimal("0.00000035"), None, "0.00000035", "0.00000035"),
        (0.5, 0, "0.50", "0.50"),
        (0, None, "0.00", "0.00"),
        (float("inf"), None, "inf", "inf"),
    ],
)
def test_the_size_of_the_account_sets_the_decimals(value, account, full, brief):
    assert format_amount(value, account) == full
    assert format_amount(value, account, brief=True) == brief
