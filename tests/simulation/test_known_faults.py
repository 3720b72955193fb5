"""Schedules that broke a rule once."""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from random import Random
from typing import Any

import pytest

from net.consensus.membership import Member, Membership
from net.consensus.replica import checkpointing
from net.consensus.replica.core import Replica
from net.consensus.replica.incarnation import claim_incarnation
from net.consensus.replica.shell import ReplicaShell
from net.consensus.settings import ConsensusSettings
from net.messages import Forward, Message, Mode, RequestVote, RequestVoteReply
from net.simulation.cluster import Cluster, Faults
from net.simulation.keys import roster_of, signer
from net.storage.log import DurableLog

KEYS = roster_of(10)


def membership(before: Membership, voters: tuple[int, ...], learners: tuple[int, ...] = ()) -> Membership:
    """These vote and these learn; who was a member before keeps its row."""
    known = {member.node: member for member in before.members}
    return Membership(
        tuple(
            replace(known.get(node, Member(node, KEYS[node])), voter=node in voters)
            for node in sorted({*voters, *learners})
        )
    )


def change(cluster: Cluster, via: int, voters: tuple[int, ...], learners: tuple[int, ...] = ()) -> None:
    cluster.change_members(via, lambda before: membership(before, voters, learners))


def leader_of(cluster: Cluster) -> int:
    """Whoever leads, once somebody does."""
    assert cluster.run(cluster.now + 30, lambda: cluster.leader is not None), "nobody leads"
    return cluster.leader


def cluster_of(n: int, voters: tuple[int, ...], mode: Mode = Mode.RAFT) -> Cluster:
    cluster = Cluster(n, 1, mode, Faults(), ConsensusSettings())
    cluster.run(2)
    if len(voters) < n:
        change(cluster, 0, voters)
        cluster.run(cluster.now + 2)
    return cluster


class Session(Cluster):
    """Every node knows the members of the session's beginning, whoever votes by the time it starts."""

    def _make_node(self, node: int, drift: float) -> Any:
        self._roster = roster_of(4)
        return super()._make_node(node, drift)


@pytest.mark.slow
@pytest.mark.parametrize("leader", [0, 4])
def test_a_node_joins_whoever_leads(leader: int) -> None:
    cluster = Session(6, 3, Mode.RAFT, Faults(), ConsensusSettings())
    cluster.run(2)
    change(cluster, 0, (0, 1, 2, 3), (4,))
    cluster.run(cluster.now + 3)
    change(cluster, cluster.leader, (0, 1, 2, 3, 4))
    cluster.run(cluster.now + 3)
    if cluster.leader != leader:
        cluster.transfer(leader)
        cluster.run(cluster.now + 2)
    assert cluster.leader == leader
    change(cluster, leader, (0, 1, 2, 3, 4), (5,))
    cluster.run(cluster.now + 60)
    assert cluster.nodes[5].replica.commit_index == len(cluster.truth) > 0


@pytest.mark.slow
@pytest.mark.parametrize("interval", [0, 8])
@pytest.mark.parametrize("mode", Mode)
@pytest.mark.ci_cases("2-0", "2-8")
def test_every_machine_of_a_session_is_replaced(mode: Mode, interval: int) -> None:
    """With checkpoints a newcomer gets one that only nodes signed which it does not know, from logs cut behind it."""
    settings = ConsensusSettings(checkpoint_interval_entries=interval, retained_entries=interval or 65_536)
    cluster = Session(10, 3, mode, Faults(), settings)
    cluster.run(2)
    voters: tuple[int, ...] = (0, 1, 2, 3)
    for new in range(4, 10):
        cluster.propose(leader_of(cluster), [b"%d for %d" % (number, new) for number in range(2 * interval)])
        cluster.run(cluster.now + 1)
        for node in (*voters, *voters) if interval else ():
            # What tells newcomers who the members are must outlive a restart.
            cluster.crash(node)
            cluster.run(cluster.now + 0.1)
            cluster.boot(node)
        change(cluster, leader_of(cluster), voters, (new,))
        cluster.run(cluster.now + 30, lambda new=new: cluster.nodes[new].replica.commit_index >= len(cluster.truth) - 2)
        assert cluster.nodes[new].replica.commit_index >= len(cluster.truth) - 2, f"node {new} does not catch up"
        change(cluster, leader_of(cluster), (*voters, new))
        cluster.run(cluster.now + 3)
        out, *rest = voters
        voters = (*rest, new)
        change(cluster, leader_of(cluster), voters)
        cluster.run(cluster.now + 3)
        cluster.crash(out)


