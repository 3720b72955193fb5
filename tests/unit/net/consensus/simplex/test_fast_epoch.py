"""Logs of the retired fast path resume after a crash without losing a decision, and their upgrade ends it."""

from __future__ import annotations

from dataclasses import dataclass, replace

import pytest

from net.consensus.certificate import GENESIS_DIGEST, entry_digest, signed_bytes
from net.consensus.effects import Send
from net.consensus.epoch import first_epoch, with_fast_path
from net.consensus.membership import all_voters
from net.consensus.settings import ConsensusSettings
from net.consensus.simplex.fast_epoch import FastEpochState
from net.consensus.simplex.views import NO_DIGEST
from net.messages import Certificate, Entry, EntryKind, Mode, Phase, Propose
from net.simulation.cluster import Cluster
from net.simulation.invariants import Disk
from net.simulation.keys import roster_of, signer
from net.storage.records import (
    BlockRecord,
    CertificateRecord,
    IncarnationRecord,
    NullifyRecord,
    Record,
    VoteRecord,
    encode_record,
)

OLD_RULES = 7
SETTINGS = ConsensusSettings(first_rules=OLD_RULES, began_with_fast_path=True)
CONTEXT = with_fast_path(first_epoch(Mode.BFT, 0, all_voters(roster_of(4)), OLD_RULES)).context
FIRST_VIEW = 4
"""The first view of four nodes, which node 0 leads."""


@dataclass(frozen=True)
class StoredBlock:
    """A block, and the records that the fast path wrote about it."""

    entry: Entry
    parent: bytes = GENESIS_DIGEST

    @property
    def digest(self) -> bytes:
        return entry_digest(self.parent, self.entry)

    def child(self, payload: bytes) -> StoredBlock:
        return StoredBlock(Entry(self.entry.index + 1, self.entry.term, EntryKind.DATA, payload), self.digest)

    def signature(self, node: int, phase: Phase) -> bytes:
        return signer(node)(signed_bytes(CONTEXT, phase, self.entry.term, self.entry.index, self.digest))

    def proposal(self) -> Propose:
        entry = self.entry
        leader = entry.term % 4
        signature = self.signature(leader, Phase.NOTARIZE)
        return Propose(1, entry.term, entry.index, self.parent, entry.kind, entry.payload, leader, signature)

    def vote(self, node: int, phase: Phase = Phase.FAST) -> VoteRecord:
        return VoteRecord(1, False, phase, self.entry.term, self.entry.index, self.digest, self.signature(node, phase))

    def voted_by(self, node: int) -> list[Record]:
        return [BlockRecord(1, False, self.parent, self.entry, self.proposal().signature), self.vote(node)]

    def committed(self, voters: tuple[int, ...]) -> CertificateRecord:
        signatures = tuple(self.signature(voter, Phase.FAST) for voter in voters)
        place = (self.entry.term, self.entry.index, self.parent, self.digest)
        return CertificateRecord(Certificate(Mode.BFT, 1, CONTEXT, Phase.FAST, *place, voters, signatures), False)


ORDER = StoredBlock(Entry(1, FIRST_VIEW, EntryKind.DATA, b"order"))


def stopped(disks: dict[int, list[Record]], **options) -> Cluster:
    cluster = Cluster(4, 0, Mode.BFT, settings=SETTINGS, **options)
    for node in cluster.nodes:
        cluster.crash(node.id)
    cluster.run(1.0)
    for node in cluster.nodes:
        node.disk = Disk()
        node.disk.records += map(encode_record, [IncarnationRecord(b""), *disks.get(node.id, ())])
        node.disk.sync()
    return cluster


def upgrade(cluster: Cluster, nodes: tuple[int, ...] = (0, 1, 2, 3)) -> None:
    """Start `nodes`, and wait until they have committed the upgrade."""
    cluster.settings = replace(cluster.settings, newest_rules=OLD_RULES + 1)
    for node in nodes:
        cluster.boot(node)
    assert cluster.run(cluster.now + 30, lambda: all(cluster.nodes[node].replica.epoch == 2 for node in nodes))


def entries(cluster: Cluster) -> list[Entry]:
    return [each.entry for each in cluster.truth if each.entry.kind is EntryKind.DATA]


@pytest.mark.parametrize("voters", [(0, 1, 2), (0, 1, 3), (0, 2, 3), (1, 2, 3)])
@pytest.mark.parametrize("is_committer_back", [True, False])
def test_a_block_that_only_one_node_committed_stays_in_the_log(
    voters: tuple[int, ...], is_committer_back: bool
) -> None:
    committer = voters[-1]
    disks = {node: ORDER.voted_by(node) for node in voters}
    disks[committer].append(ORDER.committed(voters))
    cluster = stopped(disks)
    upgrade(cluster, tuple(node for node in range(4) if is_committer_back or node != committer))
    cluster.boot(committer)
    cluster.propose(0, [b"later"])
    assert cluster.run(cluster.now + 10, lambda: cluster.all_decided([b"later"]))
    assert entries(cluster)[0] == ORDER.entry


