"""Which changes of the roster count."""

from __future__ import annotations

from pathlib import Path

import msgspec

from net.identity import Identity
from net.transport.roster.chain import RosterChain, WitnessedChange
from tests.support.net.rosters import Signatories


def test_a_change_needs_an_operator_and_more_witnesses_than_may_lie() -> None:
    swarm = Signatories()
    chain, keys = swarm.chain, swarm.keys
    change = chain.sign([swarm.entry(4)], [3], 1, keys[200])
    two = swarm.witnessed(change, [0, 1])
    refused = [
        swarm.witnessed(change, [0]),
        swarm.witnessed(change, [0, 4, 100, 200]),
        WitnessedChange(change, {0: two.witnesses[0], 1: two.witnesses[0]}),
        swarm.witnessed(chain.sign([], [3], 2, keys[200]), [0, 1]),
        swarm.witnessed(chain.sign([], [3], 1, keys[0]), [0, 1]),
        swarm.witnessed(msgspec.structs.replace(change, revoked=(2,)), [0, 1]),
    ]
    assert [chain.extend(each) for each in refused] == [False] * len(refused)
    assert [chain.extend(two), chain.extend(two)] == [True, False]
    assert [node.id for node in chain.roster.of_role("node")] == [0, 1, 2, 4]


def test_revoked_members_can_neither_sign_nor_witness() -> None:
    swarm = Signatories()
    swarm.change(revoked=[0, 200])
    chain, stolen = swarm.chain, swarm.keys[200]
    honest = chain.sign([], [100], 1, swarm.keys[201])
    forged = msgspec.structs.replace(honest, author=200)
    forged = msgspec.structs.replace(forged, signature=Identity.sign(stolen, b"tradetui roster change" + forged.digest))
    assert not chain.extend(swarm.witnessed(forged, [1, 2]))
    assert not chain.extend(swarm.witnessed(honest, [0, 1]))
    assert set(chain.keys_ever("operator")) == {200, 201}


def test_stored_changes_are_loaded_up_to_a_damaged_one_which_can_be_stored_again(tmp_path: Path) -> None:
    swarm = Signatories()
    changes = [swarm.change([swarm.entry(node)]) for node in (4, 5, 6)]
    assert all(map(RosterChain(swarm.first, tmp_path).extend, changes))
    (tmp_path / "000002").write_bytes((tmp_path / "000002").read_bytes()[:-1] + b"?!")
    damaged = RosterChain(swarm.first, tmp_path)
    assert damaged.revision == 1
    assert damaged.extend(changes[1])
    assert RosterChain(swarm.first, tmp_path).roster == swarm.chain.roster


def test_a_revocation_applies_although_it_cannot_be_stored(tmp_path: Path) -> None:
    swarm, errors = Signatories(), list[OSError]()
    chain = RosterChain(swarm.first, tmp_path / "gone" / "roster")
    chain.on_unstored = errors.append
    assert chain.extend(swarm.change(revoked=[200]))
    assert (200 in chain.roster, len(errors)) == (False, 1)
