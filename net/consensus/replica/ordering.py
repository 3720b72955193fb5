"""Forwards submitted payloads to the leader, and resends those that were not committed."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

from net.consensus.epoch import Upgrade, decode_change, readmission, sign_change
from net.consensus.payload_batch import contents_of
from net.consensus.raft.core import RaftCore
from net.consensus.replica.epoch_cores import EpochCores
from net.consensus.replica.log import ReplicaLog
from net.consensus.settings import ConsensusSettings
from net.consensus.submissions import Content, Submissions
from net.messages import ENDS_EPOCH, EntryKind, Forward
from net.storage.records import RecordError, decode_witness

_FORWARDED = (EntryKind.DATA, *ENDS_EPOCH)

NEW_DISK_AFTER_S = 10.0
"""Minimum time between two disk replacements by one voter. Each replacement starts an epoch and restarts the leader's
trading cycle, so without a limit a faulty voter could keep any cycle from finishing."""


@dataclass
class ReplicaOrdering:
    """Passes this node's submissions, and those that peers forward to it, to the leader for ordering."""

    _log: ReplicaLog
    _cores: EpochCores
    _submissions: Submissions
    _sign: Callable[[bytes], bytes]
    _settings: ConsensusSettings
    _asked_readmission_in: int | None = field(default=None, init=False)
    """The last epoch in which this node, having lost its disk, requested to vote again."""
    _noted_epoch: int = field(default=0, init=False)
    _disks: dict[int, bytes] = field(default_factory=dict, init=False)
    _disk_named_at: dict[int, float] = field(default_factory=dict, init=False)

    def submit(self, contents: list[Content], now: float) -> None:
        """Submit all of `contents`, or none of them and raise `TooManySubmissions`."""
        waiting = self._submissions
        waiting.add(contents)
        if waiting.handed_to is not None and waiting.handed_to == self._leader_key() and not waiting.is_slow:
            self._hand_over(contents, now)

    def _leader_key(self) -> tuple[int, int, int] | None:
        """Return (epoch, term, leader), or None until a leader is known and an entry of its term is committed."""
        log = self._log
        if log.raft is not None:
            # Shortcut, since this runs after every message: a term that is settled stays settled.
            state, known = log.raft.state, self._submissions.handed_to
            if known == (state.epoch.number, state.term, state.leader):
                return known
        leader = log.leader
        if leader is None or not log.settled:
            return None
        return (log.epoch, log.term, leader)

    def _hand_over(self, contents: list[Content], now: float) -> None:
        leader = self._log.leader
        if not contents or leader is None:
            return
        if leader != self._log.node:
            self._cores.forward((leader,), contents)
        elif self._log.voting:
            self._cores.order(contents, now)
        else:
            # This node leads the view but may not vote. The peers must see the pending contents to abandon the view.
            self._cores.forward(self._log.peers, contents)

    def hand_over_waiting(self, now: float) -> None:
        """Send the pending submissions to the leader if it has changed.

        During a gradual resend (`Submissions.begin_slowly`), send the next few once the previous ones are committed.
        """
        waiting, auto = self._submissions, self._log.auto
        count, key = len(waiting), self._leader_key()
        if count and waiting.handed_to != key:
            waiting.handed_to = key
            if key is not None:
                if auto is not None:
                    auto.clear()
                self._hand_over(waiting.next(), now)
        elif not count:
            if key != waiting.handed_to and auto is not None:
                auto.clear()
            waiting.handed_to = key
            waiting.hand_over_at = None
        elif waiting.owes_more and waiting.handed_to is not None:
            self._hand_over(waiting.next(), now)
        if waiting.hand_over_at is None and count and waiting.handed_to is not None and waiting:
            waiting.hand_over_at = now + self._settings.progress_timeout_s

    def hand_over_again(self, now: float) -> None:
        """Resend the submissions that were not committed in time. They may have been lost, or ignored by the leader."""
        log = self._log
        self._submissions.hand_over_at = None
        waiting = self._submissions.next()
        leads = log.leader == log.node and log.voting
        if not leads:
            # The leader does not report which contents it refused, so check them locally.
            refused = {content for content in waiting if not self._may_be_ordered(*content)}
            for content in waiting:
                if content in refused:
                    self._cores.give_up(content)
            waiting = [content for content in waiting if content not in refused]
        if not waiting:
            return
        self._submissions.hand_over_at = now + self._settings.progress_timeout_s
        leader = log.leader
        if leads:
            self._order_again(waiting, now)
        elif log.raft is None:
            # Send to all peers, so that a leader that ignores the contents loses its view.
            self._cores.forward(log.peers, waiting)
            log.byzantine.want(waiting, now)
        elif leader is not None and leader != log.node:
            self._cores.forward((leader,), waiting)

    def _may_be_ordered(self, kind: EntryKind, payload: bytes) -> bool:
        """Return whether this node expects the epoch's replicas to order `payload`. Plain Raft orders everything."""
        log = self._log
        if kind in ENDS_EPOCH:
            return True
        if log.auto is not None:
            return log.may_pass(kind, payload)
        return log.raft is not None or log.judges(kind, payload)

    def _order_again(self, contents: list[Content], now: float) -> None:
        """Leader only: propose this node's own `contents` again if they were dropped because the queue was full."""
        log = self._log
        if log.raft is None:
            self._cores.absorb_byzantine(log.byzantine.on_forward(log.node, contents, now), now)
        elif log.raft.role == "leader":
            self._cores.order(self._not_in_flight(log.raft, contents), now)

    def on_forward(self, sender: int, message: Forward, now: float) -> None:
        """Handle payloads that a peer forwarded. The leader proposes them.

        In a Byzantine epoch, any other replica expects the leader to commit them before a timeout.
        """
        if message.kind not in _FORWARDED:
            return
        log = self._log
        contents: list[Content] = [(message.kind, payload) for payload in message.payloads]
        if message.kind in ENDS_EPOCH:
            # Even a Raft leader drops invalid epoch changes, which would only be denied. Byzantine votes and the commit
            # apply the same check, which depends only on the epoch and the payload.
            contents = [each for each in contents if log.judges(*each) and not self._is_too_soon(*each, now)]
        if log.raft is not None and log.raft.role == "leader":
            self._cores.order(self._not_in_flight(log.raft, contents), now)
        elif log.raft is None:
            self._cores.absorb_byzantine(log.byzantine.on_forward(sender, contents, now), now)
        elif log.bft is not None:
            # The forward is a request for witnesses from AUTO's Raft leader.
            wanted = [content for content in contents if log.needs_witness(*content)]
            self._cores.absorb_byzantine(log.bft.on_forward(sender, wanted, now), now)

    def note_disks(self, now: float) -> None:
        """After an epoch change, record `now` for each member that registered a new disk. `_is_too_soon` uses this."""
        log = self._log
        if log.running_epoch.number == self._noted_epoch:
            return
        disks = {member.node: member.incarnation for member in log.membership.members}
        self._disk_named_at |= {node: now for node, disk in disks.items() if self._disks.get(node, disk) != disk}
        self._disks, self._noted_epoch = disks, log.epoch

    def _is_too_soon(self, kind: EntryKind, payload: bytes, now: float) -> bool:
        """Return whether the payload registers a new disk for a voter that already did so within `NEW_DISK_AFTER_S`.

        The voter resends such a request like any uncommitted submission. This check only filters forwarded requests; no
        vote depends on it, because clocks differ.
        """
        if kind is not EntryKind.MEMBERSHIP:
            return False
        change = decode_change(payload)
        if isinstance(change, Upgrade):
            return False
        author = change.author
        named_at = self._disk_named_at.get(author, float("-inf"))
        return author not in self._log.authorities and now < named_at + NEW_DISK_AFTER_S

    def _not_in_flight(self, raft: RaftCore, contents: list[Content]) -> list[Content]:
        """Return the `contents` that are not already queued or in an uncommitted entry."""
        flying = self.in_flight(raft)
        return [each for each in contents if each not in flying]

    def in_flight(self, raft: RaftCore) -> set[Content]:
        """Return the contents that this Raft leader has queued, or holds in an uncommitted entry."""
        flying = set() if self._log.auto is None else self._log.auto.contents()
        for kind, payload in raft.undecided:
            if kind is EntryKind.WITNESSED:
                with suppress(RecordError):
                    _, kind, payload = decode_witness(payload)
            flying.update(contents_of(kind, payload))
        return flying

    def give_back(self) -> None:
        """Refuse all pending submissions, because this node has been removed and no peer accepts them."""
        for content in self._submissions.all():
            self._cores.give_up(content)

    def ask_for_readmission(self, now: float) -> None:
        """If this node is a voter that lost its disk, submit a membership change that registers its new disk."""
        log = self._log
        if log.voting:
            return
        member = log.membership.member(log.node)
        exiled = member is not None and member.voter
        if not exiled or not log.incarnation or self._asked_readmission_in == log.epoch or self._leader_key() is None:
            return
        self._asked_readmission_in = log.epoch
        after = readmission(log.membership, log.node, log.incarnation)
        payload = sign_change(log.running_epoch, after, log.leader, log.node, self._sign)
        self.submit([(EntryKind.MEMBERSHIP, payload)], now)
