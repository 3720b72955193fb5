"""What an operator sees: a killed leader is replaced, a switch is quick, a node that was down comes back."""

from __future__ import annotations

import pytest

from net.consensus.membership import all_voters
from net.consensus.settings import ConsensusSettings
from net.consensus.submissions import Submissions
from net.messages import EntryKind, Mode
from net.simulation.cluster import Cluster, Faults
from net.simulation.keys import roster_of


def settled(mode: Mode, n: int = 4, faults: Faults | None = None, settings: ConsensusSettings | None = None) -> Cluster:
    cluster = Cluster(n, 11, mode, faults, settings, critical=lambda payload, applied: payload.startswith(b"critical"))
    cluster.propose(0, [b"hello"])
    assert cluster.run(2.0, lambda: cluster.all_decided([b"hello"]))
    return cluster


@pytest.mark.parametrize("mode", list(Mode))
def test_a_killed_leader_is_replaced_within_three_seconds(mode: Mode) -> None:
    cluster = settled(mode)
    leader = cluster.leader
    assert leader is not None
    survivor = next(node.id for node in cluster.nodes if node.id != leader)
    cluster.crash(leader)
    killed_at = cluster.now
    cluster.propose(survivor, [b"critical after the kill"])
    decided = cluster.run(killed_at + 3.0, lambda: b"critical after the kill" in cluster.payloads())
    assert decided, cluster.trace[-10:]
    assert cluster.leader not in (None, leader)
    cluster.boot(leader)
    assert cluster.run(cluster.now + 3.0, lambda: cluster.all_decided([b"hello", b"critical after the kill"]))


@pytest.mark.parametrize("first", list(Mode))
@pytest.mark.parametrize("second", list(Mode))
def test_a_switch_costs_message_delays_not_an_election_timeout(first: Mode, second: Mode) -> None:
    cluster = settled(first, faults=Faults(delay_min_s=0.001, delay_max_s=0.001))
    leader = cluster.leader
    asked_at = cluster.now
    cluster.switch(2, second)
    cluster.propose(1, [b"critical one", b"two"])
    assert cluster.run(asked_at + 1.0, lambda: cluster.all_decided([b"critical one", b"two"]))
    assert cluster.now - asked_at < 0.05
    if first is not second:
        assert {node.replica.mode for node in cluster.nodes if node.replica} == {second}
        assert cluster.leader == leader, "the node that led goes on leading"
    assert cluster.payloads().index(b"critical one") < cluster.payloads().index(b"two")


@pytest.mark.slow
def test_a_node_that_missed_three_epochs_catches_up() -> None:
    cluster = settled(Mode.RAFT)
    cluster.crash(3)
    for number, mode in enumerate((Mode.BFT, Mode.AUTO, Mode.BFT)):
        cluster.switch(0, mode)
        cluster.propose(1, [f"critical {number}.{part}".encode() for part in range(40)])
        cluster.run(cluster.now + 1.0)
    cluster.boot(3)
    last = [f"critical {number}.{part}".encode() for number in range(3) for part in range(40)]
    assert cluster.run(cluster.now + 5.0, lambda: cluster.all_decided(last))
    assert len(cluster.payloads()) == len(set(cluster.payloads())) == 121


@pytest.mark.slow
def test_a_node_with_a_wiped_disk_catches_up() -> None:
    cluster = settled(Mode.BFT)
    cluster.propose(0, [b"%d" % number for number in range(500)])
    assert cluster.run(cluster.now + 5.0, lambda: cluster.all_decided([b"499"]))
    cluster.crash(2)
    cluster.nodes[2].disk.records.clear()
    cluster.nodes[2].disk.synced = 0
    cluster.boot(2)
    assert cluster.run(cluster.now + 5.0, lambda: cluster.all_decided([b"499"]))


@pytest.mark.parametrize("checkpoint_interval_entries", [0, 8])
@pytest.mark.parametrize("mode", [Mode.RAFT, Mode.AUTO])
def test_a_node_with_a_wiped_disk_finds_a_leader_that_joined_later(
    mode: Mode, checkpoint_interval_entries: int
) -> None:
    """It knows the first members alone, so it has no link to the leader; and Raft's followers say nothing unasked."""
    cluster = Cluster(
        5, 11, mode, None, ConsensusSettings(checkpoint_interval_entries=checkpoint_interval_entries), first=4
    )
    cluster.run(1.0)
    cluster.change_members(0, lambda members: all_voters(roster_of(5)))
    cluster.run(2.0)
    cluster.transfer(4)
    payloads = [b"%d" % number for number in range(40)]
    cluster.propose(0, payloads)
    assert cluster.run(5.0, lambda: cluster.all_decided(payloads))
    assert cluster.leader == 4
    cluster.wipe(2)
    cluster.cut([2], [4])
    if mode is Mode.AUTO:
        # The leader of the Byzantine side speaks unasked, too.
        cluster.cut([2], [cluster.nodes[1].replica.log.byzantine.leader])
    cluster.boot(2)
    assert cluster.run(cluster.now + 5.0, lambda: 4 in cluster.nodes[2].replica.nodes)
    cluster.rejoin()
    assert cluster.run(cluster.now + 5.0, lambda: not cluster.exiled)


def test_every_node_restarts_from_its_disk() -> None:
    cluster = settled(Mode.AUTO)
    cluster.propose(2, [b"critical before"])
    assert cluster.run(cluster.now + 2.0, lambda: cluster.all_decided([b"critical before"]))
    for node in range(4):
        cluster.crash(node)
    for node in range(4):
        cluster.boot(node)
    cluster.propose(1, [b"critical after"])
    assert cluster.run(
        cluster.now + 5.0, lambda: cluster.all_decided([b"hello", b"critical before", b"critical after"])
    )


