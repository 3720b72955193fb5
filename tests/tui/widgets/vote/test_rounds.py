"""The diagram of a vote, drawn from invented rounds."""

from __future__ import annotations

import dataclasses

import pytest
from msgspec.structs import replace

from core.model.conditions import Condition
from core.model.proposals import Veto
from core.model.toggles import BASELINE, pressed
from core.timing.rounds.model import Absence, LaneState, LatestVeto, MeasuredRounds, MessageKind, Purpose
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


@pytest.mark.parametrize("previous", [None, RAFT])
def test_a_critical_vote_is_not_presented_as_the_usual_one_of_auto_mode(previous):
    auto = pressed(RAFT.toggles, "m")
    assert "This is a critical vote" in drawn(latest=replace(BYZANTINE, toggles=auto), previous=previous)
    assert "critical" not in drawn(latest=replace(RAFT, toggles=auto), previous=previous)


@pytest.mark.parametrize(("purpose", "is_named"), [(Purpose.OWN, True), (Purpose.REPEAT, False)])
def test_broadcast_votes_are_explained_but_resent_ones_are_not_taken_for_them(purpose, is_named):
    vote = next(each for each in BYZANTINE.messages if each.kind == "vote")
    copy = replace(vote, receiver=3, purpose=purpose)
    assert ("broadcast" in drawn(latest=replace(BYZANTINE, messages=(*BYZANTINE.messages, copy)))) is is_named


def test_a_sync_does_not_hide_the_check_just_before_it():
    check, sync, _ = BYZANTINE.lanes[-1].work
    brief = tuple(replace(each, start_ns=check.start_ns, end_ns=check.start_ns + 1) for each in (check, sync))
    vote = replace(BYZANTINE, lanes=(*BYZANTINE.lanes[:-1], replace(BYZANTINE.lanes[-1], work=brief)))
    (lane,) = lanes(drawn(latest=vote), "node 3")
    assert "█▒▒" in lane


def test_two_modes_share_one_scale_and_the_difference_is_explained():
    text = drawn(latest=RAFT, previous=BYZANTINE)
    assert text.startswith("Raft needs 4 message delays instead of 6. Raft trusts")
    assert text.index("6 message delays, 18 messages, 4.80 ms") < text.index("4 message delays, 12 messages, 3.20 ms")
    (axis,) = lanes(text, "time")
    zero = axis.index("╵0 ms")
    cells_per_ms = (axis.index("╵4 ms") - zero) / 4
    commits_ms = [(line.index("✓") - zero) / cells_per_ms for line in lanes(text, "leader 2")]
    assert commits_ms == pytest.approx([4.8, 3.2], abs=0.12)


def test_the_comparison_claims_only_what_was_measured():
    text = drawn(250, latest=replace(RAFT, length_ns=10**8), previous=BYZANTINE)
    assert "faster" not in text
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
    assert "Too few vetoes to stop a decision: node 3 objected (bad precedents)" in drawn(latest=vote)
    assert "Vetoes stopped 2 of 20 decisions" in drawn(latest=replace(vote, vetoed=2))
    assert "node 3 was outvoted 1 time." in drawn(76, latest=with_last_lane(replace(vote, vetoed=1), outvoted=1))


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
        (with_last_lane(RAFT, state=LaneState.NO_RECORD), "A node may have been away"),
        (invented_round(RAFT.toggles, START_NS, nodes=5), "The members changed too"),
    ],
)
def test_the_modes_are_not_compared_if_something_else_changed(latest, change):
    text = drawn(latest=latest, previous=BYZANTINE)
    assert text.startswith(f"Message delays: 6 before, 4 now. {change}")
    assert "instead of" not in text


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


def test_the_modes_are_not_compared_during_an_injected_fault():
    snapshot = dataclasses.replace(VIEW.snapshot, captions=("fault: node 1 sends 20 ms late",))
    text = drawn(view=dataclasses.replace(VIEW, snapshot=snapshot), latest=RAFT, previous=BYZANTINE)
    assert "A fault is injected" in text
    assert "instead of" not in text


def test_every_delay_of_a_long_chain_is_named_in_a_narrow_window():
    messages = tuple(replace(each, is_on_path=True) for each in BYZANTINE.messages[:9])
    assert "9 pro…" in drawn(76, latest=replace(BYZANTINE, messages=messages))


