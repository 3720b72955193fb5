"""A leader waits for the digests whenever the bars may differ, and no unconfirmed batch outlasts its epoch."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock, Mock

import numpy as np
import pytest

from core.model.instrument_state import Cause
from core.model.proposals import BAR_DTYPE
from core.model.state.agreed_bars import AgreedBars
from core.node.agreement import LeadershipLostError
from core.node.optimistic.early_round import WARY_STEPS, EarlyRound
from net.messages import Mode


def early_round(
    *, before: int = 1, volume: int = 1, age_ms: int = 0, rules: int = 6, delay_s: float = 0.01, mode: Mode = Mode.BFT
) -> EarlyRound:
    """`before` and `volume` are the volumes of the last agreed bar and of the new one."""
    agreed = AgreedBars(1)
    agreed.take(np.array([(0, 7, 7, 7, 7, before, 0)], BAR_DTYPE))
    prices = Mock(now_ms=lambda: age_ms, closing_ms=lambda step: 0)
    prices.all_bars.return_value = np.array([(1, 7, 7, 7, 7, volume, 0)], BAR_DTYPE)
    agreement = Mock(network_delay_s=delay_s, epoch=Mock(mode=mode), agree=AsyncMock(side_effect=LeadershipLostError))
    return EarlyRound(Mock(rules=rules, live_bars=agreed), agreement=agreement, prices=prices, reserved=Mock())


@pytest.mark.parametrize(
    ("facts", "is_early"),
    [
        ({}, True),
        ({"before": 0, "volume": 0}, True),
        ({"volume": 0}, False),
        ({"volume": -Cause.NO_BAR}, False),
        ({"before": -Cause.DELISTED}, False),
        ({"age_ms": 1_500}, False),
        ({"delay_s": 0.0}, False),
        ({"mode": Mode.AUTO}, False),
    ],
    ids=str,
)
def test_which_steps_of_several_batches_are_early(facts: dict, is_early: bool) -> None:
    assert early_round(**facts).begin_step(1, is_one_batch=False) is is_early


def test_a_batch_that_fails_stays_in_its_epoch_and_makes_its_leader_wait() -> None:
    early = early_round()
    with pytest.raises(LeadershipLostError):
        asyncio.run(early.agree(0, [b"reports", b"batch"], None))
    early._agreement.confine_to_epoch.assert_called_once_with(b"batch")
    assert not early.begin_step(WARY_STEPS, is_one_batch=True)
    assert early.begin_step(WARY_STEPS + 1, is_one_batch=True)
