"""A gateway can switch entries off, but never undoes an operator's command, in whichever order the two arrive."""

from __future__ import annotations

from itertools import permutations
from pathlib import Path

import pytest

from core.model.state.entries import encode_trading_change
from core.model.state.signed_changes import TradingChange, sign_flatten
from core.orders.gateway.in_force import TradingGate
from core.session.store import GATEWAY_ID, OPERATOR_ID
from tests.support.gateway.kill_switch import Bench
from tests.support.state.generations import signer
from tests.support.state.machine import KEYS, committed
from tests.support.state.trading import ACTIVE, HALTED, OPERATOR, REDUCING, TRADING_KEYS, press, state_with_operator

FLATTEN = sign_flatten((0,), "a test", 1, OPERATOR_ID, lambda data: OPERATOR.sign(data).signature)


def automatic(pressed_ns: int) -> TradingChange:
    return press(REDUCING, pressed_ns, GATEWAY_ID, KEYS[GATEWAY_ID])


def open_gate(folder: Path) -> TradingGate:
    return TradingGate(TRADING_KEYS, GATEWAY_ID, folder / "trading")


@pytest.mark.parametrize("command", [press(HALTED, 1), FLATTEN])
@pytest.mark.parametrize("pressed_ns", [0, 1, 2])
def test_the_log_keeps_the_operators_command(command: TradingChange, pressed_ns: int) -> None:
    for changes in permutations([command, automatic(pressed_ns)]):
        state = state_with_operator()
        for index, change in enumerate(changes, 1):
            state.apply(committed(index, encode_trading_change(change)))
        assert state.trading_change == command


def test_it_lasts_until_resume_and_cannot_be_replayed() -> None:
    state = state_with_operator()
    steps = [(automatic(0), REDUCING), (press(ACTIVE, 5), ACTIVE), (automatic(0), ACTIVE), (automatic(5), REDUCING)]
    for index, (change, expected) in enumerate(steps, 1):
        state.apply(committed(index, encode_trading_change(change)))
        assert state.trading is expected


def test_a_gateway_can_neither_flatten_nor_resume() -> None:
    flatten = sign_flatten((0,), "a test", 0, GATEWAY_ID, signer(GATEWAY_ID))
    for change in (flatten, press(ACTIVE, 1, GATEWAY_ID, KEYS[GATEWAY_ID])):
        assert "unauthorised" in state_with_operator().apply(committed(1, encode_trading_change(change))).problem


@pytest.mark.parametrize("command", [press(HALTED, 1), FLATTEN])
def test_a_gate_keeps_a_command_that_the_log_lacks(tmp_path: Path, command: TradingChange) -> None:
    events = [
        lambda gate: gate.hear(command),
        lambda gate: gate.hear(automatic(0)),
        lambda gate: gate.agreed(automatic(0)),
        lambda gate: gate.withdraw_own_halt(),
    ]
    for order in permutations(events):
        (tmp_path / "trading").unlink(missing_ok=True)
        gate = open_gate(tmp_path)
        for event in order:
            event(gate)
        assert gate.state is command.state
        assert gate.uncommitted == open_gate(tmp_path).uncommitted == command


def test_it_survives_a_restart_before_its_commit(tmp_path: Path) -> None:
    bench = Bench(tmp_path)
    bench.committed(encode_trading_change(press(ACTIVE, 5)))
    bench.switch.stop_entries("a test")
    gate = open_gate(tmp_path)
    gate.agreed(press(ACTIVE, 5))
    assert (gate.state, gate.uncommitted) == (REDUCING, automatic(5))
    gate.agreed(automatic(5))
    assert (gate.state, gate.uncommitted) == (REDUCING, None)


def test_a_gate_that_missed_a_resume_follows_the_voters_but_not_a_certificate(tmp_path: Path) -> None:
    gate = open_gate(tmp_path)
    gate.agreed(press(HALTED, 1))
    gate.committed(committed(1, encode_trading_change(automatic(5))))
    assert gate.state is HALTED
    gate.agreed(automatic(5))
    assert gate.state is REDUCING
