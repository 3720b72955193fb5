"""Which entries are repeated within their bar, and which repetitions every node accepts."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest

from core.model.instrument_state import Cause
from core.model.proposals import ProposalRow, Reason, Side, Veto, absent_bar, bar_rows, pack_proposals
from core.model.records import OrderState
from core.model.state.due_order import DueOrder, EntryTerms
from core.model.state.entries import Applied, GatewayBatch, LateOpinions, encode_exits, encode_late_opinions, exit_bytes
from core.model.state.portfolio import Fill
from core.model.state.snapshot import restore_snapshot, take_snapshot
from core.model.state.stop_reports import fire
from core.model.stops import Distances, Firing
from core.model.toggles import Serialization
from core.session.store import GATEWAY_ID
from tests.support.state.generations import Log, signer
from tests.support.state.machine import SPEC, batch, encoded, make_state, proposals

HOURLY = replace(SPEC, step_ms=3_600_000)
CLOSE = 1_000
LOTS = 200


class LiveLog(Log):
    def __init__(self, rules: int = 9) -> None:
        super().__init__(rules)
        self.state = make_state(HOURLY, rules)
        self.appoint()

    def decide(self, step: int = 0, lots: int = LOTS, veto: Veto = Veto.NONE, *, bar=(CLOSE,) * 5, **fields):
        """Decide a purchase, or a HOLD without `lots`. Return the batch."""
        rows = proposals(step, (0, Side.BUY if lots else Side.HOLD, lots, CLOSE + 2))
        rows["reason"] = Reason.OWN
        rows["target"] = self.state.portfolio.positions[0] + lots
        terms = {"own_limits": (), "generation": 1, "deadline_ms": 1, "judged_index": self.state.applied_index}
        bars = bar_rows(np.array([step]), np.array([0]), np.array([bar]))
        decided = replace(batch(rows, {0: veto}), bars=bars, **terms | fields)
        assert not self.apply(encoded(decided)).problem
        return decided

    def expire(self, filled: int = 0) -> None:
        (name,) = self.state.open_decisions
        self.apply(self.report(name, OrderState.EXPIRED, self.state.last_report + 1 if filled else 0, filled))

    def repeat(self, lots: int = LOTS, price: int = 1_010, step: int = 0) -> bool:
        """Commit a repetition that the gateway has signed, and return whether its order was opened."""
        row = ProposalRow(step, lots, price, LOTS, 1.0, 0, 1, Reason.OWN)
        terms = {"judged_index": self.state.applied_index, "generation": 1, "deadline_ms": 1, "middles": (CLOSE,)}
        repeated = GatewayBatch(step, 0, pack_proposals([row]), (), **terms)
        signed = replace(repeated, signature=signer(GATEWAY_ID)(exit_bytes(repeated)))
        return bool(self.apply(encode_exits(signed)).accepted)

    @property
    def due_lots(self) -> list[int]:
        return [each.lots for each in self.state.due_orders()]


def test_the_rest_is_due_also_after_a_snapshot_until_the_next_decision() -> None:
    log = LiveLog()
    log.decide()
    log.expire(filled=120)
    restored = make_state(HOURLY)
    restore_snapshot(restored, take_snapshot(log.state))
    assert restored.due_orders() == [DueOrder(0, 1, 80, Reason.OWN, EntryTerms(0, LOTS, 1_010, 0, 0))]
    assert restored.state_hash() == log.state.state_hash()
    log.decide(step=1, lots=0, bar=absent_bar(Cause.NO_BAR))
    assert log.due_lots == [80]
    log.decide(step=2, lots=0)
    assert log.due_lots == []


@pytest.mark.parametrize(("filled", "due"), [(198, [2]), (199, [])])
def test_a_remainder_under_one_percent_is_left_alone(filled: int, due: list[int]) -> None:
    log = LiveLog()
    log.decide()
    log.expire(filled)
    assert log.due_lots == due


@pytest.mark.parametrize(
    ("rules", "fields", "due"),
    [
        (9, {"generation": 2}, [LOTS]),
        (9, {"veto": Veto.CLOCK_SKEW}, [LOTS]),
        (9, {"own_limits": (0,)}, []),
        (9, {"veto": Veto.DAILY_LOSS}, []),
        (9, {"veto": Veto.DAILY_LOSS, "judged_index": 99}, []),
        (8, {}, []),
    ],
    ids=["replaced gateway", "slow leader", "own limit", "veto", "hidden veto", "older log"],
)
def test_only_an_agreed_entry_is_due(rules: int, fields: dict, due: list[int]) -> None:
    log = LiveLog(rules)
    log.decide(**fields)
    assert log.due_lots == due


@pytest.mark.parametrize(("veto", "due"), [(Veto.NONE, [LOTS]), (Veto.VAR_BUDGET, [])])
def test_a_leaders_single_round_is_due_only_with_its_opinions(veto: Veto, due: list[int]) -> None:
    log = LiveLog()
    opinions = batch(log.decide(opinions=()).proposals, {0: veto}).opinions
    assert log.due_lots == []
    log.apply(encode_late_opinions(LateOpinions(log.state.applied_index, 0, opinions), Serialization.CAPNP))
    assert log.due_lots == due


@pytest.mark.parametrize(("filled", "due", "unjudged"), [(120, [80], []), (0, [], [0])])
def test_without_its_opinions_an_entry_needs_a_fill_or_another_decision(filled, due, unjudged) -> None:
    log = LiveLog()
    state = log.state
    forgotten = batch(log.decide(opinions=()).proposals, {0: Veto.STALE_DATA}).opinions
    log.apply(encode_late_opinions(LateOpinions(state.applied_index, 0, forgotten, True), Serialization.CAPNP))
    assert state.due_targets.unjudged(0, state.portfolio) == [], "the order may still fill"
    log.expire(filled)
    assert (log.due_lots, state.due_targets.unjudged(0, state.portfolio)) == (due, unjudged)


def test_an_order_that_was_denied_for_forgotten_opinions_awaits_another_decision() -> None:
    log = LiveLog()
    log.decide(opinions=())
    (name,) = log.state.open_decisions
    log.apply(log.report(name, OrderState.DENIED, price=Veto.STALE_DATA))
    restored = make_state(HOURLY)
    restore_snapshot(restored, take_snapshot(log.state))
    assert restored.due_targets.unjudged(0, restored.portfolio) == [0]
    assert restored.state_hash() == log.state.state_hash()
    log.decide(step=1)
    assert not log.state.due_targets.forgotten


def test_an_entry_is_bounded_by_its_stop_and_target_and_ends_with_a_firing() -> None:
    log = LiveLog()
    log.decide(distances=(Distances(stop_loss=0.05, take_profit=0.005),))
    (due,) = log.state.due_orders()
    assert (due.entry.stop_ticks, due.entry.worst_ticks) == (950, 1_004)
    fire(log.state, Firing(0, 1, Reason.STOP_LOSS, "a stop", 1))
    assert log.due_lots == []


@pytest.mark.parametrize(("side", "lots", "due"), [(-1, 100, []), (-1, 1, [80]), (1, 30, [50])])
def test_a_sale_by_hand_ends_an_entry_and_a_deposit_shrinks_it(side: int, lots: int, due: list[int]) -> None:
    log = LiveLog()
    log.decide()
    log.expire(filled=120)
    log.state.portfolio.transfer(0, side * lots, 0, CLOSE)
    transfer = Fill("transfer", 0, 0, side, lots, CLOSE, 0, 0)
    log.state.due_targets.booked(Applied(transfers=(transfer,)), log.state.portfolio)
    assert log.due_lots == due


@pytest.mark.parametrize("cause", ["limit", "cash"])
def test_an_entry_ends_when_nothing_can_make_room_for_it(cause: str) -> None:
    log = LiveLog()
    state = log.state
    log.decide()
    if cause == "limit":
        state.limits = replace(state.limits, position_notional_max=100 * CLOSE)
    else:
        state.limits = replace(state.limits, short_max_bps=0)
        state.portfolio.transfer(0, 0, CLOSE - state.portfolio.cash, CLOSE)
    state.decided_step[:] = 0
    log.expire()
    assert log.due_lots == []


@pytest.mark.parametrize(
    ("terms", "is_opened"),
    [({}, True), ({"lots": LOTS + 1}, False), ({"price": 1_011}, False), ({"step": 1}, False)],
    ids=["as agreed", "too much", "too dear", "too late"],
)
def test_every_node_checks_a_repetition(terms: dict, is_opened: bool) -> None:
    log = LiveLog()
    log.decide()
    assert not log.repeat(), "the first order is still open"
    log.expire()
    assert log.repeat(**terms) is is_opened
    assert not (is_opened and log.repeat()), "it was opened twice"
