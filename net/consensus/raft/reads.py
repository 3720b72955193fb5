"""Linearizable reads without a log entry: ReadIndex (thesis §6.4). Bounded queues at the leader and at a follower."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass

from net.consensus.effects import ReadReady
from net.consensus.outbox import Outbox
from net.consensus.raft.state import RaftState
from net.consensus.settings import ConsensusSettings
from net.messages import ReadIndex, ReadIndexReply


@dataclass(frozen=True, slots=True)
class PendingRead:
    """A read by node `requester` that waits for a quorum to acknowledge heartbeat round `round`."""

    requester: int
    request_id: int
    index: int
    round: int


class PendingReads:
    """The leader's pending reads in order of arrival. One heartbeat round confirms all reads that preceded it."""

    __slots__ = ("_limit", "_reads", "asked_round")

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._reads: deque[PendingRead] = deque()
        self.asked_round = 0
        """The latest round that was broadcast to confirm reads."""

    def __len__(self) -> int:
        return len(self._reads)

    @property
    def is_full(self) -> bool:
        return len(self._reads) >= self._limit

    @property
    def wants_round(self) -> bool:
        """Whether the oldest pending read needs a round that has not been sent yet."""
        return bool(self._reads) and self._reads[0].round > self.asked_round

    def add(self, read: PendingRead) -> None:
        self._reads.append(read)

    def take(self, confirmed_round: float) -> list[PendingRead]:
        """Remove and return the reads that are confirmed once a quorum has acknowledged `confirmed_round`."""
        taken: list[PendingRead] = []
        while self._reads and self._reads[0].round <= confirmed_round:
            taken.append(self._reads.popleft())
        return taken


class ForwardedReads:
    """The reads that a follower has forwarded to its leader, each with its deadline."""

    __slots__ = ("_deadlines", "_limit")

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._deadlines: dict[int, float] = {}

    @property
    def is_full(self) -> bool:
        return len(self._deadlines) >= self._limit

    def add(self, request_id: int, deadline: float) -> None:
        self._deadlines[request_id] = deadline

    def settle(self, request_id: int) -> bool:
        return self._deadlines.pop(request_id, None) is not None

    def next_deadline(self) -> float | None:
        # All reads have the same timeout, so the oldest is due first.
        return next(iter(self._deadlines.values()), None)

    def take_due(self, now: float) -> list[int]:
        due = [request_id for request_id, deadline in self._deadlines.items() if deadline <= now]
        for request_id in due:
            del self._deadlines[request_id]
        return due


class RaftReads:
    """The pending reads of this node. `net.consensus.raft.leader` decides when a read may be granted."""

    def __init__(self, state: RaftState, settings: ConsensusSettings, out: Outbox) -> None:
        self._state = state
        self._settings = settings
        self._out = out
        self._forwarded = ForwardedReads(settings.buffered_messages)
        self.waiting = PendingReads(settings.buffered_messages)
        """The reads that wait for a heartbeat round while this node is the leader."""

    def begin(self) -> None:
        """Reset the queue of waiting reads when this node becomes the leader."""
        self.waiting = PendingReads(self._settings.buffered_messages)

    def answer(self, read: PendingRead, granted: bool) -> None:
        """Send the result of `read` to its requester, which must retry if the read is not granted."""
        state, index = self._state, read.index if granted else 0
        if read.requester == state.node:
            self._out.add(ReadReady(read.request_id, index if granted else None))
        else:
            self._out.send(read.requester, ReadIndexReply(state.epoch.number, read.request_id, granted, index))

    def refuse_waiting(self) -> None:
        """Refuse all waiting reads after losing leadership, so that they are retried at the next leader."""
        for read in self.waiting.take(float("inf")):
            self.answer(read, granted=False)

    def forward(self, request_id: int, now: float) -> None:
        """Forward a local read to the leader; fail it at once if there is no leader or too many are pending."""
        state = self._state
        if state.leader is None or self._forwarded.is_full:
            self._out.add(ReadReady(request_id, None))
            return
        self._forwarded.add(request_id, now + self._settings.election_timeout_max_s)
        self._out.send(state.leader, ReadIndex(state.epoch.number, request_id))

    def on_reply(self, sender: int, reply: ReadIndexReply) -> None:
        if sender == self._state.leader and self._forwarded.settle(reply.request_id):
            self._out.add(ReadReady(reply.request_id, reply.index if reply.granted else None))

    def refuse_forwarded(self, due_at: float = float("inf")) -> None:
        """Fail the forwarded reads whose deadline is at or before `due_at`; by default, all of them."""
        for request_id in self._forwarded.take_due(due_at):
            self._out.add(ReadReady(request_id, None))

    def next_deadline(self) -> float | None:
        return self._forwarded.next_deadline()
