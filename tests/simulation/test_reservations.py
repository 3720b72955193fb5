"""Raft stays safe, and loses no proposal, while leaders reserve entries at random among other faults."""

from __future__ import annotations

from functools import partial

import pytest

from net.consensus.effects import Send
from net.consensus.raft.election import RaftElection
from net.consensus.replica.core import Replica
from net.consensus.settings import ConsensusSettings
from net.messages import Mode
from net.simulation.cluster import Cluster, Faults
from net.simulation.invariants import InvariantBroken, SimulatedNode
from tests.support.tiers import sized

NODES = 4
TURNS = 12
TURN_S = 0.4
SURVIVOR = 0
"""The first leader. It never crashes, so all its proposals must be committed, whether it leads or forwards them."""


class Reservations:
    """In each turn, the leader reserves an entry, something else happens, and the leader appends or drops the entry."""

    def __init__(self, seed: int) -> None:
        self._cluster = Cluster(
            NODES,
            seed,
            mode=Mode.AUTO if seed % 2 else Mode.RAFT,
            faults=Faults(loss=0.03, duplicate=0.03, late=0.05, late_s=1.0),
            settings=ConsensusSettings(checkpoint_interval_entries=8),
            critical=lambda payload, applied: payload.startswith(b"critical"),
        )
        self._random = self._cluster.random
        self._proposed: list[bytes] = []
        self._reserved: list[bytes] = []
        self._unconfirmed: set[bytes] = set()

    def run(self) -> None:
        cluster = self._cluster
        for turn in range(TURNS):
            cluster.run(cluster.now + 2.0, self._can_reserve)
            if self._can_reserve():
                self._reserve(cluster.nodes[cluster.leader], b"reserved %d" % turn)
            self._proposed.append(self._random.choice([b"plain %d", b"critical %d"]) % turn)
            cluster.propose(SURVIVOR, self._proposed[-1:])
            self._disturb()
            cluster.run(cluster.now + TURN_S)
            for node in range(NODES):
                cluster.read(node)
                cluster.boot(node)
            cluster.rejoin()
        cluster.heal()
        assert cluster.run(cluster.now + 30.0, lambda: cluster.all_decided(self._proposed))
        assert max(map(cluster.payloads().count, self._reserved)) <= 1
        assert self._unconfirmed.isdisjoint(cluster.payloads())

    def _can_reserve(self) -> bool:
        leader = self._cluster.leader
        return leader is not None and self._cluster.nodes[leader].replica.can_reserve

    def _reserve(self, node: SimulatedNode, payload: bytes) -> None:
        cluster = self._cluster
        message = node.replica.reserve([payload], cluster.clock(node))
        self._reserved.append(payload)
        confirming = self._random.sample(range(NODES), self._random.randint(0, NODES))
        if not confirming:
            self._unconfirmed.add(payload)
        for peer in confirming:
            if peer != node.id:
                wait_s = self._random.choice([0.0, self._random.uniform(0, 3 * TURN_S)])
                cluster.at(cluster.now + wait_s, partial(cluster.apply, node, [Send(peer, message)]))
        end = partial(self._end, node, node.replica, appends=node.id in confirming)
        cluster.at(cluster.now + self._random.uniform(0, TURN_S), end)

    def _end(self, node: SimulatedNode, replica: Replica, *, appends: bool) -> None:
        if node.replica is replica:
            self._cluster.apply(node, replica.end_reservation(self._cluster.clock(node), appends=appends))
            self._cluster._arm(node)

    def _disturb(self) -> None:
        cluster = self._cluster
        node = self._random.randrange(NODES)
        match self._random.choice(["transfer", "switch", "members", "partition", "crash", "nothing"]):
            case "transfer":
                cluster.transfer(node)
            case "switch":
                cluster.switch(node, self._random.choice([Mode.RAFT, Mode.AUTO]))
            case "members" if node != SURVIVOR and cluster.all_know_all_disks:
                cluster.wipe(node)  # Its readmission changes the membership, and it needs a snapshot.
            case "partition":
                cluster.cut([node], range(NODES))
            case "crash" if node != SURVIVOR:
                cluster.crash(node)


def test_random_reservations_keep_every_invariant() -> None:
    for seed in range(sized(6, full=200)):
        try:
            Reservations(seed).run()
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise


def test_reusing_a_dropped_index_in_the_same_term_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(RaftElection, "stand_again", lambda election, now: None)
    with pytest.raises(InvariantBroken, match="decides another entry"):
        Reservations(0).run()
