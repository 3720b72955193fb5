"""A replaced gateway withdraws its own halt, which the swarm ignores, but never an operator's."""

from __future__ import annotations

from pathlib import Path

import pytest

from core.model.state.signed_changes import TradingState
from core.orders.gateway.in_force import TradingGate
from core.session.store import GATEWAY_ID
from tests.support.state.machine import KEYS
from tests.support.state.trading import ACTIVE, HALTED, REDUCING, TRADING_KEYS, press


@pytest.mark.parametrize("is_operator_first", [True, False])
@pytest.mark.parametrize("pressed", [ACTIVE, REDUCING, HALTED])
def test_the_operators_state_remains(tmp_path: Path, pressed: TradingState, is_operator_first: bool) -> None:
    gate = TradingGate(TRADING_KEYS, GATEWAY_ID, tmp_path / "trading")
    changes = [press(pressed, 5), press(HALTED, 6, GATEWAY_ID, KEYS[GATEWAY_ID])]
    for change in changes if is_operator_first else reversed(changes):
        gate.hear(change)
    assert gate.state is HALTED
    gate.withdraw_own_halt()
    assert gate.state is pressed
    assert gate.uncommitted == (None if pressed is ACTIVE else changes[0])
    restarted = TradingGate(TRADING_KEYS, GATEWAY_ID, tmp_path / "trading")
    assert restarted.state is pressed
    if is_operator_first:  # otherwise it may be stored with the later date of the gateway's halt
        assert restarted.uncommitted == gate.uncommitted
