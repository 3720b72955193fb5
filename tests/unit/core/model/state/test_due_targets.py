"""Which of a cycle's exits are repeated before the next bar."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest

from core.model.proposals import Reason, Side, Veto, bar_rows
from core.model.state.doubts import without_open_orders
from core.model.state.due_order import DueOrder
from core.model.state.entries import Applied, Withdrawal, encode_withdrawal
from core.model.state.machine import SwarmState
from core.model.state.snapshot import restore_snapshot, take_snapshot
from tests.support.state.machine import SPEC, batch, committed, encoded, make_state, proposals

HOURLY = replace(SPEC, step_ms=3_600_000)


def holding() -> SwarmState:
    state = make_state(HOURLY)
    state.portfolio.transfer(0, 10, 0, 1_000)
    return state


def sell(
    state: SwarmState, lots: int, price: int, reason: Reason, veto: Veto = Veto.NONE, *, denied: bool = False, **fields
) -> None:
    step = state.applied_index
    rows = proposals(step, (0, Side.SELL if lots else Side.HOLD, lots, price))
    rows["reason"] = reason
    rows["target"] = 10 - lots
    bars = bar_rows(np.array([step]), np.array([0]), np.full((1, 5), 1_000))
    fields.setdefault("own_limits", ())
    payload = encoded(replace(batch(rows, {0: veto}), bars=bars, **fields))
    assert not state.apply(committed(step + 1, payload), denied).problem


@pytest.mark.parametrize(
    ("order", "due"),
    [
        ((10, 998, Reason.STOP_LOSS), [DueOrder(0, -1, 10, Reason.STOP_LOSS)]),
        ((10, 998, Reason.STOP_LOSS, Veto.BAR_DIFFERS), []),
        ((20, 998, Reason.OWN, Veto.EXPOSURE_LIMIT), [DueOrder(0, -1, 10, Reason.OWN)]),
        ((10, 998, Reason.OWN, Veto.BAR_DIFFERS), []),
        ((3, 998, Reason.LONG_WEIGHT), [DueOrder(0, -1, 3, Reason.LONG_WEIGHT)]),
    ],
    ids=["stop", "disputed stop", "denied reversal", "disputed exit", "rebalancing"],
)
def test_an_exit_is_due_also_after_a_snapshot_until_the_next_decision(order, due) -> None:
    state = holding()
    sell(state, *order)
    restored = make_state(HOURLY)
    restore_snapshot(restored, take_snapshot(state))
    assert restored.due_exits() == due
    assert restored.state_hash() == state.state_hash()
    for name in restored.open_decisions:
        restored.portfolio.release(name)
    sell(restored, 0, 1_000, Reason.OWN)
    assert restored.due_exits() == []


@pytest.mark.parametrize("own_limits", [(0,), None], ids=["own limit", "before log version 8"])
def test_an_exit_with_a_binding_limit_is_remembered_but_never_due(own_limits) -> None:
    state = holding()
    sell(state, 10, 998, Reason.OWN, own_limits=own_limits)
    assert state.due_targets.to_rows() == [(0, 0, -1, 10, Reason.OWN, 998)]
    assert state.due_targets.limited() == [0]
    assert state.due_exits() == []


@pytest.mark.parametrize(("own_limits", "due_lots"), [((), [4]), ((0,), [])])
def test_an_exit_outlasts_a_bar_that_counts_on_its_open_order_unless_a_limit_is_set(own_limits, due_lots) -> None:
    state = holding()
    sell(state, 4, 998, Reason.OWN)
    sell(state, 0, 1_000, Reason.OWN, own_limits=own_limits)
    assert [each.lots for each in state.due_exits()] == due_lots


def test_a_stop_stays_due_if_a_bar_closes_while_its_order_is_open() -> None:
    state = holding()
    sell(state, 10, 998, Reason.STOP_LOSS)
    sell(state, 0, 1_000, Reason.STOP_LOSS)
    assert state.due_exits() == [DueOrder(0, -1, 10, Reason.STOP_LOSS)]


def test_a_deposit_does_not_enlarge_an_exit() -> None:
    state = holding()
    sell(state, 10, 998, Reason.STOP_LOSS)
    for change, left in ((-4, [6]), (100, [6]), (-6, [])):
        state.portfolio.transfer(0, change, 0, 1_000)
        state.due_targets.booked(Applied(), state.portfolio)
        assert [each.lots for each in state.due_exits()] == left


@pytest.mark.parametrize("fields", [{"limit_vetoes": bytes([Veto.NOTIONAL_LIMIT])}, {"judged_index": 9}])
def test_another_veto_does_not_hide_a_disputed_bar(fields) -> None:
    state = holding()
    sell(state, 10, 998, Reason.STOP_LOSS, Veto.BAR_DIFFERS, **fields)
    assert state.due_exits() == []


def test_an_entry_without_its_certificate_creates_no_exit() -> None:
    state = holding()
    sell(state, 10, 998, Reason.STOP_LOSS, denied=True)
    assert state.due_exits() == []


def test_a_stop_covers_only_its_own_order_and_the_open_ones() -> None:
    state = holding()
    sell(state, 1, 998, Reason.STOP_LOSS)
    assert [each.lots for each in state.due_exits()] == [1]
    sell(state, 9, 998, Reason.STOP_LOSS)
    assert [each.lots for each in state.due_exits()] == [10]


def test_the_exit_of_a_withdrawn_step_is_no_longer_due() -> None:
    state = holding()
    sell(state, 10, 998, Reason.STOP_LOSS)
    withdrawal = Withdrawal(epoch=1, term=1, step=0, instruments=(0,))
    assert not state.apply(committed(2, encode_withdrawal(withdrawal))).problem
    assert state.due_exits() == []


@pytest.mark.parametrize("side", [1, -1])
def test_an_exit_waits_for_an_open_order_of_its_instrument_on_either_side(side) -> None:
    state = holding()
    state.portfolio.reserve("open", 0, side, 1, 1_000)
    exits = [DueOrder(at, -1, 10, Reason.STOP_LOSS) for at in (0, 1)]
    assert without_open_orders(exits, state) == exits[1:]
