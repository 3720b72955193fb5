"""A cluster of replicas in virtual time: one seed decides every delay, loss, crash and partition.

A node's disk is a list of records. A kill preserves at least the written records, a power cut at least the synced ones.
Effects are applied as in `net.consensus.replica.shell`, and a process may be killed between any two of them. After
every event, the invariants of `net.consensus.replica.core` are checked against all entries that any node has committed.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from random import Random

from net.consensus.certificate import Verifier
from net.consensus.effects import (
    Commit,
    Effect,
    EpochStarted,
    Evidence,
    Persist,
    ReadReady,
    Refused,
    RestoreState,
    RewriteLog,
    Send,
    Sync,
    TakeCheckpoint,
)
from net.consensus.epoch import SwitchError, sign_change, sign_switch
from net.consensus.membership import Membership, MembershipError
from net.consensus.replica.core import Replica, accept_everything
from net.consensus.replica.log import Validate
from net.consensus.settings import ConsensusSettings
from net.consensus.simplex.route import SAMPLES_KEPT
from net.messages import ConsensusMessage, Mode, Phase, Vote
from net.simulation.byzantine import Adversary
from net.simulation.invariants import Critical, Disk, InvariantBroken, SimulatedNode, Truth
from net.simulation.keys import AUTHORITIES, OPERATOR, OPERATOR_KEY, roster_of, signer
from net.storage.records import IncarnationRecord, encode_record

MAX_EVENTS = 300_000


@dataclass(slots=True)
class Faults:
    """Network and disk faults: probabilities per message, and delays in seconds."""

    sync_max_s: float = 0.0
    """Longest duration of a sync, which delays the messages sent after it."""

    loss: float = 0.0
    duplicate: float = 0.0
    delay_min_s: float = 0.0005
    delay_max_s: float = 0.003
    late: float = 0.0
    """Probability that a message is delayed by up to `late_s` more, which reorders messages."""
    late_s: float = 0.3
    no_room: float = 0.0
    """Probability that a log compaction fails because the disk is full."""


class Cluster(Truth):
    """A simulated cluster of `n` replicas, with a faulty network and a virtual clock."""

    def __init__(
        self,
        n: int,
        seed: int,
        mode: Mode = Mode.RAFT,
        faults: Faults | None = None,
        settings: ConsensusSettings | None = None,
        validate: Validate = accept_everything,
        critical: Critical = lambda payload, applied: False,
        byzantine: Iterable[int] = (),
        adversary: Adversary | None = None,
        keep_unsynced: bool = False,
        clocks_drift: bool = False,
        twins: Iterable[int] = (),
        first: int | None = None,
    ) -> None:
        """Create and start the nodes.

        The `adversary` rewrites the messages of the `byzantine` nodes. Each node in `twins` runs as two honest replicas
        with one identity, each connected to part of the cluster, which makes that identity Byzantine too (Bano et al.
        2022). Only the first `first` nodes (by default all) are initial members; the others wait to be admitted.
        """
        super().__init__((*byzantine, *twins), critical)
        self.n = n
        self.seed = seed
        self.mode = mode
        self.random = Random(seed)
        self.faults = faults or Faults()
        self.settings = settings or ConsensusSettings()
        self.events = 0
        self.messages = 0
        self.message_counts: dict[str, int] = {}
        self._validate = validate
        self._adversary = adversary
        self._keep_unsynced = keep_unsynced
        self._roster = roster_of(n if first is None else first)
        self._queue: list[tuple[float, int, Callable[[], None]]] = []
        self._sequence = 0
        self._cut: set[tuple[int, int]] = set()
        self._twin_phase = 0
        drift = self.settings.lease_clock_drift / 2 if clocks_drift else 0.0
        self.nodes = [self._make_node(node, drift) for node in range(n)]
        self._twins = {node: self._make_node(node, drift) for node in twins}
        for node, twin in self._twins.items():
            self.nodes[node].side, twin.side = 0, 1
        for simulated in self._everybody():
            self._boot(simulated)

    def _make_node(self, node: int, drift: float) -> SimulatedNode:
        skew_s = self.random.uniform(0, 1000) if drift else 0.0
        return SimulatedNode(node, Disk(), skew_s, 1.0 + self.random.uniform(-drift, drift))

    def _everybody(self) -> list[SimulatedNode]:
        return [*self.nodes, *self._twins.values()]

    # -- time ------------------------------------------------------------------------------------------------------

    def at(self, time: float, action: Callable[[], None]) -> None:
        self._sequence += 1
        heapq.heappush(self._queue, (time, self._sequence, action))

    def run(self, until: float, stop: Callable[[], bool] | None = None) -> bool:
        """Run events up to virtual time `until`. Return True as soon as `stop()` holds, otherwise False."""
        while self._queue and self._queue[0][0] <= until:
            if stop is not None and stop():
                return True
            self.now, _, action = heapq.heappop(self._queue)
            self.events += 1
            if self.events > MAX_EVENTS:
                raise InvariantBroken(
                    f"seed {self.seed}: {MAX_EVENTS} events without finishing: probably a message loop"
                )
            action()
        self.now = max(self.now, until)
        return stop is not None and stop()

    # -- nodes -----------------------------------------------------------------------------------------------------

    def boot(self, node_id: int) -> None:
        for node in self._everybody():
            if node.id == node_id:
                self._boot(node)

    def _boot(self, node: SimulatedNode) -> None:
        node_id = node.id
        if node.replica is not None:
            return
        node.incarnation += 1
        node.dies_at = None
        if not node.disk.records:
            # As in `net.consensus.replica.incarnation`: an empty disk on a node that ran before is a new disk.
            incarnation = self.random.randbytes(16) if node.disk.used else b""
            node.disk.records.append(encode_record(IncarnationRecord(incarnation)))
        node.disk.used = True
        node.replica = Replica(
            node_id,
            self._roster,
            signer(node_id),
            Random(self.random.getrandbits(64)),
            records=node.disk.read_back(),
            mode=self.mode,
            leader_hint=0,
            settings=self.settings,
            validate=self._validate,
            critical=lambda payload: self._critical(payload, len(node.decided)),
            authorities=AUTHORITIES,
        )
        node.decided = []
        node.denied = set()
        node.armed_at = None
        self.apply(node, node.replica.start(self.clock(node)))
        self._arm(node)

    def clock(self, node: SimulatedNode) -> float:
        """Return the current time on `node`'s own clock, which may be skewed and drift."""
        return node.skew_s + node.rate * self.now

    def crash(self, node_id: int) -> None:
        """Cut a node's power: its unsynced records are lost, from a random one on."""
        for node in self._everybody():
            if node.id == node_id:
                self._crash(node)

    def kill(self, node_id: int, share: float) -> None:
        """Arrange for a node's process to die partway through its next batch of effects, after the fraction `share` of
        them. Unlike with `crash`, records that were written but not synced survive."""
        for node in self._everybody():
            if node.id == node_id and node.replica is not None:
                node.dies_at = share

    def _crash(self, node: SimulatedNode) -> None:
        disk = node.disk
        # This also applies to a node that was already killed: it now loses its page cache.
        kept = self.random.randint(disk.synced, len(disk.records))
        if self._keep_unsynced:
            kept = len(disk.records)
        if node.replica is not None:
            self.counts["crash"] += 1
            self.counts["crash that lost unsynced records"] += disk.synced < len(disk.records)
            self.note(f"node {node.id} crashes")
        node.replica = None
        disk.keep(kept)
        disk.synced = len(disk.records)

    def _end_in_a_turn(self, node: SimulatedNode, next_effect: Effect) -> None:
        if isinstance(next_effect, Sync):
            node.disk.write()
        self.counts["kill in the middle of a turn"] += 1
        self.note(f"node {node.id} is killed before a {type(next_effect).__name__}")
        node.replica = None
        node.disk.keep(self.random.randint(node.disk.written, len(node.disk.records)))

    def wipe(self, node_id: int) -> None:
        self.crash(node_id)
        self.nodes[node_id].disk = Disk(used=True)
        self.counts["lost disk"] += 1
        self.note(f"node {node_id} loses its disk")

    def pause(self, node_id: int, seconds: float) -> None:
        """Freeze a node's process for `seconds`; incoming messages are delayed until it resumes."""
        self.counts["pause"] += 1
        self.nodes[node_id].paused_until = self.now + seconds
        self.note(f"node {node_id} stands still for {seconds:.2f} s")

    def measure_links(self, slow: Iterable[int]) -> None:
        """Report slow links to the replicas in `slow`, which then broadcast their votes, and fast links to the others.

        The second replicas of twins are numbered from `n` on, so that the two can choose differently.
        """
        slow = tuple(slow)
        for number, node in enumerate(self._everybody()):
            if node.replica is None:
                continue
            unit_s = 1.0 if number in slow else 1e-6
            for sample in range(1, SAMPLES_KEPT + 1):
                node.replica.observe_round_trips(dict.fromkeys(node.replica.log.peers, sample * unit_s), limits_s={})

    def transfer(self, to: int) -> None:
        """Make the Raft leader, if there is one, transfer leadership to `to`. A refusal is ignored."""
        leader = self.leader
        replica = self.nodes[leader].replica if leader is not None else None
        if leader is None or replica is None:
            return
        try:
            effects = replica.transfer_leadership(to, self.clock(self.nodes[leader]))
        except (RuntimeError, ValueError) as error:
            if type(error) not in (RuntimeError, ValueError):  # a subclass, such as SafetyViolation, is no refusal
                raise
            return
        self.apply(self.nodes[leader], effects)
        self.counts["leadership transfer"] += 1
        self._arm(self.nodes[leader])

    def read(self, node_id: int) -> None:
        """Request a linearizable read from `node_id`; the result must cover every entry committed so far."""
        node = self.nodes[node_id]
        if node.replica is None or node.id in self.byzantine:
            return
        self._sequence += 1
        self._reads[self._sequence] = len(self._truth)
        self.apply(node, node.replica.read_index(self._sequence, self.clock(node)))
        self._arm(node)

    @property
    def exiled(self) -> list[int]:
        """The ids of the nodes that cannot vote: those that are down, and those that the newest membership does not
        entitle to vote, for example because they lost their disk."""
        newest = max(
            (node.replica for node in self.nodes if node.replica is not None), key=lambda replica: replica.epoch
        )
        return [
            node.id
            for node in self.nodes
            if node.replica is None or not newest.membership.entitles(node.id, node.replica.log.incarnation)
        ]

    @property
    def all_know_all_disks(self) -> bool:
        """Whether all nodes are up and know each other's current disks, so that another disk may be wiped safely.

        If only one node knew of a replaced disk, wiping that node's disk would lose the membership change.
        """
        replicas = [node.replica for node in self.nodes if node.replica is not None]
        return len(replicas) == self.n and all(
            each.membership.entitles(other.node, other.log.incarnation) for each in replicas for other in replicas
        )

    def change_members(self, node_id: int, change: Callable[[Membership], Membership]) -> None:
        """Make the operator ask `node_id` to change the membership; the node may refuse.

        Raises `MembershipError` if `sign_change` refuses to sign the change.
        """
        node = self.nodes[node_id]
        if node.replica is None:
            return
        replica = node.replica
        after = change(replica.membership)
        payload = sign_change(replica.running_epoch, after, None, OPERATOR, signer(OPERATOR_KEY))
        try:
            self.apply(node, replica.change_membership(payload, self.clock(node)))
        except MembershipError as error:
            self.note(f"refused: {error}")
            return
        self.note(f"node {node_id} is asked for voters {after.voters}, learners {after.learners}")
        self._arm(node)

    def cut(self, one: Iterable[int], other: Iterable[int], one_way: bool = False) -> None:
        """Block all messages between the nodes in `one` and `other`; with `one_way`, only those from `one`."""
        other = list(other)
        self.counts["one-way partition" if one_way else "partition"] += 1
        for left in one:
            for right in other:
                self._cut.add((left, right))
                if not one_way:
                    self._cut.add((right, left))

    def rejoin(self) -> None:
        self._cut.clear()

    def heal(self) -> None:
        """End every fault, and start every node that is down."""
        self.rejoin()
        self.faults = Faults()
        for node in self.nodes:
            node.paused_until = 0.0
        for node in self._everybody():
            node.dies_at = None
            self._boot(node)

    def propose(self, node_id: int, payloads: list[bytes]) -> None:
        node = self.nodes[node_id]
        if node.replica is not None:
            self.apply(node, node.replica.propose(payloads, self.clock(node)))
            self._arm(node)

    def switch(self, node_id: int, mode: Mode) -> None:
        """Make the operator ask `node_id` to switch to `mode`. An invalid switch is only noted in the trace."""
        node = self.nodes[node_id]
        if node.replica is None or mode is node.replica.mode:
            return
        epoch = node.replica.running_epoch
        try:
            order = sign_switch(epoch, mode, OPERATOR, signer(OPERATOR_KEY))
        except SwitchError as error:
            self.note(f"refused: {error}")
            return
        self.switch_signed(epoch.number, mode)
        self.note(f"node {node_id} is asked for {mode.name}")
        self.apply(node, node.replica.switch_mode(order, self.clock(node)))
        self._arm(node)

    @property
    def leader(self) -> int | None:
        """The live node that considers itself the leader in the newest epoch and term, or None."""
        leaders = [
            (node.replica.epoch, node.replica.term, node.id)
            for node in self.nodes
            if node.replica is not None and node.replica.leader == node.id
        ]
        return max(leaders)[2] if leaders else None

    @property
    def honest(self) -> list[SimulatedNode]:
        return [node for node in self.nodes if node.id not in self.byzantine]

    # -- effects ---------------------------------------------------------------------------------------------------

    def _written(self, node: SimulatedNode, effects: list[Effect]) -> list[Effect]:
        """Apply the `Persist` and `RewriteLog` effects to the node's disk, and return `effects` unchanged."""
        for effect in effects:
            if isinstance(effect, Persist):
                node.disk.records.append(effect.record)
                self.check_record(node, effect.record)
            elif isinstance(effect, RewriteLog):
                if effect.may_wait and self.random.random() < self.faults.no_room:
                    self.counts["log not cut for want of room"] += 1
                else:
                    node.disk.rewrite(effect.records)
        return effects

    def apply(self, node: SimulatedNode, effects: list[Effect]) -> None:
        waits_s = 0.0
        dies_before = None
        if node.dies_at is not None and effects:
            dies_before, node.dies_at = int(node.dies_at * len(effects)), None
        for position, effect in enumerate(self._written(node, effects)):
            if position == dies_before:
                self._end_in_a_turn(node, effect)
                return
            if isinstance(effect, Sync):
                node.disk.sync()
                if self.faults.sync_max_s:
                    waits_s += self.random.uniform(0, self.faults.sync_max_s)
                    self.counts["slow sync"] += 1
            elif isinstance(effect, Send):
                self._send(node, effect.to, effect.message, waits_s)
            elif isinstance(effect, ReadReady):
                self._check_read(node, effect)
            elif isinstance(effect, Commit):
                self._decide(node, effect)
            elif isinstance(effect, TakeCheckpoint):
                assert node.replica is not None
                # The checkpoint's effects are applied after all other effects of this turn.
                state = self._state_of(node, effect.index)
                effects += self._written(node, node.replica.checkpoint_taken(effect.index, state, self.clock(node)))
            elif isinstance(effect, RestoreState):
                self._restore(node, effect)
            elif isinstance(effect, EpochStarted):
                node.epochs.append((effect.epoch, effect.mode, effect.base_index))
                self.check_epoch(node, effect)
                self._verifiers.setdefault(effect.epoch, Verifier(effect.membership.voter_keys))
                self.note(f"node {node.id} epoch {effect.epoch} {effect.mode.name} from {effect.base_index}")
            elif isinstance(effect, Evidence):
                self.check_evidence(node, effect)
            elif isinstance(effect, Refused):
                node.refused.append(effect.payload)
        self._check_leader(node)

    def _side(self, node_id: int) -> int:
        """Return which twin (0 or 1) node `node_id` is connected to. Twins are two replicas with the same identity."""
        return (node_id + self._twin_phase) % 2

    def shuffle_twins(self) -> None:
        """Swap the twins (two replicas with the same identity): each node is reconnected to the opposite twin."""
        self._twin_phase += 1

    def _send(self, node: SimulatedNode, to: int, message: ConsensusMessage, waits_s: float) -> None:
        sender = node.id
        if node.side is not None and self._side(to) != node.side:
            return
        if isinstance(message, Vote) and message.phase is Phase.NULLIFY and message.voter == sender:
            self._given_up.add((sender, message.epoch, message.view))
        messages = [message]
        if self._adversary is not None:
            self._adversary.overhear(message)
            if sender in self.byzantine:
                messages = self._adversary.rewrite(sender, to, message, self.random)
        for each in messages:
            self.messages += 1
            name = type(each).__name__
            self.message_counts[name] = self.message_counts.get(name, 0) + 1
            copies = 2 if self.random.random() < self.faults.duplicate else 1
            self.counts["doubled message"] += copies - 1
            for _ in range(copies):
                if self.random.random() < self.faults.loss:
                    self.counts["lost message"] += 1
                    continue
                delay = waits_s + self.random.uniform(self.faults.delay_min_s, self.faults.delay_max_s)
                if self.random.random() < self.faults.late:
                    self.counts["late message"] += 1
                    delay += self.random.uniform(0, self.faults.late_s)
                self.at(self.now + delay, partial(self._deliver, sender, to, each))

    def _deliver(self, sender: int, to: int, message: ConsensusMessage) -> None:
        node = self.nodes[to]
        if to in self._twins and self._side(sender):
            node = self._twins[to]
        if node.replica is None or (sender, to) in self._cut:
            return
        if to in self.byzantine and self._adversary is not None and not self._adversary.hears(message):
            return
        if node.paused_until > self.now:
            self.at(node.paused_until, partial(self._deliver, sender, to, message))
            return
        self.apply(node, node.replica.step(sender, message, self.clock(node)))
        self._arm(node)

    def _arm(self, node: SimulatedNode) -> None:
        replica = node.replica
        if replica is None:
            return
        deadline = replica.next_deadline()
        if deadline is None:
            return
        incarnation = node.incarnation
        due = max((deadline - node.skew_s) / node.rate, self.now, node.paused_until)
        if node.armed_at is not None and self.now <= node.armed_at <= due:
            return
        node.armed_at = due
        self.at(due, lambda: self._tick(node, incarnation, due))

    def _tick(self, node: SimulatedNode, incarnation: int, due: float) -> None:
        if node.replica is None or node.incarnation != incarnation:
            return
        # Ignore a tick that an earlier deadline has superseded. If it armed the timer again, each such change would
        # start another endless chain of ticks.
        if node.armed_at != due:
            return
        node.armed_at = None
        deadline = node.replica.next_deadline()
        # Converting between node time and cluster time may miss the deadline by a rounding error.
        if deadline is not None and deadline <= self.clock(node) + 1e-9 and node.paused_until <= self.now:
            self.apply(node, node.replica.tick(max(deadline, self.clock(node))))
        self._arm(node)

    # -- queries for tests -----------------------------------------------------------------------------------------

    def all_decided(self, payloads: Iterable[bytes]) -> bool:
        """Return whether every honest node is up and has committed the whole log, including all of `payloads`."""
        wanted = set(payloads)
        if any(node.replica is None or len(node.decided) != len(self._truth) for node in self.honest):
            return False
        return wanted <= set(self.payloads())
