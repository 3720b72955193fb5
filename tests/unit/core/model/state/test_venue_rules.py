"""The venue's rules in the log: who may change them, and what the state notes."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest

from core.model.market.symbol_rules import UNLISTED
from core.model.proposals import Side
from core.model.state.entries import PayloadError, decode, encode_rules_update
from core.model.state.machine import SwarmState
from core.model.state.snapshot import restore_snapshot, take_snapshot
from core.model.state.venue_rules import NoteKind
from core.model.state.vote_check import still_matters
from tests.support.state.generations import STANDBY_ID, Log, signer
from tests.support.state.machine import SPEC, make_state, proposals
from tests.support.state.validity import content_is_valid
from tests.support.state.venue_rules import apply_update, publish, rules, update

LIVE = replace(SPEC, step_ms=1_000)


def noted(state: SwarmState) -> list[tuple[NoteKind, int]]:
    return [(note.kind, note.instrument) for note in state.venue_rules.notes]


def at_price(state: SwarmState, ticks: int) -> None:
    """Decide a step at which the first instrument has this price."""
    state.marks = np.array([ticks, 5_000])
    state.venue_rules.decided(proposals(0, (0, Side.HOLD, 0, ticks)), state.portfolio, state.marks, 100, 1)


def test_first_rules_are_noted_only_where_they_surprise() -> None:
    state = make_state()
    publish(state, rules(tick="0.05", lot="0.1", value="5"), rules(lot="10"))
    assert noted(state) == [(NoteKind.RULES, 1)]


def test_a_change_and_its_reversal_are_noted_once_each_and_a_restarted_gateway_adds_nothing() -> None:
    log = Log()
    log.appoint()
    publish(log.state, rules(), rules())
    publish(log.state, rules(), rules(lot="10"))
    log.appoint()
    publish(log.state, rules(), rules(lot="10.00000000"))
    assert [grid.order_lots for grid in log.state.venue_rules.grids] == [1, 10]
    publish(log.state, rules(), rules())
    assert [grid.order_lots for grid in log.state.venue_rules.grids] == [1, 1]
    assert noted(log.state) == [(NoteKind.RULES, 1)] * 2


def test_a_gateway_that_starts_after_a_delisting_changes_no_number_of_that_symbol() -> None:
    log, listed = Log(), rules(value="5")
    log.appoint()
    publish(log.state, rules(), listed)
    publish(log.state, rules(), replace(listed, status=UNLISTED))
    log.appoint()
    publish(log.state, rules(), replace(rules(tick="0", lot="0"), status=UNLISTED))
    assert log.state.venue_rules.instruments[1] == replace(listed, status=UNLISTED)
    assert noted(log.state) == [(NoteKind.RULES, 1)]


def test_an_old_update_a_standby_and_a_replaced_generation_change_nothing() -> None:
    log = Log()
    log.appoint()
    old = update(log.state, rules(lot="10"), rules())
    apply_update(log.state, old)
    publish(log.state, rules(), rules())
    replaced = replace(old, sequence=99).signed(signer(old.gateway))
    assert still_matters(log.state, encode_rules_update(replaced))
    assert not still_matters(log.state, encode_rules_update(old))
    apply_update(log.state, old)
    apply_update(log.state, update(log.state, rules(lot="10"), rules(), gateway=STANDBY_ID))
    log.appoint()
    apply_update(log.state, replaced)
    assert log.state.venue_rules.instruments == (rules(), rules())


def test_voters_and_the_state_refuse_what_no_gateway_signed_for_these_instruments() -> None:
    state = make_state()
    good = update(state, rules(), rules())
    assert content_is_valid(state, encode_rules_update(good), signatures=True)
    forged = (
        replace(good, instruments=(rules(lot="9"), rules())),
        good.signed(signer(0)),
        replace(good, signature=b""),
    )
    for bad in (*forged, update(state, rules())):
        assert not content_is_valid(state, encode_rules_update(bad), signatures=True)
        assert apply_update(state, bad).problem
    assert state.venue_rules.instruments == ()


def test_a_malformed_number_is_a_malformed_payload() -> None:
    payload = encode_rules_update(update(make_state(), rules(lot="1234567"), rules()))
    with pytest.raises(PayloadError):
        decode(payload.replace(b"1234567", b"1e99999"))


def test_rules_2_carry_no_update() -> None:
    state = make_state(rules=2)
    assert apply_update(state, update(state, rules(lot="10"), rules())).problem
    assert state.venue_rules.grids == []


def test_a_snapshot_keeps_rules_notes_and_stops() -> None:
    state, restored = make_state(LIVE), make_state(LIVE)
    before = state.state_hash()
    publish(state, rules(tick="0.001"), rules(lot="10", value="5"))
    at_price(state, 99)
    restore_snapshot(restored, take_snapshot(state))
    assert restored.state_hash() == state.state_hash() != before
    assert (restored.venue_rules.grids, noted(restored)) == (state.venue_rules.grids, noted(state))
    at_price(restored, 200)
    assert not restored.venue_rules.why_stopped(0)


def test_a_tick_beyond_the_price_band_stops_its_instrument() -> None:
    state = make_state(LIVE)
    publish(state, rules(tick="0.5"), rules())
    at_price(state, 2_500)
    assert not state.venue_rules.why_stopped(0)
    at_price(state, 2_400)
    assert [state.venue_rules.why_stopped(at) for at in (0, 1)] == ["its tick size is too large for the price band", ""]
    assert noted(state) == [(NoteKind.RULES, 0)] * 2


def test_a_finer_tick_stops_its_instrument_only_while_rounding_would_distort_the_price() -> None:
    state = make_state(LIVE)
    publish(state, rules(tick="0.001"), rules())
    stops = []
    for ticks in (100, 99, 101, 199, 200):
        at_price(state, ticks)
        stops.append([grid.is_stopped for grid in state.venue_rules.grids])
    assert stops == [[False, False], [True, False], [True, False], [True, False], [False, False]]
    at_price(state, 50)
    assert "too coarse" in state.venue_rules.why_stopped(0)
    publish(state, rules(), rules())
    assert not state.venue_rules.why_stopped(0)