def test_without_its_locks_a_cluster_loses_the_block(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FastEpochState, "_locked_chain", lambda self: [])
    cluster = stopped({node: ORDER.voted_by(node) for node in (1, 2, 3)})
    upgrade(cluster)
    assert entries(cluster) == []


def test_blocks_in_flight_commit_in_order_and_unchanged() -> None:
    second = ORDER.child(b"second")
    third = second.child(b"third")
    chains = {0: [ORDER], 1: [ORDER, second], 2: [ORDER, second, third], 3: [ORDER, second, third]}
    disks = {node: [each for block in chain for each in block.voted_by(node)] for node, chain in chains.items()}
    cluster = stopped(disks)
    upgrade(cluster)
    assert entries(cluster) == [ORDER.entry, second.entry, third.entry]


def test_a_block_that_a_later_view_skipped_gives_way() -> None:
    """Only node 0 voted for the first block. The others gave up its view, and decided another block in the next."""
    later = StoredBlock(Entry(1, FIRST_VIEW + 1, EntryKind.DATA, b"later"))
    said = signed_bytes(CONTEXT, Phase.NULLIFY, FIRST_VIEW, 0, NO_DIGEST)
    disks = {0: [*ORDER.voted_by(0), ORDER.vote(0, Phase.NULLIFY)]}
    for node in (1, 2, 3):
        own = VoteRecord(1, False, Phase.NULLIFY, FIRST_VIEW, 0, NO_DIGEST, signer(node)(said))
        peers = [peer for peer in (1, 2, 3) if peer != node]
        received = [NullifyRecord(1, False, FIRST_VIEW, 0, NO_DIGEST, peer, signer(peer)(said)) for peer in peers]
        disks[node] = [own, *received, *later.voted_by(node)]
    cluster = stopped(disks)
    upgrade(cluster)
    assert entries(cluster) == [later.entry]


def test_a_lock_outlasts_the_compaction_of_the_log() -> None:
    cluster = stopped({node: ORDER.voted_by(node) for node in (1, 2, 3)})
    for node in cluster.nodes[1:]:
        cluster.boot(node.id)
        records = node.replica.log.byzantine.state.live_records()
        cluster.crash(node.id)
        node.disk.rewrite((encode_record(IncarnationRecord(b"")), *records))
    upgrade(cluster)
    assert entries(cluster) == [ORDER.entry]


@pytest.mark.parametrize(("payload", "voters"), [(b"valid", {1, 2, 3}), (b"invalid", set())])
def test_a_faulty_leader_cannot_pass_off_invalid_content_as_a_stored_block(payload: bytes, voters: set[int]) -> None:
    cluster = stopped({}, byzantine=[0], validate=lambda kind, content, members, index: content != b"invalid")
    cluster.voted_at.clear()
    forged = StoredBlock(Entry(1, FIRST_VIEW, EntryKind.DATA, payload))
    first = StoredBlock(Entry(2, FastEpochState.views_skipped + FIRST_VIEW, EntryKind.NOOP, b""), forged.digest)
    for node in (1, 2, 3):
        cluster.boot(node)
        cluster.apply(cluster.nodes[0], [Send(node, forged.proposal()), Send(node, first.proposal())])
    cluster.run(cluster.now + 0.1)
    assert set(cluster.voted_at) == voters


@pytest.mark.parametrize("mode", list(Mode))
def test_the_upgrade_ends_the_fast_path_even_for_a_node_that_catches_up_from_a_checkpoint(mode: Mode) -> None:
    settings = ConsensusSettings(
        first_rules=OLD_RULES, began_with_fast_path=True, checkpoint_interval_entries=4, retained_entries=4
    )
    cluster = Cluster(4, 0, mode, settings=settings)
    cluster.run(1.0)
    assert cluster.nodes[3].replica.running_epoch.fast_path
    for node in range(4):
        cluster.crash(node)
    upgrade(cluster, (0, 1, 2))
    payloads = [b"%d" % number for number in range(20)]
    for payload in payloads:
        cluster.propose(0, [payload])
        cluster.run(cluster.now + 0.1)
    cluster.boot(3)
    assert cluster.run(cluster.now + 10, lambda: cluster.all_decided(payloads))
    assert cluster.nodes[3].replica.log.history.first_index > 1
    assert not any(node.replica.running_epoch.fast_path for node in cluster.nodes)
