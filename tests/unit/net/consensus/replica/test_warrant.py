"""An operator's word on the members of later epochs: who is heard for it, and who is not."""

from __future__ import annotations

from dataclasses import replace

import pytest

from net.consensus.epoch import Epoch, first_epoch, next_epoch, readmission, sign_change
from net.consensus.membership import Member, Membership, all_voters
from net.consensus.replica.warrant import Warrants, as_entry, warrant_for
from net.messages import Committed, CommittedEntries, Mode
from net.simulation.keys import AUTHORITIES, OPERATOR, OPERATOR_KEY, roster_of, signer
from net.storage.records import WarrantRecord, decode_record, encode_record
from net.wire.codec import decode, encode
from net.wire.kinds import CodecKind

KEYS = roster_of(8)
FIRST = first_epoch(Mode.RAFT, 0, all_voters(roster_of(4)))


def change(epoch: Epoch, nodes: tuple[int, ...]) -> tuple[Epoch, WarrantRecord]:
    """The epoch of these members behind `epoch`, and what tells strangers of them."""
    members = Membership(tuple(Member(node, KEYS[node]) for node in nodes))
    payload = sign_change(epoch, members, None, OPERATOR, signer(OPERATOR_KEY))
    warrant = warrant_for(epoch, payload, AUTHORITIES)
    assert warrant is not None
    return next_epoch(epoch, payload, 10 * epoch.number, bytes([epoch.number]) * 32, AUTHORITIES), warrant


SECOND, ADMITS_FOUR = change(FIRST, (0, 1, 2, 3, 4))
THIRD, REMOVES_FOUR = change(SECOND, (0, 1, 2, 3))


def heard(sender: int, entry: Committed, running_epoch: int) -> bool:
    warrants = Warrants(AUTHORITIES, fast_path=False)
    warrants.take(sender, [entry], running_epoch)
    return warrants.vouch_for(sender, running_epoch)


def test_a_member_of_a_later_epoch_is_heard_and_nobody_else() -> None:
    assert heard(4, as_entry(ADMITS_FOUR), 1)
    assert not heard(5, as_entry(ADMITS_FOUR), 1), "who shows it is not named in it"
    assert not heard(4, as_entry(REMOVES_FOUR), 1)


def test_a_node_that_was_removed_has_no_say() -> None:
    assert not heard(4, as_entry(ADMITS_FOUR), SECOND.number)
    assert not heard(4, as_entry(replace(ADMITS_FOUR, epoch=SECOND.number)), SECOND.number), "the epoch is signed"
    assert not heard(4, as_entry(replace(ADMITS_FOUR, epoch=9, base_index=80)), THIRD.number)


def test_only_an_operator_vouches() -> None:
    forged = sign_change(FIRST, SECOND.membership, None, OPERATOR, signer(3))
    assert not heard(4, as_entry(replace(ADMITS_FOUR, payload=forged)), 1)
    own = readmission(FIRST.membership, 2, b"i" * 16)
    assert warrant_for(FIRST, sign_change(FIRST, own, None, 2, signer(2)), AUTHORITIES) is None


@pytest.mark.parametrize("payload", [b"", b"\x90", ADMITS_FOUR.payload[:-1], ADMITS_FOUR.payload[:-4] + b"abcd"])
def test_other_bytes_are_passed_over(payload: bytes) -> None:
    assert not heard(4, as_entry(replace(ADMITS_FOUR, payload=payload)), 1)


@pytest.mark.parametrize("field", ["epoch", "base_index", "rules"])
@pytest.mark.parametrize("number", [0, 1 << 16, (1 << 64) - 1])
def test_no_number_that_a_message_can_hold_stops_who_reads_it(field: str, number: int) -> None:
    assert not heard(4, as_entry(replace(ADMITS_FOUR, **{field: number})), 1) or number == getattr(ADMITS_FOUR, field)


def test_nobody_takes_the_place_of_what_another_showed() -> None:
    warrants = Warrants(AUTHORITIES, fast_path=False)
    warrants.take(4, [as_entry(ADMITS_FOUR)], 1)
    epoch = FIRST
    for _ in range(5):
        epoch, warrant = change(epoch, (0, 1, 2, 3, 4, 5))
        warrants.take(5, [as_entry(warrant)], 1)
    assert warrants.vouch_for(4, 1)
    newest = warrants.newest_for(5, epoch)
    assert newest is not None
    assert newest.epoch == epoch.number - 1


def test_a_change_that_was_signed_and_never_decided_tells_of_no_members() -> None:
    """The operator signed both for the same epoch, and the other one ended it."""
    _, undecided = change(SECOND, (0, 1, 2, 3, 4, 5))
    warrants = Warrants(AUTHORITIES, fast_path=False)
    warrants.take(4, [as_entry(REMOVES_FOUR), as_entry(undecided)], 1)
    assert warrants.newest_for(4, THIRD) == REMOVES_FOUR
    with_new_disk = replace(THIRD, number=4, membership=readmission(THIRD.membership, 2, b"i" * 16))
    assert warrants.newest_for(4, with_new_disk) == REMOVES_FOUR
    assert warrants.newest_for(4, SECOND) is None


def test_it_comes_back_from_the_log() -> None:
    assert decode_record(encode_record(ADMITS_FOUR)) == ADMITS_FOUR


@pytest.mark.parametrize("codec", CodecKind)
def test_it_travels_in_every_codec(codec: CodecKind) -> None:
    message = CommittedEntries(3, 20, (as_entry(ADMITS_FOUR),))
    assert decode(encode(message, codec)) == message