@pytest.mark.slow
@pytest.mark.parametrize("mode", Mode)
def test_a_node_that_was_removed_while_it_was_away_learns_it(mode: Mode) -> None:
    cluster = cluster_of(5, (0, 1, 2, 3, 4), mode)
    cluster.cut([4], [0, 1, 2, 3])
    change(cluster, 0, (0, 1, 2, 3))
    cluster.run(cluster.now + 3)
    cluster.rejoin()
    cluster.run(cluster.now + 60)
    assert cluster.nodes[4].replica.status().role == "removed"


def test_a_change_whose_quorums_do_not_overlap_is_refused_or_survives() -> None:
    """Two of three are replaced and switched off at once; then one of the new three fails."""
    cluster = cluster_of(5, (0, 1, 2))
    cluster.propose(0, [b"precious"])
    cluster.run(cluster.now + 1)
    epoch = cluster.nodes[0].replica.epoch
    cluster.cut([3, 4], [0, 1, 2])
    try:
        change(cluster, 0, (0, 3, 4))
    except ValueError:
        return
    cluster.run(cluster.now + 5, lambda: cluster.nodes[0].replica.epoch > epoch)
    for gone in (1, 2, 0):
        cluster.crash(gone)
    cluster.rejoin()
    cluster.run(cluster.now + 20)
    assert b"precious" in [decided.entry.payload for decided in cluster.nodes[3].decided]


def test_a_removed_node_gives_back_what_it_is_asked_to_propose() -> None:
    cluster = cluster_of(3, (0, 1, 2))
    leader = cluster.leader
    change(cluster, leader, tuple(node for node in range(3) if node != leader))
    cluster.run(cluster.now + 2)
    cluster.propose(leader, [b"late"])
    cluster.run(cluster.now + 60)
    assert cluster.nodes[leader].refused or b"late" in cluster.payloads()


class Censoring(Cluster):
    """Node 0 leads and never hears of one payload."""

    def _deliver(self, sender: int, to: int, message: Message) -> None:
        if to == 0 and isinstance(message, Forward) and any(b"censored" in payload for payload in message.payloads):
            return
        super()._deliver(sender, to, message)


@pytest.mark.slow
@pytest.mark.parametrize("others_propose", [False, True])
def test_a_byzantine_leader_cannot_censor_one_node(others_propose: bool) -> None:
    """PBFT §4.5.2: a payload that every honest node wants costs the leader its view where it is not decided in time."""
    cluster = Censoring(4, 1, Mode.BFT, byzantine=(0,))
    cluster.run(1.0)
    cluster.propose(3, [b"censored"])
    for number in range(60):
        if others_propose:
            cluster.propose(1 + number % 2, [b"other %d" % number])
        cluster.run(cluster.now + 0.5)
    assert b"censored" in cluster.payloads()


class Killed(BaseException):
    """The process ends here."""


