"""Forwards submitted payloads to the leader, and resends those that were not committed."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from net.consensus.epoch import decode_change, readmission, sign_change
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
"""A voter may name another disk so long after its last one. Each begins an epoch, and the leader's cycle anew: a faulty
voter that named one in every epoch would let no cycle end."""


class ReplicaOrdering:
    """This node's submissions, and those that others forward to it, on their way into the log."""

    def __init__(
        self,
        log: ReplicaLog,
        cores: EpochCores,
        submissions: Submissions,
        sign: Callable[[bytes], bytes],
        settings: ConsensusSettings,
    ) -> None:
        self._log = log
        self._cores = cores
        self._submissions = submissions
        self._sign = sign
        self._settings = settings
        self._asked_readmission_in: int | None = None
        """The epoch in which this node asked last."""
        self._noted_epoch = 0
        self._disks: dict[int, bytes] = {}
        self._disk_named_at: dict[int, float] = {}

    def submit(self, contents: list[Content], now: float) -> None:
        """Take `contents`, all or none; raises `TooManySubmissions`."""
        waiting = self._submissions
        waiting.add(contents)
        if waiting.handed_to is not None and waiting.handed_to == self._leader_key() and not waiting.is_slow:
            self._hand_over(contents, now)

    def _leader_key(self) -> tuple[int, int, int] | None:
        """Epoch, term and leader, once an entry of that term is decided: then the fate of all before it is known."""
        log = self._log
        if log.raft is not None:
            # Asked after every message. A term that has been settled stays so.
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
            # The view is its to lead, and it may not: the others must hear what waits, to leave that view.
            self._cores.forward(self._log.peers, contents)

    def hand_over_waiting(self, now: float) -> None:
        """Hand waiting submissions to a leader that has become known."""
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
        """Handed over long ago and still not decided: a forward was lost, or the leader ignores us."""
        log = self._log
        self._submissions.hand_over_at = None
        waiting = self._submissions.next()
        leads = log.leader == log.node and log.voting
        if not leads:
            # A leader judges what it is to order, and tells nobody else what it refused.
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
            # Everybody hears of it, so that a leader that ignores it loses its view.
            self._cores.forward(log.peers, waiting)
            log.byzantine.want(waiting, now)
        elif leader is not None and leader != log.node:
            self._cores.forward((leader,), waiting)

    def _may_be_ordered(self, kind: EntryKind, payload: bytes) -> bool:
        """Whether the replicas of this epoch order `payload`, as this node judges it; by Raft they order everything."""
        log = self._log
        if kind in ENDS_EPOCH:
            return True
        if log.auto is not None:
            return log.may_pass(kind, payload)
        return log.raft is not None or log.judges(kind, payload)

    def _order_again(self, contents: list[Content], now: float) -> None:
        """This node leads: what it submitted itself and its full queue dropped is not on its way."""
        log = self._log
        if log.raft is None:
            self._cores.absorb_byzantine(log.byzantine.on_forward(log.node, contents, now), now)
        elif log.raft.role == "leader":
            self._cores.order(self._not_in_flight(log.raft, contents), now)

    def on_forward(self, sender: int, message: Forward, now: float) -> None:
        """Order what `sender` submitted where this node leads, or see to it that the leader does."""
        if message.kind not in _FORWARDED:
            return
        log = self._log
        contents: list[Content] = [(message.kind, payload) for payload in message.payloads]
        if message.kind in ENDS_EPOCH:
            # What begins no epoch, though it should, a Raft leader, too, would order for nothing. This is the judgement
            # of a Byzantine vote and of the commit: it depends on the epoch and the payload alone.
            contents = [each for each in contents if log.judges(*each) and not self._is_too_soon(*each, now)]
        if log.raft is not None and log.raft.role == "leader":
            self._cores.order(self._not_in_flight(log.raft, contents), now)
        elif log.raft is None:
            self._cores.absorb_byzantine(log.byzantine.on_forward(sender, contents, now), now)
        elif log.bft is not None:
            # AUTO's Raft leader asks for witnesses.
            wanted = [content for content in contents if log.needs_witness(*content)]
            self._cores.absorb_byzantine(log.bft.on_forward(sender, wanted, now), now)

    def note_disks(self, now: float) -> None:
        """Where another epoch runs than at the last call: remember who votes from another disk since now."""
        log = self._log
        if log.running_epoch.number == self._noted_epoch:
            return
        disks = {member.node: member.incarnation for member in log.membership.members}
        self._disk_named_at |= {node: now for node, disk in disks.items() if self._disks.get(node, disk) != disk}
        self._disks, self._noted_epoch = disks, log.epoch

    def _is_too_soon(self, kind: EntryKind, payload: bytes, now: float) -> bool:
        """Whether a voter names another disk shortly after its last one. It asks again, as for all that is not decided.

        Whoever leads judges so, and whoever sees to it that the leader orders what it is asked to. No vote depends on
        it: clocks differ.
        """
        if kind is not EntryKind.MEMBERSHIP:
            return False
        author = decode_change(payload).author
        named_at = self._disk_named_at.get(author, float("-inf"))
        return author not in self._log.authorities and now < named_at + NEW_DISK_AFTER_S

    def _not_in_flight(self, raft: RaftCore, contents: list[Content]) -> list[Content]:
        """Drop what was handed over before and waits here already."""
        flying = set() if self._log.auto is None else self._log.auto.contents()
        for kind, payload in raft.undecided:
            if kind is EntryKind.WITNESSED:
                with suppress(RecordError):
                    _, kind, payload = decode_witness(payload)
            flying.update(contents_of(kind, payload))
        return [each for each in contents if each not in flying]

    def give_back(self) -> None:
        """This node is no member any more: nobody takes from it what it submitted."""
        for content in self._submissions.all():
            self._cores.give_up(content)

    def ask_for_readmission(self, now: float) -> None:
        """A voter whose disk was lost votes again once an epoch names the disk that it has now."""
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
