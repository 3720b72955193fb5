"""Decisions of a live market in the replicated state: prices come from the log alone, and the first that is agreed on
stands."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest

from core.model.instrument_state import Cause
from core.model.proposals import Side, Veto, absent_bar, bar_rows
from core.model.rules import NEWEST_RULES
from core.model.state.agreed_bars import BARS_KEPT, AgreedBars
from core.model.state.entries import DecisionBatch, decode, encode_decisions, opinion_bytes
from core.model.state.machine import SwarmState
from core.model.state.snapshot import restore_snapshot, take_snapshot
from core.model.state.vote_check import ContentVerdict, judge_content
from core.model.toggles import Serialization
from tests.support.state.machine import KEYS, SPEC, batch, committed, make_state, proposals

LIVE = replace(SPEC, step_ms=1_000)


def live_batch(
    step: int, closes: dict[int, int], vetoes: dict[int, Veto] | None = None, side: Side = Side.HOLD
) -> DecisionBatch:
    """A decision on each instrument at its close."""
    rows = proposals(step, *((at, side, 10 if side else 0, close) for at, close in closes.items()))
    bars = bar_rows(
        np.full(len(closes), step), rows["instrument"], np.array([(c, c + 1, c - 1, c, 5) for c in closes.values()])
    )
    made = batch(rows, vetoes)
    signed = tuple(
        replace(each, signature=KEYS[each.peer].sign(opinion_bytes(each.peer, rows, each.opinions, bars)).signature)
        for each in made.opinions
    )
    return replace(made, opinions=signed, bars=bars)


def apply(state: SwarmState, made: DecisionBatch, index: int) -> tuple[int, ...]:
    made = replace(made, judged_index=state.applied_index)
    return state.apply(committed(index, encode_decisions(made, Serialization.CAPNP))).vetoes


@pytest.mark.parametrize("serialization", list(Serialization))
def test_bars_travel_with_their_decisions(serialization: Serialization) -> None:
    made = live_batch(3, {1: 900, 0: 5_000})
    back = decode(encode_decisions(made, serialization))
    assert isinstance(back, DecisionBatch)
    assert back.bars is not None
    assert made.bars is not None
    assert back.bars.tobytes() == made.bars.tobytes()


def test_agreed_bars_set_the_marks_and_contradicted_or_repeated_ones_none() -> None:
    state = make_state(LIVE)
    assert apply(state, live_batch(7, {0: 5_000, 1: 900}), 1) == (0, 0)
    assert (state.marks.tolist(), state.cycles_done) == ([5_000, 900], 1)
    contradicted = live_batch(8, {0: 6_000, 1: 910}, {0: Veto.BAR_DIFFERS})
    assert apply(state, contradicted, 2) == (Veto.BAR_DIFFERS, 0)
    assert state.marks.tolist() == [5_000, 910]
    assert apply(state, live_batch(8, {0: 7_000, 1: 920}), 3) == (Veto.DUPLICATE, Veto.DUPLICATE)
    assert state.marks.tolist() == [5_000, 910]
    assert apply(state, live_batch(11, {1: 930}), 4) == (0,)
    assert state.cycles_done == 2, "instrument 0 is not decided at step 11"
    assert apply(state, live_batch(11, {0: 5_100}), 5) == (0,)
    assert state.cycles_done == 3
    assert state.live_bars is not None
    assert (state.live_bars.first_step, state.live_bars.newest_step, state.live_bars.steps_missed) == (7, 11, 2)


def test_a_strategys_own_limit_price_is_no_mark_of_a_recorded_market() -> None:
    """An account is worth what the market says, not what the strategy would pay."""
    own = live_batch(0, {0: 5_000, 1: 900}, side=Side.BUY)
    own.proposals["limit_price"] = [5_050, 909]
    for rules, marks in ((NEWEST_RULES, [5_000, 900]), (1, [0, 0])):
        state = make_state(rules=rules)
        apply(state, own, 1)
        assert state.marks.tolist() == marks, "release 0.1 cannot read it: nothing is decided"
    state = make_state()
    apply(state, replace(own, bars=None), 1)
    assert state.marks.tolist() == [5_050, 909], "as older logs have it"


def test_a_snapshot_brings_the_agreed_bars() -> None:
    state = make_state(LIVE)
    apply(state, live_batch(7, {0: 5_000, 1: 900}), 1)
    apply(state, live_batch(9, {1: 905}), 2)
    other = make_state(LIVE)
    restore_snapshot(other, take_snapshot(state))
    assert other.state_hash() == state.state_hash()
    assert other.live_bars is not None
    assert state.live_bars is not None
    assert other.live_bars.rows().tobytes() == state.live_bars.rows().tobytes()
    assert [(int(row["step"]), int(row["close"])) for row in other.live_bars.rows()] == [(7, 5_000), (7, 900), (9, 905)]


def test_prices_without_a_live_market_and_a_live_market_without_prices_are_refused() -> None:
    recorded, live = make_state(rules=1), make_state(LIVE)
    priced, unpriced = live_batch(0, {0: 5_000}), batch(proposals(0, (0, Side.HOLD, 0, 5_000)))
    for state, made in ((recorded, priced), (live, unpriced)):
        payload = encode_decisions(made, Serialization.CAPNP)
        assert judge_content(state, payload, leads=False) is ContentVerdict.REFUSE
        assert "not well formed" in state.apply(committed(1, payload)).problem
        assert not state.payload_is_critical(payload)


@pytest.mark.parametrize(
    ("name", "value"), [("instrument", 1), ("step", 4), ("low", 0), ("close", 9_999), ("volume", -1), ("high", 1 << 50)]
)
def test_a_bar_that_cannot_be_is_refused_at_the_vote(name: str, value: int) -> None:
    state, made = make_state(LIVE), live_batch(3, {0: 5_000})
    assert judge_content(state, encode_decisions(made, Serialization.CAPNP), leads=False) is ContentVerdict.ACCEPT
    assert made.bars is not None
    made.bars[name] = value
    signed = tuple(
        replace(e, signature=KEYS[e.peer].sign(opinion_bytes(e.peer, made.proposals, e.opinions, made.bars)).signature)
        for e in made.opinions
    )
    payload = encode_decisions(replace(made, opinions=signed), Serialization.CAPNP)
    assert judge_content(state, payload, leads=False) is ContentVerdict.REFUSE


def test_opinions_on_other_bars_do_not_count() -> None:
    state, made = make_state(LIVE), live_batch(3, {0: 5_000})
    assert made.bars is not None
    made.bars["close"] -= 1
    assert judge_content(state, encode_decisions(made, Serialization.CAPNP), leads=False) is ContentVerdict.REFUSE


def test_so_many_steps_are_kept_as_strategies_look_back_on() -> None:
    bars = AgreedBars(1)
    for step in range(BARS_KEPT + 10):
        bars.take(bar_rows(np.array([step]), np.array([0]), np.full((1, 5), 9)))
    assert bars.rows()["step"].tolist() == list(range(10, BARS_KEPT + 10))
    assert bars.rows(2)["step"].tolist() == [BARS_KEPT + 8, BARS_KEPT + 9]


def without_bar(step: int, bar: tuple[int, ...], side: Side = Side.HOLD) -> DecisionBatch:
    """Return an unsigned decision on two instruments, of which the second has `bar`."""
    made = live_batch(step, {0: 5_000, 1: 1}, side=side)
    assert made.bars is not None
    made.bars[1] = (step, *bar, 1)
    return made


def test_an_absent_bar_sets_the_state_and_leaves_the_mark_and_a_stops_track_alone() -> None:
    state = make_state(LIVE)
    apply(state, live_batch(7, {0: 4_000, 1: 900}), 1)
    tracks = state.tracks.before(8).of([1])
    for index, cause in enumerate((Cause.NO_BAR, Cause.BREAK), 2):
        assert apply(state, without_bar(6 + index, absent_bar(cause)), index) == (0, 0)
    assert (state.marks.tolist(), state.cycles_done) == ([5_000, 900], 3)
    assert state.tracks.before(10).of([1]) == tracks
    other = make_state(LIVE)
    restore_snapshot(other, take_snapshot(state))
    assert other.live_bars is not None
    assert (other.live_bars.causes, other.live_bars.since_steps) == ([Cause.NONE, Cause.BREAK], [0, 8])
    apply(other, live_batch(10, {0: 5_000, 1: 600}), 4)
    assert (other.live_bars.causes, other.marks[1]) == ([Cause.NONE] * 2, 600)


@pytest.mark.parametrize(
    ("bar", "side", "rules"),
    [
        (absent_bar(Cause.BREAK), Side.BUY, NEWEST_RULES),
        (absent_bar(99), Side.HOLD, NEWEST_RULES),
        ((1, 1, 1, 1, -1), Side.HOLD, NEWEST_RULES),
        (absent_bar(Cause.BREAK), Side.HOLD, 2),
    ],
)
def test_an_absent_bar_has_no_order_no_price_and_a_known_cause(bar: tuple[int, ...], side: Side, rules: int) -> None:
    payload = encode_decisions(without_bar(3, bar, side), Serialization.CAPNP)
    assert "not well formed" in make_state(LIVE, rules).apply(committed(1, payload)).problem


def test_a_starting_holding_that_is_halted_from_the_first_step_counts_at_its_cost() -> None:
    state = make_state(LIVE)
    state.portfolio.transfer(1, 1_000, 0, 900)
    apply(state, without_bar(0, absent_bar(Cause.BREAK)), 1)
    assert state.marks.tolist() == [5_000, 900]
    assert state.results.equity_high == state.portfolio.cash + 900_000
