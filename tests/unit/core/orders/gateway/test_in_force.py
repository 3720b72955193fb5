"""Whom the gateway counts signatures of: only what an honest node has said, kept over a restart."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import msgpack
import pytest

from core.model.state.limits import limits_for_equity
from core.model.state.signed_changes import TradingState, sign_flatten, sign_limits, sign_trading
from core.orders.gateway.in_force import GatewayMembers, LimitsGate, TradingGate
from net.consensus.epoch import first_epoch, next_epoch, sign_change
from net.consensus.membership import Member, Membership, MembershipError, all_voters, encode_membership
from net.consensus.replica.warrant import Warrants, warrant_for
from net.messages import Mode
from net.simulation.keys import AUTHORITIES, OPERATOR, OPERATOR_KEY, roster_of, signer
from net.storage.records import encode_record

FIRST = all_voters(roster_of(4))
FIVE = all_voters(roster_of(5))


def test_one_node_alone_is_not_believed_and_two_of_four_are(tmp_path: Path) -> None:
    members = GatewayMembers(FIRST, Mode.BFT, tmp_path / "members")
    five = encode_membership(FIVE)
    assert not members.heard(1, 2, Mode.BFT, five)
    assert not members.heard(1, 2, Mode.BFT, five), "saying it twice is one voice"
    assert not members.heard(4, 2, Mode.BFT, five), "one who is not believed yet has none"
    assert not members.heard(2, 3, Mode.BFT, five), "of another epoch"
    assert not members.heard(3, 2, Mode.BFT, encode_membership(Membership((*FIRST.members, Member(9, b"k" * 32)))))
    assert members.heard(0, 2, Mode.BFT, five)
    assert members.membership == FIVE
    assert GatewayMembers(FIRST, Mode.BFT, tmp_path / "members").membership == FIVE
    assert not members.heard(0, 2, Mode.BFT, encode_membership(FIRST))
    assert not members.heard(1, 1, Mode.BFT, encode_membership(FIRST)), "an older epoch is over"


def test_a_damaged_file_and_bytes_that_are_no_membership(tmp_path: Path) -> None:
    (tmp_path / "members").write_bytes(b"damaged")
    members = GatewayMembers(FIRST, Mode.BFT, tmp_path / "members")
    assert members.membership == FIRST
    with pytest.raises(MembershipError):
        members.heard(0, 2, Mode.BFT, b"damaged")


def test_the_mode_of_an_epoch_is_believed_as_its_members_are_and_kept(tmp_path: Path) -> None:
    members = GatewayMembers(FIRST, Mode.BFT, tmp_path / "members")
    same = encode_membership(FIRST)
    assert members.modes == {1: Mode.BFT}
    assert not members.heard(1, 2, Mode.RAFT, same), "one liar moves nobody to Raft"
    assert not members.heard(2, 2, Mode.BFT, same)
    assert members.heard(3, 2, Mode.BFT, same)
    assert not members.heard(1, 3, Mode.RAFT, same)
    assert members.heard(0, 3, Mode.RAFT, same)
    again = GatewayMembers(FIRST, Mode.AUTO, tmp_path / "members")
    assert again.modes == members.modes == {1: Mode.BFT, 2: Mode.BFT, 3: Mode.RAFT}
    assert again.epoch == 3


def test_voters_who_all_came_while_the_gateway_was_away_are_believed_on_an_operators_word(tmp_path: Path) -> None:
    """It counted those whom it knew alone, and of them none was left."""
    keys = roster_of(8)
    epoch = first_epoch(Mode.BFT, 0, FIRST)
    for new in range(4, 8):
        for nodes in ((*epoch.membership.nodes, new), (*epoch.membership.nodes[1:], new)):
            members = Membership(tuple(Member(node, keys[node]) for node in nodes))
            payload = sign_change(epoch, members, None, OPERATOR, signer(OPERATOR_KEY))
            ended, epoch = epoch, next_epoch(epoch, payload, 10 * epoch.number, bytes(32), AUTHORITIES)
    warrant = warrant_for(ended, payload, AUTHORITIES)
    assert warrant is not None
    record, said = encode_record(warrant), encode_membership(epoch.membership)
    members_known = GatewayMembers(
        FIRST, Mode.BFT, tmp_path / "members", warrants=Warrants(AUTHORITIES, fast_path=False)
    )
    assert not members_known.heard(4, epoch.number, Mode.BFT, said), "a stranger without a warrant"
    members_known.take_warrant(4, b"no record")
    for node in (4, 9):
        members_known.take_warrant(node, record)
        assert not members_known.heard(node, epoch.number, Mode.BFT, said), "one alone, or not named in it"
    members_known.take_warrant(6, record)
    assert members_known.heard(6, epoch.number, Mode.BFT, said)
    assert members_known.membership.voters == (4, 5, 6, 7)


def each_byte_damaged(file: Path) -> Iterator[None]:
    whole = file.read_bytes()
    for at in range(len(whole)):
        file.write_bytes(whole[:at] + bytes([whole[at] ^ 1]) + whole[at + 1 :])
        yield


def test_a_flipped_bit_changes_no_key_mode_or_epoch(tmp_path: Path) -> None:
    members = GatewayMembers(FIRST, Mode.BFT, tmp_path / "members")
    assert [members.heard(node, 2, Mode.BFT, encode_membership(FIVE)) for node in (0, 1)] == [False, True]
    for _ in each_byte_damaged(tmp_path / "members"):
        again = GatewayMembers(FIRST, Mode.BFT, tmp_path / "members")
        assert (again.membership, again.modes) == (FIRST, {1: Mode.BFT})


def test_a_flipped_bit_in_the_trading_state_is_noticed_and_means_halted(tmp_path: Path) -> None:
    halt = sign_trading(TradingState.HALTED, 10**18, OPERATOR, "a test", signer(OPERATOR_KEY))
    assert TradingGate(AUTHORITIES, 100, tmp_path / "trading").hear(halt)
    for _ in each_byte_damaged(tmp_path / "trading"):
        gate = TradingGate(AUTHORITIES, 100, tmp_path / "trading")
        assert (gate.state, gate.reason, gate.pressed_ns) == (TradingState.HALTED, "trading is damaged", 0)


def test_a_flipped_bit_changes_no_limit(tmp_path: Path) -> None:
    first, change = limits_for_equity(10**9), sign_limits(limits_for_equity(10**8), 1, OPERATOR, signer(OPERATOR_KEY))
    assert LimitsGate(AUTHORITIES, first, tmp_path / "limits").committed(change)
    for _ in each_byte_damaged(tmp_path / "limits"):
        with pytest.raises(ValueError, match="is damaged"):
            LimitsGate(AUTHORITIES, first, tmp_path / "limits")


def test_a_file_of_an_earlier_release_is_read_without_a_checksum(tmp_path: Path) -> None:
    (tmp_path / "members").write_bytes(msgpack.packb((encode_membership(FIVE), [(2, int(Mode.RAFT))])))
    members = GatewayMembers(FIRST, Mode.BFT, tmp_path / "members")
    assert (members.membership, members.modes, members.rules) == (FIVE, {2: Mode.RAFT}, {2: 1})


def test_an_agreed_flatten_replaces_an_uncommitted_change_to_reducing(tmp_path: Path) -> None:
    sign = signer(OPERATOR_KEY)
    gate = TradingGate(AUTHORITIES, 100, tmp_path / "trading")
    assert gate.hear(sign_trading(TradingState.REDUCING, 1, OPERATOR, "reduce", sign))
    gate.agreed(sign_flatten((0,), "flatten", 2, OPERATOR, sign))
    assert (gate.state, gate.reason, gate.uncommitted) == (TradingState.REDUCING, "flatten", None)
