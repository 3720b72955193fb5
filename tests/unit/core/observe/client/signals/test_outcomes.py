"""Each reason for not trading is named, including those that a healthy swarm never shows."""

from __future__ import annotations

import pytest

from core.model.cuts import Cut
from core.model.instrument_state import Cause
from core.model.proposals import Reason, Veto
from core.model.records import OrderRow, OrderState
from core.model.signals import Outcome
from core.model.signals.reasons import End, Exit, Idle
from core.model.signals.stored import Decision, InstrumentDecisions
from core.observe.client.signals.outcomes import instrument_signal

VETOES = [veto for veto in Veto if veto not in (Veto.NONE, Veto.DUPLICATE)]


def trade_of(orders=(), **fields):
    decision = Decision(**{"proposer": 0, "target_lots": 9, "ordered_lots": 0, "reason": 0} | fields)
    logged = InstrumentDecisions("KO", lot_size=0.1, held_lots=4, pending_lots=2, decision=decision)
    return instrument_signal(logged, 0, None, {each.client_order_id: each for each in orders}).trade


@pytest.mark.parametrize(
    ("fields", "outcome", "code"),
    [
        *[({"cut_mask": 1 << cut - 1}, Outcome.NO_ORDER, cut) for cut in Cut],
        *[({"cause": cause.value}, Outcome.NO_ORDER, cause) for cause in Cause if cause],
        *[({"reason": Reason[rule.name].value}, Outcome.NO_ORDER, rule) for rule in Exit],
        *[({"ordered_lots": 3, "veto": veto.value}, Outcome.VETOED, veto) for veto in VETOES],
        ({"target_lots": 6}, Outcome.NO_ORDER, Idle.OPEN_ORDER),
        ({}, Outcome.NO_ORDER, Idle.NOT_RECORDED),
        ({"ordered_lots": 3, "state": OrderState.UNKNOWN}, Outcome.IN_DOUBT, End.IN_DOUBT),
        ({"ordered_lots": 3, "state": OrderState.DENIED}, Outcome.DENIED, End.GATEWAY),
        ({"ordered_lots": 3, "state": OrderState.CANCELLED}, Outcome.UNFILLED, End.CANCELLED),
    ],
)
def test_a_reason_has_its_type_and_a_meaning(fields, outcome, code):
    trade = trade_of(**fields)
    (reason,) = trade.reasons
    assert trade.outcome is outcome
    assert reason.code is code
    assert reason.meaning


def test_the_gateway_supplies_an_end_that_the_log_lacks():
    assert trade_of(ordered_lots=-3, client_order_id="a").outcome is Outcome.OPEN
    row = OrderRow("a", 0, "KO", "sell", 0.3, 50.0, OrderState.EXPIRED, 0.2, 50.0, 0.0, "IOC")
    trade = trade_of([row], ordered_lots=-3, client_order_id="a")
    assert (trade.outcome, trade.ordered, trade.filled) == (Outcome.PARTLY_FILLED, -0.3, -0.2)
    assert "venue_depth_notional" in trade.reasons[0].setting
