"""The voters upgrade a log of an earlier version by themselves, at one entry, as soon as a quorum of them can."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

import pytest

from net.consensus.settings import ConsensusSettings
from net.messages import Mode
from net.simulation.cluster import Cluster

NEWEST = 8


def stopped_swarm(mode: Mode, rules: int) -> Cluster:
    """Return four stopped nodes whose release knows no later version than `rules`. Node 0 was their leader."""
    settings = ConsensusSettings(checkpoint_interval_entries=8, first_rules=rules, newest_rules=rules)
    cluster = Cluster(4, 3, mode, settings=settings)
    assert commits(cluster, 0, "before")
    for node in range(4):
        cluster.crash(node)
    return cluster


def start(cluster: Cluster, nodes: Iterable[int], newest_rules: int) -> None:
    cluster.settings = replace(cluster.settings, newest_rules=newest_rules)
    for node in nodes:
        cluster.crash(node)
        cluster.boot(node)


def commits(cluster: Cluster, node: int, name: str) -> bool:
    """Submit more entries than lie between two checkpoints, and return whether `node` commits them."""
    before = cluster.nodes[node].replica.commit_index
    for number in range(20):
        cluster.propose(node, [f"{name} {number}".encode()])
        cluster.run(cluster.now + 0.05)
    return cluster.run(cluster.now + 10.0, lambda: cluster.nodes[node].replica.commit_index >= before + 20)


def epochs(cluster: Cluster, nodes: Iterable[int]) -> set[tuple[int, int, int]]:
    """Return the log version, the number and the base index of the running epochs of `nodes`."""
    running = [cluster.nodes[node].replica.running_epoch for node in nodes]
    return {(epoch.rules, epoch.number, epoch.base_index) for epoch in running}


def upgrades(cluster: Cluster, nodes: list[int]) -> bool:
    """Return whether `nodes` enter the same second epoch, and it has the newest version."""
    cluster.run(cluster.now + 10.0, lambda: {rules for rules, _, _ in epochs(cluster, nodes)} == {NEWEST})
    return [each[:2] for each in epochs(cluster, nodes)] == [(NEWEST, 2)]


@pytest.mark.parametrize("rules", [1, 7])
@pytest.mark.parametrize("mode", list(Mode))
def test_a_restarted_swarm_upgrades_its_log_once(mode: Mode, rules: int) -> None:
    cluster = stopped_swarm(mode, rules)
    start(cluster, range(4), NEWEST)
    assert upgrades(cluster, [0, 1, 2, 3])
    start(cluster, range(4), NEWEST)
    assert commits(cluster, 1, "after")
    assert upgrades(cluster, [0, 1, 2, 3])


@pytest.mark.parametrize("mode", list(Mode))
def test_a_quorum_upgrades_without_a_dead_node_which_catches_up_from_a_checkpoint(mode: Mode) -> None:
    cluster = stopped_swarm(mode, 7)
    start(cluster, [1, 2, 3], NEWEST)
    assert upgrades(cluster, [1, 2, 3])
    assert commits(cluster, 1, "after")
    start(cluster, [0], NEWEST)
    assert upgrades(cluster, [0, 1, 2, 3])


@pytest.mark.parametrize("mode", list(Mode))
def test_a_quorum_upgrades_although_a_node_of_the_earlier_release_leads(mode: Mode) -> None:
    cluster = stopped_swarm(mode, 7)
    start(cluster, range(4), 7)
    assert commits(cluster, 0, "again")
    others = [node for node in range(4) if node != cluster.nodes[0].replica.leader]
    start(cluster, others, NEWEST)
    assert upgrades(cluster, others)


@pytest.mark.parametrize("mode", list(Mode))
def test_nothing_is_committed_while_neither_release_has_a_quorum(mode: Mode) -> None:
    cluster = stopped_swarm(mode, 7)
    start(cluster, [0, 1], 7)
    start(cluster, [2, 3], NEWEST)
    cluster.run(cluster.now + 1.0)
    before = max(node.replica.commit_index for node in cluster.nodes)
    for node in (0, 2):
        cluster.propose(node, [b"mixed %d" % node])
    cluster.run(cluster.now + 10.0)
    assert max(node.replica.commit_index for node in cluster.nodes) == before
    start(cluster, [0, 1], NEWEST)
    assert upgrades(cluster, [0, 1, 2, 3])


@pytest.mark.parametrize("mode", list(Mode))
def test_one_node_that_wants_an_unknown_version_neither_gets_it_nor_stalls_the_others(mode: Mode) -> None:
    cluster = stopped_swarm(mode, 7)
    start(cluster, [0], NEWEST + 1)
    start(cluster, [1, 2, 3], NEWEST)
    assert upgrades(cluster, [1, 2, 3])
    assert commits(cluster, 1, "after")


def test_the_consent_of_a_node_that_went_back_to_the_earlier_release_lapses() -> None:
    cluster = stopped_swarm(Mode.RAFT, 7)
    start(cluster, [2, 3], 7)
    start(cluster, [0, 1], NEWEST)
    cluster.run(cluster.now + 1.0)
    start(cluster, [1], 7)
    cluster.run(cluster.now + 3.0)
    start(cluster, [2], NEWEST)
    cluster.run(cluster.now + 10.0)
    assert {rules for rules, _, _ in epochs(cluster, range(4))} == {7}