@pytest.mark.slow
@pytest.mark.parametrize("mode", list(Mode))
def test_submissions_of_one_node_keep_their_order(mode: Mode) -> None:
    # Forwards of one node travel in order, as on one QUIC stream.
    steady = Faults(delay_min_s=0.001, delay_max_s=0.001)
    cluster = settled(mode, faults=steady, settings=ConsensusSettings(bft_window=8))
    wanted = [(b"critical %d" if number % 3 == 0 else b"plain %d") % number for number in range(60)]
    for number in range(0, 60, 4):
        cluster.propose(3, wanted[number : number + 4])
        cluster.run(cluster.now + 0.002)
    assert cluster.run(cluster.now + 5.0, lambda: cluster.all_decided(wanted))
    assert [payload for payload in cluster.payloads() if payload != b"hello"] == wanted


def test_sequential_byzantine_rounds_keep_one_height_in_flight() -> None:
    def time_of(window: int) -> float:
        cluster = settled(
            Mode.BFT, faults=Faults(delay_min_s=0.01, delay_max_s=0.01), settings=ConsensusSettings(bft_window=window)
        )
        began = cluster.now
        wanted = [b"%d" % number for number in range(20)]
        cluster.propose(0, wanted)
        assert cluster.run(began + 5.0, lambda: cluster.all_decided(wanted))
        return cluster.now - began

    assert time_of(1) > 20 * 0.03
    assert time_of(20) < 0.1


def test_message_counts_per_decision() -> None:
    for mode, expected in ((Mode.RAFT, 9), (Mode.BFT, 15)):
        cluster = settled(mode, faults=Faults(delay_min_s=0.001, delay_max_s=0.001))
        before = cluster.messages
        for number in range(20):
            cluster.propose(0, [b"%d" % number])
            cluster.run(cluster.now + 0.008)
        beats = 4 * cluster.message_counts.get("CommittedEntries", 0)
        assert expected * 20 <= cluster.messages - before <= expected * 20 + 12 + beats
        assert sum(each.entry.kind is EntryKind.DATA for each in cluster.truth) == 21


def after_the_partition() -> Cluster:
    """A node comes back with much to submit, of which nothing was heard, and far behind a log that is cut often."""
    settings = ConsensusSettings(
        checkpoint_interval_entries=6, message_entries=8, window_entries=32, snapshot_chunk_bytes=200
    )
    cluster = settled(Mode.RAFT, 7, settings=settings)
    away = (cluster.leader or 0) + 1
    cluster.cut([away], [node for node in range(7) if node != away])
    for number in range(20):
        cluster.propose(away, [f"late {number}.{part}".encode() for part in range(3)])
        cluster.propose(cluster.leader or 0, [f"prompt {number}.{part}".encode() for part in range(3)])
        cluster.run(cluster.now + 0.05)
    cluster.rejoin()
    late = [f"late {number}.{part}".encode() for number in range(20) for part in range(3)]
    cluster.run(cluster.now + 20.0, lambda: cluster.all_decided(late))
    return cluster


def test_a_node_that_comes_back_behind_a_checkpoint_does_not_drive_the_log_before_it() -> None:
    """Found as `raft, n = 7`, seed 20: it handed over all that waited, fell behind its own entries, and so on."""
    cluster = after_the_partition()
    late = [payload for payload in cluster.payloads() if payload.startswith(b"late")]
    assert len(set(late)) == 60
    assert len(late) < 70, "hardly anything is decided twice"


def test_what_waits_is_handed_over_slowly_where_its_fate_is_unknown() -> None:
    waiting = Submissions(100)
    contents = [(EntryKind.DATA, b"%d" % number) for number in range(6)]
    waiting.add(contents)
    assert waiting.next() == contents
    waiting.begin_slowly()
    assert waiting.is_slow
    assert waiting.next() == contents[:1]
    assert not waiting.owes_more
    waiting.settle(contents[0])
    assert waiting.owes_more
    assert waiting.next() == contents[1:3]
    for content in contents[1:3]:
        waiting.settle(content)
    assert waiting.next() == contents[3:], "three are left, four might go: it is over"
    assert not waiting.is_slow
    for content in contents[3:]:
        waiting.settle(content)
    waiting.begin_slowly()
    assert not waiting.is_slow, "nothing waits, so nothing is doubtful"


@pytest.mark.slow
@pytest.mark.parametrize("mode", [Mode.RAFT, Mode.BFT])
def test_a_checkpoint_slower_than_the_next_ones_still_arrives(mode: Mode) -> None:
    """Found by the wiped node of a loaded cluster: each checkpoint was replaced before its last chunk had gone."""
    settings = ConsensusSettings(checkpoint_interval_entries=6, snapshot_chunk_bytes=20)
    cluster = settled(mode, settings=settings, faults=Faults(delay_min_s=0.001, delay_max_s=0.001))
    leader = cluster.leader or 0
    away = (leader + 1) % 4
    cluster.crash(away)
    for number in range(40):
        cluster.propose(leader, [b"away %d" % number])
        cluster.run(cluster.now + 0.005)
    cluster.boot(away)
    began_at = 0
    for number in range(400):
        cluster.propose(leader, [b"meanwhile %d" % number])
        cluster.run(cluster.now + 0.005)
        own = cluster.nodes[away].replica
        assert own is not None
        if not began_at and own.commit_index >= 40:
            began_at = own.log.history.first_index
    best = max(node.replica.commit_index for node in cluster.nodes if node.replica is not None)
    assert best > 400
    assert own.commit_index > best - 12, "it keeps up with the load"
    assert began_at > 40, "and it came there by a checkpoint"
    cluster.propose(leader, [b"the end"])
    assert cluster.run(cluster.now + 1.0, lambda: cluster.all_decided([b"the end"]))
