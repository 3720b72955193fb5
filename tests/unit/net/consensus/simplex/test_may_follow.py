"""Leaders and voters check a block against its ancestors. Here, no two payloads may begin with the same letter."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from net.consensus.payload_batch import payloads_of
from net.consensus.settings import ConsensusSettings
from net.consensus.simplex.state import follows_anything
from net.messages import Entry, Mode
from net.simulation.cluster import Cluster, Faults


def has_new_letters(entry: Entry, ancestors: Iterator[Entry]) -> bool:
    letters = [payload[0] for each in (entry, *ancestors) for payload in payloads_of(each)]
    return len(letters) == len(set(letters))


def started(mode: Mode = Mode.BFT, **settings: int) -> Cluster:
    cluster = Cluster(
        n=4,
        seed=1,
        mode=mode,
        faults=Faults(delay_min_s=0.02, delay_max_s=0.02),
        settings=ConsensusSettings(**settings),
        critical=lambda payload, applied: payload.startswith(b"a"),
    )
    cluster.run(0.3)
    for node in cluster.honest:
        node.replica.log._may_follow = has_new_letters
    return cluster


def logged(cluster: Cluster) -> list[bytes]:
    return [payload for each in cluster.nodes[1].decided for payload in payloads_of(each.entry)]


@pytest.mark.parametrize("pause_s", [0.0, 0.5], ids=["uncommitted", "committed"])
def test_a_block_that_conflicts_with_an_ancestor_gets_no_certificate_and_ends_the_view(pause_s: float) -> None:
    cluster = started()
    cluster.nodes[0].replica.log._may_follow = follows_anything
    cluster.propose(0, [b"a1"])
    cluster.run(cluster.now + pause_s)
    cluster.propose(0, [b"a2"])
    assert cluster.run(5.0, stop=lambda: cluster.nodes[1].replica.log.is_leader)
    assert logged(cluster) == [b"a1"]


@pytest.mark.parametrize("batch_payloads", [1, 8])
def test_an_honest_leader_drops_only_the_conflicting_payload_and_keeps_its_view(batch_payloads: int) -> None:
    cluster = started(batch_payloads=batch_payloads)
    cluster.propose(0, [b"a1", b"a2", b"b1"])
    cluster.run(3.0)
    assert logged(cluster) == [b"a1", b"b1"]
    assert cluster.nodes[0].refused == [b"a2"]
    assert cluster.nodes[1].replica.status().elections == 0


def test_a_resubmitted_payload_that_is_under_way_is_neither_repeated_nor_refused() -> None:
    cluster = started()
    cluster.propose(0, [b"a1"])
    cluster.nodes[0].replica._submissions.handed_to = None  # as after a renewal of the view
    cluster.run(3.0)
    assert logged(cluster) == [b"a1"]
    assert cluster.nodes[0].refused == []
    assert cluster.nodes[1].replica.status().elections == 0


def test_a_leader_that_cannot_tell_yet_proposes_at_its_next_tick() -> None:
    cluster = started()
    leader = cluster.nodes[0].replica
    leader.log._may_follow = lambda entry, ancestors: None
    cluster.propose(0, [b"a1"])
    assert leader.last_index == 0
    leader.log._may_follow = has_new_letters
    leader.tick(cluster.clock(cluster.nodes[0]))
    assert leader.last_index == 1


def test_witnesses_are_exempt() -> None:
    cluster = started(Mode.AUTO)
    cluster.propose(0, [b"a1", b"a2"])
    cluster.run(2.0)
    assert logged(cluster) == [b"a1", b"a2"]
