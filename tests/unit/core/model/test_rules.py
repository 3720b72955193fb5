"""Rules of the state machine: who may begin later ones, and that everything under the first keeps its bytes."""

from __future__ import annotations

import struct
from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path

import msgpack
import pytest

from core.model.messages import epoch_from_dict, epoch_to_dict
from core.model.proposals import Side
from core.model.state.limits import Limits, limit_values
from core.model.state.snapshot import restore_snapshot, take_snapshot
from core.model.toggles import Toggles
from core.orders.gateway.guard import GuardError, UnknownEpochError
from core.orders.gateway.in_force import GatewayMembers
from core.session.settings import ConfigError, Settings, load_settings, read_settings, write_settings
from net.consensus.epoch import (
    Epoch,
    Upgrade,
    check_rules_known,
    decode_change,
    encode_upgrade,
    make_epoch,
    next_epoch,
    sign_change,
    sign_switch,
    switched_epoch,
    with_fast_path,
)
from net.consensus.epoch import encode_switch as encoded
from net.consensus.membership import MembershipError, all_voters, encode_membership
from net.consensus.replica.checkpoint import Checkpoint, CheckpointError, decode_checkpoint
from net.messages import EntryKind, Mode
from net.simulation.keys import roster_of, signer
from tests.support.gateway.guard import byzantine, make_guard, payload_of
from tests.support.state.machine import SPEC, committed, make_state

OPERATOR = 15
AUTHORITIES = {OPERATOR: roster_of(16)[OPERATOR]}
MEMBERS = all_voters(roster_of(4))
EPOCH = make_epoch(3, Mode.AUTO, 7, b"d" * 32, 1, MEMBERS)


def stored_upgrade(epoch: Epoch, rules: int, author: int = OPERATOR) -> bytes:
    """Return the entry with which an operator raised the log version up to release 0.7."""
    members = encode_membership(epoch.membership)
    said = b"tradetui.rules.1" + struct.pack("<H", rules) + epoch.context + struct.pack("<i", 1) + members
    return msgpack.packb((2, members, 1, author, signer(author)(said), rules))


def begin(rules: int, epoch: Epoch = EPOCH, author: int = OPERATOR) -> Epoch:
    payload = stored_upgrade(epoch, rules, author)
    return next_epoch(epoch, payload, 9, b"e" * 32, AUTHORITIES)


def test_under_the_first_rules_every_byte_is_that_of_release_0_1() -> None:
    checkpoint = Checkpoint(EPOCH, 9, b"e" * 32, 4, 0, (1, 2), b"state")
    change = sign_change(EPOCH, MEMBERS, 1, OPERATOR, signer(OPERATOR))
    assert (EPOCH.context.hex(), EPOCH.witness_context.hex()) == (
        "82ea68c0e8efdc069d1ea45171151f660df8eff18dd676b991895d6763c62902",
        "f08e7aeadb6af02d03a693726f971ef09b5bfdde995ee8bd490f5fff35275463",
    )
    assert sha256(checkpoint.encode()).hexdigest() == "1b52f587177bf1812ccce1cd01e1e43d1461c08f04e767fbe7192ef59a05c22d"
    assert checkpoint.statement.hex() == "7b7ba7f7607bcf18cdf43f3320eb7da84f62ad0f5ec8f1552482bf11ee142155"
    assert sha256(change).hexdigest() == "11a7c2173641378cbc6347f71c22a8cb1a1fcd8c3e74435619bec9f74d8977b1"


def test_an_operator_begins_later_rules_and_a_switch_keeps_them() -> None:
    second = begin(2)
    assert (second.number, second.mode, second.membership, second.rules) == (4, Mode.AUTO, MEMBERS, 2)
    assert second.context != make_epoch(4, Mode.AUTO, 9, b"e" * 32, 1, MEMBERS).context
    order = sign_switch(second, Mode.RAFT, OPERATOR, signer(OPERATOR))
    assert switched_epoch(second, encoded(order, None), 11, b"f" * 32, AUTHORITIES).rules == 2
    plain = sign_change(second, MEMBERS, None, OPERATOR, signer(OPERATOR))
    assert next_epoch(second, plain, 11, b"f" * 32, AUTHORITIES).rules == 2


def test_rules_never_go_back_and_no_single_node_begins_them() -> None:
    for rules in (2, 3):
        with pytest.raises(MembershipError, match="already uses version 3"):
            begin(rules, begin(3))
    with pytest.raises(MembershipError, match="may only register its own replacement disk"):
        begin(2, author=0)
    version, *fields, _ = msgpack.unpackb(stored_upgrade(EPOCH, 2))
    assert version == 2
    with pytest.raises(MembershipError, match="not signed"):
        next_epoch(EPOCH, msgpack.packb((2, *fields, 3)), 9, b"e" * 32, AUTHORITIES)
    for rules in (1, 0, -1, 1 << 16, True, None, "2"):
        with pytest.raises(MembershipError, match="must be 2 to 65535"):
            decode_change(msgpack.packb((2, *fields, rules)))


def test_rules_wait_for_the_word_of_every_voter() -> None:
    second = begin(2)
    check_rules_known(EPOCH, EPOCH, {})
    check_rules_known(EPOCH, second, {0: 2, 1: 2, 2: 3, 3: 2})
    with pytest.raises(
        MembershipError, match=r"^node 1 and node 3 did not report support for version 2 of the log rules: run a newer"
    ):
        check_rules_known(EPOCH, second, {0: 2, 1: 1, 2: 2})
    five = replace(second, membership=all_voters(roster_of(5)))
    check_rules_known(second, five, {4: 2})
    with pytest.raises(MembershipError, match=r"^node 4 did not report support for version 2 of the log rules"):
        check_rules_known(second, five, {0: 2, 1: 2, 2: 2, 3: 2})


