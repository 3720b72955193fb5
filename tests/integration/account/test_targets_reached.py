"""Before each close, a bot holds what a backtest would, whichever members were killed while it traded.

Nothing is bought twice, no purchase chases the price, and no kept coin is offered. The exchange's record is the judge.
The exchange stays reachable and the daily loss limit is off, because a restriction or a limit ends what is due.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.targets.run import play_seed

pytestmark = [pytest.mark.virtual, pytest.mark.slow]


@pytest.mark.events_max(110_000, "killed members restart, and orders in doubt must time out")
@pytest.mark.timeout(900)
@pytest.mark.parametrize("seed", range(40))
@pytest.mark.ci_cases("1")
def test_every_position_follows_the_backtest(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, record_property: Callable[[str, int], None], seed: int
) -> None:
    counts = asyncio.run(play_seed(tmp_path, monkeypatch, seed=seed, bars=5))
    for name, count in counts.items():
        record_property(name, count)
