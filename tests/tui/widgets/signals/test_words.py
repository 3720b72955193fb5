"""The leading sentences of the signals screen."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.cuts import Cut
from core.model.instrument_state import Cause
from core.model.proposals import Veto
from core.model.signals import Outcome, Trade
from core.model.signals.reasons import End, Exit, Idle, why
from core.model.trade_changes import TOO_LATE
from tests.support.tui.signals import instrument, trade
from tui.widgets.signals.words import explanation, reason_name, small_percent, units


def sentence(width: int = 78, height: int = 3, **fields) -> str:
    lines = explanation(replace(instrument("KO"), **fields), width, height)
    assert len(lines) <= height
    return " ".join("".join(part.text for part in line) for line in lines)


def test_every_reason_is_explained_whole_with_its_setting_at_80_columns():
    for code in filter(None, (*Idle, *Exit, *Cause, *Cut, *Veto, *End)):
        reason = why(code)
        text = sentence(trade=trade(Outcome.VETOED, code, ordered=2_300))
        assert (reason.meaning or reason_name(reason)).lower() in text.lower(), code
        assert text.endswith(f"(see {reason.setting})." if reason.setting else "."), code


def test_reasons_with_the_same_number_keep_their_own_names():
    assert Cut.BAND == Veto.STALE_STATE
    assert [reason_name(why(code)) for code in (Cut.BAND, Veto.STALE_STATE)] == ["no-trade band", "stale state"]


def test_every_outcome_has_its_sentence():
    endings = {
        (Outcome.UNDECIDED, 0): "no decision is known.",
        (Outcome.NO_ORDER, 0): "ordered nothing.",
        (Outcome.VETOED, 0): "the order to sell 30 was vetoed.",
        (Outcome.OPEN, 0): "the order to sell 30 is still open.",
        (Outcome.OPEN, -10): "sold 10 of 30, the rest is still open.",
        (Outcome.IN_DOUBT, 0): "the order to sell 30 is in doubt.",
        (Outcome.FILLED, -30): "sold 30. No rule reduced the order.",
        (Outcome.PARTLY_FILLED, -10): "sold 10 of 30.",
        (Outcome.UNFILLED, 0): "the order to sell 30 was not filled.",
        (Outcome.DENIED, 0): "the order to sell 30 was denied.",
        (Outcome.REJECTED, 0): "the order to sell 30 was rejected.",
    }
    assert {outcome for outcome, _ in endings} == set(Outcome)
    for (outcome, filled), ending in endings.items():
        text = sentence(wanted=-30.2, target=-30, held=0, trade=trade(outcome, ordered=-30, filled=filled))
        assert text == f"KO: wanted 30 short, held none, {ending}"


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"wanted": 12_000.4}, "wanted 12,000 long, was allowed 9,400 long, held 7,100 long, bought 1,200."),
        ({"wanted": 0.4321, "target": 0}, "wanted 0.432 long, was allowed none,"),
        ({"wanted": None}, "KO: target 9,400 long, held"),
        ({"pending": -50}, "held 7,100 long and was already selling 50,"),
        (
            {"exits": (trade(Outcome.FILLED, Exit.STOP_LOSS, ordered=-8, filled=-8),)},
            "Before the next bar: sold 8 (stop loss).",
        ),
    ],
)
def test_the_sentence_accounts_for_the_whole_difference(fields, expected):
    assert expected in sentence(**fields)


def test_a_reason_without_room_is_still_named_and_a_cut_is_marked():
    assert "No-trade band: a gap" in sentence(width=200)
    assert sentence(width=100, height=2).endswith("Also applied: no-trade band (Targets(rebalance=False)).")
    assert sentence(height=2).endswith("Also applied: no-trade band.")
    assert sentence(height=1).endswith("…")


def test_an_error_message_loses_its_credentials_and_control_characters():
    reason = replace(why(Idle.STRATEGY_ERROR), message="https://ann:hunter2secret@example.org/x\nfailed\x1b[2J")
    text = sentence(trade=Trade(outcome=Outcome.NO_ORDER, reasons=(reason,)))
    assert "example.org" in text
    assert "hunter2secret" not in text
    assert text.isprintable()


def test_small_and_large_figures_keep_their_digits():
    quantities = (None, -0.0, 1e-8, 0.1 + 0.2, 90_148_564_830.1)
    assert list(map(units, quantities)) == ["–", "0", "0.00000001", "0.3", "90,148,564,830.1"]
    assert list(map(small_percent, (0.0, 0.000012, -0.25))) == ["0%", "0.0012%", "-25%"]


def test_only_the_leaders_reasoning_shows_that_no_rule_applied():
    filled = trade(Outcome.FILLED, ordered=5, filled=5)
    assert "No rule" in sentence(trade=filled)
    assert "No rule" not in sentence(trade=filled, signal=None, wanted=None)


def test_reasons_whose_names_do_not_fit_are_counted():
    filled = trade(Outcome.FILLED, *Cut, ordered=5, filled=5)
    assert sentence(trade=filled).endswith(f"(see position_notional_max). {len(Cut) - 1} more rules applied.")


@pytest.mark.parametrize(
    ("outcome", "reason", "predicate"),
    [
        (Outcome.VETOED, why(Veto.DAILY_LOSS), "was vetoed"),
        (Outcome.VETOED, why(Veto.EXPOSURE_LIMIT), "was denied"),
        (Outcome.DENIED, replace(why(End.GATEWAY), name=TOO_LATE), "expired"),
    ],
)
def test_an_order_that_was_not_sent_has_the_word_under_which_it_is_counted(outcome, reason, predicate):
    stopped = replace(trade(outcome, ordered=-30), reasons=(reason,))
    assert f"the order to sell 30 {predicate}." in sentence(width=200, trade=stopped)
