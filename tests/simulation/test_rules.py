"""A running swarm changes over to later rules at one entry, and not before every voter has said that it knows them."""

from __future__ import annotations

from random import Random

import pytest

from core.state.machine import SwarmState
from net.consensus.effects import Commit
from net.consensus.replica.core import Replica
from net.consensus.settings import ConsensusSettings
from net.messages import Mode
from net.simulation.cluster import AUTHORITIES, Cluster
from net.simulation.keys import roster_of, signer
from tests.support.state.machine import make_state


def rules_of(cluster: Cluster) -> list[tuple[int, int, int]]:
    """Each node's epoch, its rules, and the entry that it began behind."""
    epochs = [node.replica.running_epoch for node in cluster.nodes if node.replica is not None]
    return [(epoch.number, epoch.rules, epoch.base_index) for epoch in epochs]


@pytest.mark.parametrize("mode", list(Mode))
def test_later_rules_begin_everywhere_at_one_entry(mode: Mode) -> None:
    cluster = Cluster(4, 3, mode, settings=ConsensusSettings(checkpoint_interval_entries=8))
    cluster.propose(0, [b"before"])
    assert cluster.run(2.0, lambda: cluster.all_decided([b"before"]))
    cluster.rules_known = {0: 2, 1: 2, 2: 2}
    cluster.change_members(0, lambda members: members, 2)
    cluster.run(cluster.now + 2.0)
    assert {rules for _, rules, _ in rules_of(cluster)} == {1}, "node 3 has said nothing"
    cluster.rules_known[3] = 2
    cluster.change_members(1, lambda members: members, 2)
    assert cluster.run(cluster.now + 3.0, lambda: {rules for _, rules, _ in rules_of(cluster)} == {2})
    assert len(set(rules_of(cluster))) == 1, "one epoch, behind one entry"
    after = [b"after %d" % number for number in range(20)]
    for payload in after:
        cluster.propose(0, [payload])
        cluster.run(cluster.now + 0.05)
    cluster.crash(2)
    cluster.run(cluster.now + 0.5)
    cluster.boot(2)
    assert cluster.run(cluster.now + 3.0, lambda: cluster.all_decided(after))
    assert {rules for _, rules, _ in rules_of(cluster)} == {2}, "from the log or a checkpoint too"


def test_a_node_of_an_earlier_release_stops_and_its_log_goes_on_with_the_next(monkeypatch: pytest.MonkeyPatch) -> None:
    """A node hands each decided entry to its state; where that raises, the process ends (`ReplicaShell`)."""
    cluster = Cluster(4, 3)
    cluster.rules_known = dict.fromkeys(range(4), 2)
    cluster.propose(0, [b"before"])
    assert cluster.run(2.0, lambda: cluster.all_decided([b"before"]))
    cluster.change_members(0, lambda members: members, 2)
    assert cluster.run(cluster.now + 3.0, lambda: {rules for _, rules, _ in rules_of(cluster)} == {2})
    cluster.propose(0, [b"after"])
    assert cluster.run(cluster.now + 2.0, lambda: cluster.all_decided([b"after"]))
    cluster.run(cluster.now + 1.0)
    state = make_state()
    monkeypatch.setattr("core.model.rules.NEWEST_RULES", 1)
    with pytest.raises(
        ValueError,
        match="version 2 of the log rules, which needs a newer release of tradetui; this release supports versions up "
        "to 1",
    ):
        apply_log(cluster, state)
    monkeypatch.undo()
    state = make_state()
    apply_log(cluster, state)
    assert state.rules == 2
    assert state.applied_index >= rules_of(cluster)[0][2], "all of the log that was decided by the first rules too"


def apply_log(cluster: Cluster, state: SwarmState) -> None:
    """What node 3 does with its disk when its process starts."""
    cluster.crash(3)
    records = list(cluster.nodes[3].disk.records)
    replica = Replica.recover(
        records, 3, roster_of(4), signer(3), Random(0), mode=Mode.RAFT, leader_hint=0, authorities=AUTHORITIES
    )
    for effect in replica.start(0.0):
        if isinstance(effect, Commit):
            for entry in effect.entries:
                state.apply(entry, denied=entry.entry.index in effect.denied)
