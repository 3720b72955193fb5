"""Bars that keep arriving too late raise a warning, and the backlog of one stall does not."""

from __future__ import annotations

import numpy as np

from core.market.live.late_bars import LateBars
from core.market.live.live_bars import LiveBars
from core.market.live.live_market import LiveMarket
from core.model.market.spec import Instruments

MARKET = LiveMarket("binance", "", "1s", 1_000_000, Instruments(("AAA",), 0.01, 1.0), "USD", 0, 0, 0.0)
BAR = (100, 100, 100, 100, 7)


def warned_steps(arrivals: dict[int, list[int]], skipped: list[int]) -> list[int]:
    """Skip the given steps. `arrivals` lists, by step, the earlier steps whose bars arrive during it."""
    bars = LiveBars(np.array([[BAR]] * 400))
    late = LateBars(MARKET, bars)
    warned = []
    for step in skipped:
        for arrived in arrivals.get(step, []):
            bars.put(bars.first + arrived, 0, BAR)
        if late.record_skipped(step):
            warned.append(step)
    return warned


def test_the_warning_is_repeated_every_ten_minutes() -> None:
    arrivals = {step: [step - 1] for step in range(1, 1_300)}
    assert warned_steps(arrivals, list(range(1_300))) == [3, 603, 1_203]


def test_the_backlog_of_one_stall_raises_no_warning() -> None:
    assert warned_steps({8: [0, 1, 2, 3], 9: [4, 5, 6, 7, 8]}, list(range(10))) == []


def test_separate_stalls_do_not_add_up() -> None:
    assert warned_steps({1: [0], 11: [10], 21: [20], 31: [30]}, [0, 1, 10, 11, 20, 21, 30, 31]) == []
