"""The day's opening equity reaches the disk."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import Mock

import pytest

from core.node.parts.lasting_risk import LastingRisk
from core.strategy.judgement import PreTradeLimits
from tests.support.waiting import until


def test_the_file_is_written_at_once_and_synced_after_the_cycle(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sync_file = Mock()
    monkeypatch.setattr("core.node.parts.lasting_risk.sync_file", sync_file)
    file = tmp_path / "day.json"

    async def open_day() -> None:
        LastingRisk(PreTradeLimits(), file, Mock()).open_day(10**18, lap=0, equity=1_234)
        assert b"1234" in file.read_bytes()
        assert not sync_file.called
        await until(lambda: sync_file.called, what="the sync")

    asyncio.run(open_day())


@pytest.mark.parametrize(
    ("steps", "loss"),
    [
        pytest.param([(0, 9_000), (9_000, 18_000)], 0.1, id="a deposit after a loss"),
        pytest.param([(0, 9_800), (-9_310, 490)], 0.02, id="a withdrawal after a loss"),
        pytest.param([(0, 12_000), (-10_800, 1_200)], -0.2, id="more than the opening equity is withdrawn"),
        pytest.param([(0, 9_000), (-9_000, 0), (900, 900)], 0.1, id="emptied and funded again"),
        pytest.param([(990_000, 990_000)], 0.01, id="a large deposit falls within its bar"),
        pytest.param([(-9_801, 99)], 0.01, id="a large withdrawal follows a fall within its bar"),
        pytest.param([(90_000, 100_000), (0, 95_000)], 0.05, id="a loss after a deposit"),
    ],
)
def test_transfers_keep_the_lost_fraction_through_a_restart(tmp_path, steps, loss):
    """Each step has a transfer, and the equity at the next close."""

    def started(equity, paid_in):
        risk = LastingRisk(PreTradeLimits(), tmp_path / "day.json", Mock())
        risk.open_day(10**18, lap=0, equity=equity, paid_in=paid_in)
        risk.follow_transfers(paid_in=paid_in, equity=equity)
        return risk

    paid_in = 10_000
    risk = started(10_000, paid_in)
    for transferred, equity in steps:
        paid_in += transferred
        risk.follow_transfers(paid_in=paid_in, equity=equity)
    assert 1 - equity / risk.day_equity_quanta == pytest.approx(loss)
    assert started(equity, paid_in).day_equity_quanta == risk.day_equity_quanta


@pytest.mark.parametrize("assumed", [0, 10_000_000])
def test_a_day_that_opens_before_the_first_balance_is_booked_has_no_loss(tmp_path, assumed):
    risk = LastingRisk(PreTradeLimits(), tmp_path / "day.json", Mock())
    risk.open_day(10**18, lap=0, equity=assumed, paid_in=assumed)
    risk.follow_transfers(paid_in=assumed, equity=assumed)
    risk.follow_transfers(paid_in=500, equity=500)
    assert risk.day_equity_quanta == 500
