"""Entries that a leader sends ahead are in its log only once it says so, and no others ever take their indices."""

from __future__ import annotations

import pytest

from net.consensus.raft.core import RaftCore
from net.messages import EntryKind, RequestVoteReply, TimeoutNow
from tests.support.net.raft_cores import acknowledge, committed, core, elect, entry, sent

RESERVED = [(EntryKind.DATA, b"reserved")]


@pytest.fixture
def leader() -> RaftCore:
    made = core()
    elect(made)
    for peer in (1, 2):
        acknowledge(made, peer, 1)
    return made


def test_later_proposals_and_the_commit_wait_for_the_reserved_entries(leader: RaftCore) -> None:
    message = leader.reserve(RESERVED, 1.0)
    assert not leader.can_reserve
    assert leader.propose([b"later"], 1.0) == []
    assert committed(acknowledge(leader, 1, 2) + acknowledge(leader, 2, 2)) == []
    assert [payload for _, payload in leader.undecided] == [b"reserved", b"later"]

    leader.end_reservation(1.0, appends=True)
    assert leader.log.slice(2, 2) == (*message.entries, entry(3, 1, b"later"))
    assert committed(acknowledge(leader, 1, 2) + acknowledge(leader, 2, 2)) == [2]
    assert not leader.can_reserve, "the uncommitted entry could end the epoch"


def test_the_index_of_a_dropped_entry_is_reused_only_in_a_later_term(leader: RaftCore) -> None:
    leader.reserve(RESERVED, 1.0)
    leader.end_reservation(1.0, appends=False)
    for peer in (1, 2):
        leader.step(peer, RequestVoteReply(1, 2, peer, True, False), 1.0)
    assert [(each.term, each.kind) for each in leader.log.slice(2, 9)] == [(2, EntryKind.NOOP)]


def test_a_reservation_does_not_outlast_its_term(leader: RaftCore) -> None:
    leader.reserve(RESERVED, 1.0)
    leader.step(1, RequestVoteReply(1, 2, 1, False, False), 1.0)
    elect(leader, 9.0)
    leader.end_reservation(9.0, appends=True)
    assert [(each.term, each.kind) for each in leader.log.slice(2, 9)] == [(3, EntryKind.NOOP)]


def test_a_transfer_waits_until_its_target_has_the_reserved_entries(leader: RaftCore) -> None:
    leader.reserve(RESERVED, 1.0)
    assert TimeoutNow not in map(type, sent(leader.transfer_leadership(1, 1.0)))
    leader.end_reservation(1.0, appends=True)
    assert TimeoutNow in map(type, sent(acknowledge(leader, 1, 2)))


def test_refusals_of_an_earlier_terms_entries_give_no_lease(leader: RaftCore) -> None:
    late = leader.reserve(RESERVED, 1.0)
    request = sent(leader.end_reservation(1.0, appends=False))[0]
    followers = [core(1), core(2)]
    for message in (request, late):
        for follower in followers:
            (reply,) = sent(follower.step(0, message, 1.0))
            leader.step(follower.node, reply, 1.0)
    assert leader.role == "leader"
    assert leader.lease_until < 1.0
