"""The statistics of round trips and of an equity curve, worked out by hand."""

import numpy as np
import pytest

from core.observe.ledger.round_trips import RoundTrip
from core.observe.ledger.trade_statistics import curve_results, trade_statistics

DAY_NS = 86_400 * 10**9


def trip(profit: float, reason: str) -> RoundTrip:
    return RoundTrip("A", 1, 0, 1, reason, 1, 1.0, 100.0, 100.0 + profit, 0.0)


def test_the_figures_of_some_trips() -> None:
    trips = trip(-4, "stop loss"), trip(10, "signal"), trip(20, "signal"), trip(-8, "signal"), trip(0, "signal")
    found = trade_statistics(trips, curve_results([0, 730.5 * DAY_NS], [100, 121]))
    assert found.to_dict() == {
        "annual_return": pytest.approx(0.1),
        "max_drawdown": 0.0,
        "round_trips": 5,
        "winning_round_trips": 2,
        "profit_factor": 2.5,
        "average_win": 15,
        "average_loss": -6,
        "by_exit_reason": {
            "signal": {"round_trips": 4, "winning_round_trips": 2, "profit": 22},
            "stop loss": {"round_trips": 1, "winning_round_trips": 0, "profit": -4},
        },
    }
    assert found.trip_rows(10_000)[-2:] == [
        ("exit by signal: 2 of 4 won", "+22.00"),
        ("exit by stop loss: 0 of 1 won", "-4.00"),
    ]


def test_what_cannot_be_known_is_not_zero() -> None:
    found = trade_statistics([], curve_results([0, 7 * DAY_NS], [100, 110]))
    unknown = {name for name, value in found.to_dict().items() if value is None}
    assert unknown == {"annual_return", "profit_factor", "average_win", "average_loss"}
    assert found.annual_return_text == "– (under 90 days)"


def test_a_bankruptcy_has_no_annual_return() -> None:
    assert curve_results([0, 400 * DAY_NS], [100, -5]).annual_return is None


def test_a_deposit_changes_neither_return_nor_drawdown() -> None:
    times_ns = np.linspace(0, 365.25 * DAY_NS, 4)
    found = curve_results(times_ns, equity=[100, 120, 1_200, 1_080], transferred=[0, 0, 1_080, 1_080])
    assert (found.annual_return, found.max_drawdown, found.max_drawdown_amount) == pytest.approx((0.08, 0.1, 120))