class Platter:
    """What `os.fdatasync` has surely brought to the disk; the page cache may hold more."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.files: dict[int, bytes] = {}
        self.kills = False
        self._sync = os.fdatasync
        monkeypatch.setattr(os, "fdatasync", self._fdatasync)

    def _fdatasync(self, descriptor: int) -> None:
        if self.kills:
            self.kills = False
            raise Killed
        self._sync(descriptor)
        stat = os.fstat(descriptor)
        self.files[stat.st_ino] = os.pread(descriptor, stat.st_size, 0)

    def power_cut(self, path: Path) -> None:
        """Only what was synced is still there."""
        path.write_bytes(self.files[path.stat().st_ino])


class Wire:
    def __init__(self) -> None:
        self.sent: list[Message] = []

    def broadcast(self, peers: Any, message: Message, *, round_id: int = 0) -> None:
        self.sent.append(message)

    def flush(self) -> None:
        """Everything was taken at once."""


class Observer:
    def __getattr__(self, name: str) -> Any:
        return lambda *_, **__: None


class Voter:
    """Node 2 of three, with its real log and shell."""

    def __init__(self, folder: Path, now_s: float) -> None:
        self.log = DurableLog(folder / "log")
        claim_incarnation(self.log, folder / "marker")
        self.wire = Wire()
        replica = Replica(2, roster_of(3), signer(2), Random(1), records=self.log.read_all(), leader_hint=0)
        self.shell: Any = ReplicaShell(replica, self.log, self.wire, Observer(), lambda: now_s)
        self.shell.start()

    async def grants(self, candidate: int) -> list[bool]:
        """Its answers where this candidate asks for its vote in term 5."""
        self.wire.sent.clear()
        self.shell.deliver(candidate, RequestVote(1, 5, candidate, 0, 0, False))
        for _ in range(3):
            await asyncio.sleep(0)
        return [message.granted for message in self.wire.sent if isinstance(message, RequestVoteReply)]

    def gone(self) -> None:
        """The process is no more: its descriptor closes, and nothing is written any more."""
        self.shell.stop()
        os.close(self.log._fd)
        self.log._fd = -1


def test_a_vote_read_back_after_a_kill_is_on_disk_before_it_is_told(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario() -> None:
        platter = Platter(monkeypatch)
        node = Voter(tmp_path, 0.0)
        platter.kills = True
        node.shell._inbox.append((0, RequestVote(1, 5, 0, 0, 0, False)))
        with pytest.raises(Killed):
            node.shell._drain()
        node.gone()
        node = Voter(tmp_path, 1.0)
        assert await node.grants(0) == [True]
        node.gone()
        platter.power_cut(tmp_path / "log")
        node = Voter(tmp_path, 2.0)
        second = await node.grants(1)
        node.gone()
        assert second != [True], "two votes in one term"

    asyncio.run(scenario())


@pytest.fixture
def log(tmp_path: Path) -> Iterator[DurableLog]:
    with DurableLog(tmp_path / "log") as found:
        for number in range(10):
            found.append(b"%d" % number)
        found.sync()
        yield found


def test_the_log_goes_on_after_a_cut_that_found_no_room(log: DurableLog, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(descriptor: int, at: int, size: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(os, "posix_fallocate", full)
        with pytest.raises(OSError, match="No space"):
            log.rewrite([b"short"])
    log.append(b"more")
    log.sync()
    assert len(log.read_all()) == 11


def test_a_state_too_large_for_a_checkpoint_leaves_the_log_whole(monkeypatch: pytest.MonkeyPatch) -> None:
    """The log was cut behind one that no node takes, so nobody that lagged could ever follow."""
    monkeypatch.setattr(checkpointing, "STATE_BYTES_MAX", 10)
    settings = ConsensusSettings(checkpoint_interval_entries=4, retained_entries=4)
    cluster = Cluster(3, 1, Mode.RAFT, Faults(), settings)
    cluster.cut([2], [0, 1])
    cluster.propose(0, [b"%d" % number for number in range(40)])
    cluster.run(2)
    assert [node.replica.status().checkpoint_index for node in cluster.nodes] == [0, 0, 0]
    cluster.rejoin()
    assert cluster.run(cluster.now + 5, lambda: cluster.all_decided([b"39"]))
