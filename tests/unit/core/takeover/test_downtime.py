"""A position was bought at 100, six hours before a new session whose history has only its last two closes."""

from dataclasses import replace
from decimal import Decimal
from unittest import mock

import numpy as np
import pytest

from core.market.live.source import OpenedBar, Page, SourceError
from core.market.spec import Instruments
from core.model.proposals import Reason
from core.model.stops import Distances
from core.runtime.session.takeover import Position
from core.takeover import downtime
from tests.support.market.live_bars import MARKET


def replay(
    closes: list[int],
    interval: str = "1h",
    error: Exception | None = None,
    *,
    lows: list[int] | None = None,
    resting: int = 0,
) -> tuple[Position, list[str]]:
    """Replay a trailing stop of 10 %. With `lows`, it acts within the bar."""
    market = replace(MARKET, step="1h", traded=Instruments(("AAA",), 1.0, 1.0))
    prices = enumerate(zip(lows or closes, closes, strict=True), start=-6)
    bars = [OpenedBar(market.opening_ms(step), (close, close, low, close, 1)) for step, (low, close) in prices]
    source = mock.AsyncMock()
    source.bars.side_effect = error or [Page(bars, market.start_ms)]
    position = Position(
        **dict.fromkeys(("amount", "entry_price", "close", "high", "low"), Decimal(100)),
        decided_ms=market.opening_ms(-6),
        distances=Distances(trailing_stop=0.1, within_bar=lows is not None),
        changed_ms=market.opening_ms(-6) + 500,
        interval=interval,
    )
    warnings: list[str] = []
    pause = downtime.Downtime(
        market, np.array([closes[-2:]]).T, now_ms=market.start_ms, warn=warnings.append, resting={0: resting}
    )
    with mock.patch.object(downtime, "source_for", return_value=source):
        return pause.replay({0: position})[0], warnings


@pytest.mark.parametrize(("first", "stop"), [([110, 98], Reason.TRAILING_STOP), ([98, 110], 0)])
def test_closes_before_the_history_are_replayed_in_order(first: list[int], stop: int) -> None:
    position, warnings = replay([*first, 105, 105, 105, 105])
    assert (position.stop, position.high, position.low, warnings) == (stop, 110, 98, [])


def test_the_history_still_counts_if_older_closes_are_refused() -> None:
    position, (warning,) = replay([100, 100, 100, 100, 80, 100], error=SourceError("too long ago"))
    assert position.stop == Reason.TRAILING_STOP
    assert "4 of the 6 bars since its last decision are not available (too long ago)" in warning


def test_a_dip_within_the_earlier_sessions_bar_triggers_nothing() -> None:
    position, warnings = replay([100, 100, 100, 100, 80, 101], interval="6h")
    assert (position.stop, position.high, warnings) == (0, 101, [])


@pytest.mark.parametrize(
    ("lows", "resting", "stop"),
    [
        pytest.param([100, 90, 110], 0, Reason.TRAILING_STOP, id="touched"),
        pytest.param([80, 100, 110], 0, 0, id="perhaps before the purchase"),
        pytest.param([100, 95, 110], 0, 0, id="before the close that raised the level"),
        pytest.param([100, 100, 95], 90, Reason.TRAILING_STOP, id="above an order that nobody moved"),
        pytest.param([100, 85, 110], 90, 0, id="contradicted by an order that still rests"),
    ],
)
def test_a_low_triggers_a_stop_within_the_bar_only_for_certain(lows: list[int], resting: int, stop: int) -> None:
    position, warnings = replay([100, *[110] * 5], lows=[*lows, 110, 110, 110], resting=resting)
    assert (position.stop, warnings) == (stop, [])


def test_missing_lows_are_reported() -> None:
    _, (_, warning) = replay([100] * 6, lows=[80] * 6, error=SourceError("refused"))
    assert "the lows of 2 bars since its last decision are not available (refused)" in warning
