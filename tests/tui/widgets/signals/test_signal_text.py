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
from tui.widgets.signals.signal_text import explanation, reason_name, small_percent, units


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
    positions = "the position was flat, the target 30 short."
    endings = {
        (Outcome.UNDECIDED, 0): f"no decision is known; {positions}",
        (Outcome.NO_ORDER, 0): f"ordered nothing; {positions}",
        (Outcome.VETOED, 0): f"the order to sell 30 was vetoed; {positions}",
        (Outcome.OPEN, 0): f"the order to sell 30 is still open; {positions}",
        (Outcome.OPEN, -10): f"sold 10 of 30, the rest is still open; {positions}",
        (Outcome.IN_DOUBT, 0): f"the order to sell 30 is in doubt; {positions}",
        (Outcome.FILLED, -30): "sold 30 to go from flat to 30 short. No rule reduced the order.",
        (Outcome.PARTLY_FILLED, -10): "sold 10 of 30 to go from flat towards 30 short.",
        (Outcome.UNFILLED, 0): f"the order to sell 30 was not filled; {positions}",
        (Outcome.DENIED, 0): f"the order to sell 30 was denied; {positions}",
        (Outcome.REJECTED, 0): f"the order to sell 30 was rejected; {positions}",
    }
    assert {outcome for outcome, _ in endings} == set(Outcome)
    for (outcome, filled), ending in endings.items():
        text = sentence(wanted=-30.2, target=-30, held=0, trade=trade(outcome, ordered=-30, filled=filled))
        assert text == f"KO: {ending}"


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"wanted": 12_000.4}, "from 7,100 long towards 9,400 long (cut from 12,000 long)."),
        ({"wanted": 0.4321, "target": 0}, "flat (cut from 0.432 long)"),
        ({"wanted": None}, "KO: bought 1,200 to go from 7,100 long towards 9,400 long."),
        ({"pending": -50}, "from 7,100 long (already selling 50)"),
        (
            {"held": 0, "target": 0, "trade": trade(Outcome.NO_ORDER, Exit.TAKE_PROFIT)},
            "KO: stays flat after its exit, until the signal becomes 0 or changes sides.",
        ),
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
    assert sentence(width=84, height=2).endswith("Also applied: no-trade band.")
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
    assert f"the order to sell 30 {predicate};" in sentence(width=200, trade=stopped)
