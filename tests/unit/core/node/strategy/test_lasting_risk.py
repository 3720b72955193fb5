"""The day's opening equity reaches the disk."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import Mock

import pytest

from core.node.strategy.lasting_risk import LastingRisk
from core.strategy.judgement import PreTradeLimits
from tests.support.waiting import until


def test_the_file_is_written_at_once_and_synced_after_the_cycle(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sync_file = Mock()
    monkeypatch.setattr("core.node.strategy.lasting_risk.sync_file", sync_file)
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
        risk.follow_transfers(paid_in=paid_in, equity=equity, cash=0)
        return risk

    paid_in = 10_000
    risk = started(10_000, paid_in)
    for transferred, equity in steps:
        paid_in += transferred
        risk.follow_transfers(paid_in=paid_in, equity=equity, cash=0)
    assert 1 - equity / risk.day_equity_quanta == pytest.approx(loss)
    assert started(equity, paid_in).day_equity_quanta == risk.day_equity_quanta


@pytest.mark.parametrize("assumed", [0, 10_000_000])
def test_a_day_that_opens_before_the_first_balance_is_booked_has_no_loss(tmp_path, assumed):
    risk = LastingRisk(PreTradeLimits(), tmp_path / "day.json", Mock())
    risk.open_day(10**18, lap=0, equity=assumed, paid_in=assumed)
    risk.follow_transfers(paid_in=assumed, equity=assumed, cash=0)
    risk.follow_transfers(paid_in=500, equity=500, cash=0)
    assert risk.day_equity_quanta == 500


@pytest.mark.parametrize("begins_day", [False, True])
@pytest.mark.parametrize(
    ("equity", "cash", "loss"),
    [
        pytest.param(99_000, 90_000, 0.1, id="cash does not dilute a fall"),
        pytest.param(99_000, 0, 0.01, id="coins share in it"),
        pytest.param(99_000, 80_000, 0.05, id="both"),
        pytest.param(101_000, 90_000, -0.01, id="a gain is not magnified"),
    ],
)
def test_a_deposit_in_the_bar_of_a_move(tmp_path, begins_day, equity, cash, loss):
    risk = LastingRisk(PreTradeLimits(), tmp_path / "day.json", Mock())
    risk.open_day(10**18, lap=0, equity=10_000, paid_in=10_000)
    risk.follow_transfers(paid_in=10_000, equity=10_000, cash=0)
    if begins_day:
        risk = LastingRisk(PreTradeLimits(), tmp_path / "day.json", Mock())
        risk.open_day(10**18 + 86_400 * 10**9, lap=0, equity=100_000, paid_in=100_000)
    risk.follow_transfers(paid_in=100_000, equity=equity, cash=cash)
    assert 1 - equity / risk.day_equity_quanta == pytest.approx(loss, abs=1e-4)


def test_a_reached_limit_and_its_lifting_outlast_a_restart(tmp_path):
    def started():
        return LastingRisk(PreTradeLimits(daily_loss_fraction_max=0.05), tmp_path / "day.json", Mock())

    risk = started()
    risk.open_day(10**18, lap=0, equity=10_000, paid_in=10_000)
    risk.note_close(9_300)
    risk.note_close(9_700)
    risk = started()
    assert risk.has_reached_daily_loss(9_700, paid_in=10_000)

    risk.follow_resume(1, equity=9_400, paid_in=10_000)
    risk = started()
    assert not risk.has_reached_daily_loss(9_000, paid_in=10_000)
    risk.note_close(8_900)
    assert started().is_daily_loss_reached
    assert started().resumed_ns == 1

    risk.open_day(10**18 + 86_400 * 10**9, lap=0, equity=8_900, paid_in=10_000)
    assert not started().is_daily_loss_reached