@pytest.mark.parametrize("epoch", [EPOCH, begin(2), with_fast_path(begin(2))])
def test_an_epoch_travels_with_its_rules(epoch: Epoch) -> None:
    assert epoch_from_dict(epoch_to_dict(epoch)) == epoch


def test_a_monitor_takes_an_epoch_without_rules_for_one_of_the_first() -> None:
    values = epoch_to_dict(EPOCH)
    del values["rules"]
    assert epoch_from_dict(values) == EPOCH


def test_a_checkpoint_carries_the_rules() -> None:
    checkpoint = Checkpoint(begin(2), 9, b"e" * 32, 4, 0, (), b"state")
    assert decode_checkpoint(checkpoint.encode()) == checkpoint
    facts, state = msgpack.unpackb(checkpoint.encode())
    cut = msgpack.packb((msgpack.packb(msgpack.unpackb(facts)[:-1]), state))
    with pytest.raises(CheckpointError):
        decode_checkpoint(cut)


@dataclass(frozen=True)
class LaterLimits(Limits):
    orders_per_day_max: int = 5


@dataclass(frozen=True)
class LaterToggles(Toggles):
    compression: bool = True


def test_limits_and_toggles_of_later_releases_change_no_byte_while_they_have_their_defaults() -> None:
    now, later = make_state(), make_state()
    later.limits = LaterLimits(*limit_values(now.limits))
    later.toggles = LaterToggles(**{name: getattr(now.toggles, name) for name in now.toggles.as_dict()})
    assert later.toggles.as_dict() != now.toggles.as_dict()
    assert later.state_hash() == now.state_hash()
    assert take_snapshot(later) == take_snapshot(now)
    later.limits = replace(later.limits, orders_per_day_max=6)
    assert later.state_hash() != now.state_hash()
    later.limits = now.limits
    later.toggles = replace(later.toggles, compression=False)
    assert later.state_hash() != now.state_hash()


def test_the_state_changes_over_at_the_entry_and_refuses_rules_it_does_not_know(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    state = make_state()
    payload = encode_upgrade(Upgrade(10, consents=()))
    entry = committed(1, payload, EntryKind.MEMBERSHIP)
    with pytest.raises(
        ValueError,
        match="version 10 of the log rules, which needs a newer release of tradetui; this release supports versions up "
        "to 9",
    ):
        make_state().apply(entry)
    monkeypatch.setattr("core.model.rules.NEWEST_RULES", 10)
    denied = make_state()
    denied.apply(entry, denied=True)
    assert denied.rules == 9
    assert not state.apply(entry).problem
    assert state.rules == 10
    snapshot, restored = take_snapshot(state), make_state()
    restore_snapshot(restored, snapshot)
    assert (restored.rules, restored.state_hash()) == (10, state.state_hash())
    monkeypatch.undo()
    with pytest.raises(ValueError, match=r"^the session uses version 10 of the log rules, which needs a newer release"):
        restore_snapshot(make_state(), snapshot)


def test_under_the_second_rules_ticks_and_lots_are_part_of_the_state() -> None:
    finer = replace(SPEC, tick_size=0.001, lot_size=10.0)
    assert make_state(rules=1).state_hash() == make_state(finer, rules=1).state_hash(), "release 0.1 did not look"
    ours, theirs = make_state(), make_state(finer)
    assert ours.state_hash() != theirs.state_hash()
    with pytest.raises(ValueError, match="instruments, ticks or lots differ"):
        restore_snapshot(theirs, take_snapshot(ours))


def test_new_sessions_have_the_newest_rules_and_old_ones_the_first(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "session.toml"
    monkeypatch.setattr("core.model.rules.NEWEST_RULES", 10)
    write_settings(Settings(rules=10), file)
    assert read_settings(file).rules == 10
    file.write_text("nodes = 4\n", encoding="utf-8")

    class LaterSettings(Settings):
        rules: int = 10

    monkeypatch.setattr("core.session.settings.sources.Settings", LaterSettings)
    assert load_settings().rules == 10
    assert read_settings(file).rules == 1
    monkeypatch.setenv("TRADETUI_RULES", "10")
    assert read_settings(file).rules == 1, "whatever the environment of today says"
    monkeypatch.undo()
    with pytest.raises(
        ConfigError, match="rules = 10: the session uses version 10 of the log rules, which needs a newer release"
    ):
        load_settings(rules=10)


def test_the_gateway_learns_the_rules_from_more_than_lie_and_refuses_later_ones(tmp_path: Path) -> None:
    state, data = make_state(), encode_membership(MEMBERS)
    members = GatewayMembers(MEMBERS, Mode.BFT, tmp_path / "members")
    assert not members.heard(0, 2, Mode.BFT, data, 10)
    assert not members.heard(1, 2, Mode.BFT, data), "silence means the first rules"
    assert members.heard(2, 2, Mode.BFT, data, 10)
    assert members.rules == {1: 1, 2: 10}
    assert GatewayMembers(MEMBERS, Mode.BFT, tmp_path / "members").rules == {1: 1, 2: 10}
    guard, voters = make_guard(), state.membership
    bought = byzantine(payload_of((0, Side.BUY, 10, 5000)))
    guard.set_members(voters, members.modes, members.rules[2])
    for epoch, error, words in (
        (2, GuardError, "entry 1: the session uses version 10 of the log rules, but this gateway trades only under"),
        (3, UnknownEpochError, "epoch 3: too few nodes have reported that epoch to the gateway so far"),
    ):
        with pytest.raises(error, match=words):
            guard.verify(replace(bought, epoch=epoch, certificate=replace(bought.certificate, epoch=epoch)))