def test_a_vote_under_a_fault_that_has_been_cleared_is_marked_and_not_compared():
    text = drawn(latest=RAFT, previous=with_last_lane(BYZANTINE, has_fault=True))
    assert text.startswith("Message delays: 6 before, 4 now. A fault was injected")
    assert "4.80 ms with a fault" in text


def test_a_liar_does_not_object_to_the_decision_that_it_approved():
    honest = [replace(lane, vetoes=1, veto_codes=(Veto.MEMORY,)) for lane in RAFT.lanes[:2]]
    vote = with_last_lane(replace(RAFT, lanes=(*honest, *RAFT.lanes[2:]), vetoed=1), vetoes=19, outvoted=19)
    assert "nodes 0, 1 objected (bad precedents); node 3 was outvoted 19 times." in drawn(latest=vote)


def dots(vote):
    return sum("\u2800" <= character <= "\u28ff" for character in drawn(height=33, latest=vote))


@pytest.mark.parametrize(("nodes", "has_other_lines"), [(4, True), (10, False)])
def test_only_a_small_swarm_has_lines_for_other_messages(nodes, has_other_lines):
    vote = invented_round(BASELINE, START_NS, nodes=nodes)
    unsent = tuple(each if each.is_on_path else replace(each, sent_ns=None) for each in vote.messages)
    assert (dots(vote) > dots(replace(vote, messages=unsent))) is has_other_lines


def test_extra_messages_are_counted_and_explained():
    repeats = [replace(BYZANTINE.messages[0], purpose=Purpose.REPEAT)] * 500
    backlog = [replace(BYZANTINE.messages[0], purpose=Purpose.EARLIER_ENTRY)] * 15
    vote = replace(BYZANTINE, messages=(*BYZANTINE.messages, *repeats, *backlog))
    text = drawn(latest=vote)
    assert "533 messages (500 repeats, 15 for backlog)" in text
    assert "Backlog: earlier entries" in lanes(text, "Repeats: ")[0]
    assert "533 messages (500 repeats), 4.80 ms" in drawn(76, 17, latest=vote)


def test_the_count_is_a_lower_bound_if_a_sample_ended_early():
    *earlier, last = RAFT.messages
    assert "12+ messages" in drawn(latest=replace(RAFT, messages=(*earlier, replace(last, received_ns=None))))


def test_a_small_lag_in_a_long_vote_is_not_slow():
    messages = tuple(replace(each, received_ns=50_000_000) if each.sender == 3 else each for each in RAFT.messages)
    assert "slow" not in drawn(latest=replace(RAFT, messages=messages, length_ns=900_000_000))


def test_an_election_names_its_vote_and_assumes_no_former_leader():
    message = replace(BYZANTINE.messages[0], kind=MessageKind.GIVE_UP, is_on_path=True)
    text = drawn(election=replace(BYZANTINE, is_election=True, messages=(message,)))
    assert text.startswith("Node 2 was elected leader. Any wait before")
    assert "1 vote to replace the leader" in text


def test_the_latest_of_two_large_votes_takes_the_spare_rows():
    previous = invented_round(BASELINE, START_NS, nodes=10)
    text = drawn(196, 43, latest=invented_round(RAFT.toggles, START_NS, nodes=10), previous=previous)
    rows = [at for at, line in enumerate(text.split("\n")) if line.startswith(("node 8", "node 9"))]
    assert (rows[1] - rows[0], rows[3] - rows[2]) == (1, 2)


@pytest.mark.parametrize("order", [("previous", "latest"), ("latest", "previous")])
@pytest.mark.parametrize(
    ("changes", "sentence"),
    [
        ({}, "Optimistic execution needs 4 message delays instead of 6. The nodes check"),
        ({"delays": 6}, "saved no delay in this sample"),
        ({"toggles": pressed(pressed(BASELINE, "o"), "b")}, "Other toggles changed too"),
        ({"messages": tuple(replace(each, receiver=each.sender ^ 1) for each in BYZANTINE.messages)}, "was broadcast"),
    ],
)
def test_votes_with_and_without_optimistic_execution_are_compared(order, changes, sentence):
    optimistic = replace(BYZANTINE, **{"toggles": pressed(BASELINE, "o"), "delays": 4} | changes)
    text = drawn(**dict(zip(order, (BYZANTINE, optimistic), strict=True)))
    assert sentence in text
    assert text.count("Byzantine, optimistic") == 1
