"""A position was bought at 100, six hours before a new session whose history has only its last two closes."""

from dataclasses import replace
from decimal import Decimal
from unittest import mock

import numpy as np
import pytest

from core.commands.takeover import downtime
from core.market.live.source import OpenedBar, Page, SourceError
from core.market.spec import Instruments
from core.model.proposals import Reason
from core.model.stops import Distances
from core.runtime.session.takeover import Position
from tests.support.market.live_bars import MARKET


def replay(closes: list[int], interval: str = "1h", error: Exception | None = None) -> tuple[Position, list[str]]:
    market = replace(MARKET, step="1h", traded=Instruments(("AAA",), 1.0, 1.0))
    bars = [OpenedBar(market.opening_ms(step), (close,) * 5) for step, close in enumerate(closes, start=-6)]
    source = mock.AsyncMock()
    source.bars.side_effect = error or [Page(bars, market.start_ms)]
    position = Position(
        **dict.fromkeys(("amount", "entry_price", "close", "high", "low"), Decimal(100)),
        decided_ms=market.opening_ms(-6),
        distances=Distances(trailing_stop=0.1),
        interval=interval,
    )
    warnings: list[str] = []
    pause = downtime.Downtime(market, np.array([closes[-2:]]).T, now_ms=market.start_ms, warn=warnings.append)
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
