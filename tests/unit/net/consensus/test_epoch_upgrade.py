"""Which entries raise the log version without an operator."""

from __future__ import annotations

from collections.abc import Iterable

import msgpack
import pytest

from net.consensus.epoch import Epoch, Upgrade, encode_upgrade, make_epoch, next_epoch, sign_consent
from net.consensus.membership import Member, Membership, MembershipError, all_voters
from net.consensus.replica.warrant import warrant_for
from net.messages import Mode
from net.simulation.keys import roster_of, signer

LEARNER = 5
MEMBERS = Membership((*all_voters(roster_of(5)).members, Member(LEARNER, roster_of(6)[LEARNER], voter=False)))


def epoch_of(mode: Mode = Mode.RAFT, number: int = 3) -> Epoch:
    return make_epoch(number, mode, 7, b"d" * 32, 1, MEMBERS, rules=7)


def upgrade(epoch: Epoch, nodes: Iterable[int], rules: int = 8, signed_rules: int | None = None) -> bytes:
    consents = tuple((node, sign_consent(epoch, signed_rules or rules, signer(node))) for node in nodes)
    return encode_upgrade(Upgrade(rules, consents))


def begin(epoch: Epoch, payload: bytes) -> Epoch:
    return next_epoch(epoch, payload, 9, b"e" * 32, {})


@pytest.mark.parametrize(("mode", "quorum"), [(Mode.RAFT, 3), (Mode.AUTO, 4), (Mode.BFT, 4)])
def test_a_quorum_of_voters_raises_the_version_and_changes_nothing_else(mode: Mode, quorum: int) -> None:
    epoch = epoch_of(mode)
    payload = upgrade(epoch, range(quorum))
    assert begin(epoch, payload) == make_epoch(4, mode, 9, b"e" * 32, None, MEMBERS, rules=8)
    assert warrant_for(epoch, payload, roster_of(5)) is None
    with pytest.raises(MembershipError, match=f"signed by only {quorum - 1} of 5 voters"):
        begin(epoch, upgrade(epoch, range(quorum - 1)))


@pytest.mark.parametrize(
    "payload",
    [
        pytest.param(upgrade(epoch_of(), (0, 1, 1)), id="one voter twice"),
        pytest.param(upgrade(epoch_of(), (0, 1, LEARNER)), id="a learner"),
        pytest.param(upgrade(epoch_of(number=2), range(5)), id="another epoch"),
        pytest.param(upgrade(epoch_of(), range(5), rules=9, signed_rules=8), id="another version"),
        pytest.param(upgrade(epoch_of(), range(5), rules=7), id="no later version"),
        pytest.param(msgpack.packb((3, 8)), id="no consents"),
        pytest.param(msgpack.packb((3, 8, 1)), id="a number for the consents"),
        pytest.param(msgpack.packb((3, 8, ((0, "text"),))), id="text for a signature"),
        pytest.param(msgpack.packb((3, 1 << 16, ())), id="a version out of range"),
    ],
)
def test_any_other_upgrade_is_invalid(payload: bytes) -> None:
    with pytest.raises(MembershipError):
        begin(epoch_of(), payload)


def test_an_upgrade_is_no_warrant_for_a_node_that_does_not_know_the_members() -> None:
    unknown = make_epoch(3, Mode.RAFT, 7, b"d" * 32, None, Membership(()), rules=7)
    with pytest.raises(MembershipError):
        begin(unknown, upgrade(epoch_of(), range(5)))
