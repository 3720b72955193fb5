"""The diagram of a vote, drawn from invented rounds."""

from __future__ import annotations

import dataclasses

import pytest
from msgspec.structs import replace

from core.model.conditions import Condition
from core.model.proposals import Veto
from core.model.toggles import BASELINE, pressed
from core.tracing.rounds.model import Absence, LaneState, LatestVeto, MeasuredRounds
from tests.support.tui.fixtures import START_NS, FakeSession
from tests.support.tui.rounds import invented_round
from tui.view import ViewBuilder
from tui.widgets.panel import row_cells
from tui.widgets.vote.poll import Response
from tui.widgets.vote.rounds import ELECTION_SHOWN_NS, VotePanel

VIEW = ViewBuilder().update(FakeSession(cycles=1).snapshot(), START_NS)
BYZANTINE = invented_round(BASELINE, START_NS)
RAFT = invented_round(pressed(BASELINE, "m"), START_NS)


def drawn(width=116, height=26, view=VIEW, **rounds):
    panel = VotePanel()
    panel.response = Response(START_NS, MeasuredRounds(**rounds))
    rows = panel.rows(view, width, height)
    assert len(rows) <= height
    assert max(map(row_cells, rows)) <= width
    return "\n".join("".join(part.text for part in row) for row in rows)


def lanes(text, label):
    return [line for line in text.split("\n") if line.startswith(label)]


def with_last_lane(vote, **changes):
    return replace(vote, lanes=(*vote.lanes[:-1], replace(vote.lanes[-1], **changes)))


def test_two_modes_share_one_scale_and_the_difference_is_explained():
    text = drawn(latest=RAFT, previous=BYZANTINE)
    assert text.startswith("Raft needs 4 message delays instead of 6, and was faster. Raft trusts")
    assert text.index("6 message delays, 18 messages, 4.80 ms") < text.index("4 message delays, 12 messages, 3.20 ms")
    (axis,) = lanes(text, "time")
    zero = axis.index("╵0 ms")
    cells_per_ms = (axis.index("╵4 ms") - zero) / 4
    commits_ms = [(line.index("✓") - zero) / cells_per_ms for line in lanes(text, "leader 2")]
    assert commits_ms == pytest.approx([4.8, 3.2], abs=0.12)


def test_the_comparison_claims_only_what_was_measured():
    text = drawn(250, latest=replace(RAFT, length_ns=10**8), previous=BYZANTINE)
    assert "was no faster" in text
    text = drawn(latest=replace(RAFT, length_ns=None, delays=None), previous=BYZANTINE)
    assert "cannot be compared" in text
    assert text.count("✓ committed") == 1


@pytest.mark.parametrize(
    ("changes", "note"),
    [
        ({"vetoes": 20}, "vetoed 20"),
        ({"has_equivocated": True}, "lied: voted twice"),
        ({"state": LaneState.UNREACHABLE}, "unreachable"),
        ({"clock_error_ns": 2_000_000}, "clock ±2.00 ms"),
        ({"clock_error_ns": None}, "clock unknown"),
    ],
)
def test_a_lane_ends_with_what_stands_out(changes, note):
    (lane,) = lanes(drawn(latest=with_last_lane(RAFT, **changes)), "node 3")
    assert lane.endswith(note)


def test_a_veto_is_shown_with_its_reason_and_effect():
    vote = with_last_lane(RAFT, vetoes=2, veto_codes=(Veto.MEMORY,))
    assert "Too few vetoes to deny a decision: node 3 objected (bad precedents)" in drawn(latest=vote)
    assert "Vetoes denied 2 of 20 decisions" in drawn(latest=replace(vote, vetoed=2))
    assert "other vetoes of node 3 were outvoted" in drawn(76, latest=replace(vote, vetoed=1))


@pytest.mark.parametrize(
    ("changes", "note", "mark"),
    [({"received_ns": 23_100_000}, "slow: +20.0 ms", "»"), ({"received_ns": None, "is_lost": True}, "no reply", "×")],
)
def test_late_and_lost_replies_are_marked(changes, note, mark):
    messages = tuple(replace(each, **changes) if each.sender == 3 else each for each in RAFT.messages)
    text = drawn(latest=replace(RAFT, messages=messages))
    assert lanes(text, "node 3")[0].endswith(note)
    assert mark in lanes(text, "leader 2")[0]


def test_one_late_reply_does_not_make_a_node_slow():
    *earlier, last = RAFT.messages
    assert "slow" not in drawn(latest=replace(RAFT, messages=(*earlier, replace(last, received_ns=10**8))))


def test_ten_nodes_fit_a_small_window_and_the_liar_keeps_its_lane():
    previous = with_last_lane(invented_round(BASELINE, START_NS, nodes=10), has_equivocated=True)
    text = drawn(76, 17, latest=invented_round(RAFT.toggles, START_NS, nodes=10), previous=previous)
    assert (len(lanes(text, "7 others")), len(lanes(text, "node 9"))) == (2, 1)


def test_only_a_recent_change_of_leader_displaces_the_previous_mode():
    def shows(**changes):
        election = replace(BYZANTINE, is_election=True, **changes)
        return "Election of node 2" in drawn(latest=BYZANTINE, previous=RAFT, election=election)

    assert (shows(), shows(term=1), shows(started_unix_ns=START_NS - ELECTION_SHOWN_NS)) == (True, False, False)


def test_an_older_recording_says_that_it_has_no_votes():
    assert drawn(absence=Absence.NOT_RECORDED) == "not recorded"


@pytest.mark.parametrize(
    ("latest", "change"),
    [
        (replace(RAFT, condition=Condition.CONTINENTS), "The condition changed too"),
        (replace(RAFT, toggles=pressed(RAFT.toggles, "o")), "Other toggles changed too"),
        (invented_round(RAFT.toggles, START_NS, nodes=5), "The members changed too"),
    ],
)
def test_no_mode_is_called_faster_if_something_else_changed(latest, change):
    text = drawn(latest=latest, previous=BYZANTINE)
    assert text.startswith(f"Message delays: 6 before, 4 now. {change}")
    assert "faster" not in text


def test_a_veto_outside_the_sample_is_named():
    text = drawn(76, 17, latest=RAFT, veto=LatestVeto(3, START_NS - 9 * 10**9, 3300, Veto.MEMORY))
    assert "Latest veto, not drawn: node 3 at step 3,300, 9 s ago (bad precedents)." in text


def test_replies_that_leave_after_the_leaders_sample_are_slow_unless_the_clock_may_be_wrong():
    messages = tuple(
        replace(each, sent_ns=each.sent_ns + 20_000_000, received_ns=None) if each.sender == 3 else each
        for each in RAFT.messages
    )
    vote = replace(RAFT, messages=messages)
    assert lanes(drawn(latest=vote), "node 3")[0].endswith("─ slow: +20.1 ms")
    assert "slow" not in drawn(latest=with_last_lane(vote, clock_error_ns=20_000_000))


def test_no_mode_is_called_faster_during_an_injected_fault():
    snapshot = dataclasses.replace(VIEW.snapshot, captions=("fault: node 1 sends 20 ms late",))
    text = drawn(view=dataclasses.replace(VIEW, snapshot=snapshot), latest=RAFT, previous=BYZANTINE)
    assert "A fault is injected" in text
    assert "faster" not in text


def test_every_delay_of_a_long_chain_is_named_in_a_narrow_window():
    messages = tuple(replace(each, is_on_path=True) for each in BYZANTINE.messages[:9])
    assert "9 pro…" in drawn(76, latest=replace(BYZANTINE, messages=messages))
