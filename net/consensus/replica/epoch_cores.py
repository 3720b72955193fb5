"""Drives the running epoch's protocols: payloads go in and decided entries come out, until an entry ends the epoch."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from net.consensus.effects import Commit, Effect, EpochStarted, LeaderChanged, Refused, Send, TakeCheckpoint
from net.consensus.epoch import Epoch
from net.consensus.payload_batch import PAYLOADS_MAX, PIPELINED_BATCH_BYTES, contents_of, pack
from net.consensus.replica.log import ReplicaLog
from net.consensus.settings import ConsensusSettings
from net.consensus.submissions import Content, Submissions
from net.messages import ENDS_EPOCH, AppendEntries, Committed, ConsensusMessage, Forward


class EarlyMessages:
    """A bounded buffer for messages of the next epoch, which would otherwise have to be requested again."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._waiting: list[tuple[int, ConsensusMessage]] = []
        self._due: list[tuple[int, ConsensusMessage]] = []

    def keep(self, sender: int, message: ConsensusMessage, nodes: int) -> None:
        """Buffer `message` unless `sender` has used up its share, which is 1 / `nodes` of the buffer."""
        theirs = sum(1 for peer, _ in self._waiting if peer == sender)
        if theirs < self._limit // nodes:
            self._waiting.append((sender, message))

    def epoch_begins(self) -> None:
        """Make the buffered messages available to `take_due`."""
        self._due, self._waiting = self._waiting, []

    def take_due(self) -> list[tuple[int, ConsensusMessage]]:
        due, self._due = self._due, []
        return due


@dataclass
class EpochCores:
    """Runs the current epoch's Raft and Byzantine state machines ("cores"), and processes all their effects.

    The resulting effects are appended to `out`. Committed contents are removed from `submissions`, and `early` is
    notified when an epoch begins.
    """

    _log: ReplicaLog
    _submissions: Submissions
    _early: EarlyMessages
    _settings: ConsensusSettings
    _out: list[Effect]
    _elections_before: int = field(default=0, init=False)
    _confined: set[Content] = field(default_factory=set, init=False)
    """The submissions that are refused if the epoch ends before their commit."""
    is_pipelined: bool = field(default=False, init=False)
    rounds: int = field(default=0, init=False)
    """Number of proposal rounds that were committed while this node was the leader."""
    witness_at: float | None = field(default=None, init=False)
    """AUTO mode: when to request the missing Byzantine certificates (witnesses) again."""

    @property
    def elections(self) -> int:
        """Total number of elections and view changes in all epochs."""
        return self._elections_before + sum(core.elections for core in self._log.cores)

    # -- contents --------------------------------------------------------------------------------------------------

    def order(self, contents: list[Content], now: float) -> None:
        """Propose `contents` for the log. Call this only on the leader."""
        log = self._log
        if log.raft is None:
            log.byzantine.set_pipelined(self.is_pipelined)
            self.absorb_byzantine(log.byzantine.propose_contents(contents, now), now)
        elif log.auto is None:
            self.absorb(log.raft.propose_entries(self._packed(contents), now), now)
        else:
            for refused in log.auto.add(contents):
                self.give_up(refused)
            self._pump_auto(now)

    def reserve(self, contents: list[Content], now: float) -> AppendEntries:
        assert self._log.raft is not None
        return self._log.raft.reserve(self._packed(contents), now)

    def confine(self, content: Content) -> None:
        self._confined.intersection_update(self._submissions.all())
        self._confined.add(content)

    def _packed(self, contents: list[Content]) -> list[Content]:
        if self.is_pipelined:
            return pack(contents, PAYLOADS_MAX, PIPELINED_BATCH_BYTES)
        return pack(contents, self._settings.batch_payloads)

    def give_up(self, content: Content) -> None:
        """Stop trying to commit `content`. If this node submitted it, report it as `Refused`.

        A mode switch or membership change instead stays pending until the epoch ends (`_drop_settled_changes`), unless
        this node was removed.
        """
        if (content[0] not in ENDS_EPOCH or self._log.removed) and self._submissions.settle(content):
            self._out.append(Refused(*content))

    def forward(self, nodes: Sequence[int], contents: list[Content]) -> None:
        """Forward `contents` to each of `nodes`, in order. Consecutive contents of one kind share a message."""
        for message in _forwards(self._log.epoch, contents, self._settings.message_entries):
            self._out.extend(Send(to, message) for to in nodes)

    # -- AUTO ------------------------------------------------------------------------------------------------------

    def _pump_auto(self, now: float) -> None:
        """AUTO leader only: request missing Byzantine certificates and propose the queued contents that are ready."""
        log = self._log
        raft, bft, auto = log.raft, log.bft, log.auto
        if raft is None or bft is None or auto is None or raft.role != "leader":
            return
        wanted = auto.unrequested(log.needs_witness)
        if self.witness_at is None and len(auto):
            self.witness_at = now + self._settings.progress_timeout_s
        if wanted:
            if bft.leader == log.node:
                self.absorb_byzantine(bft.propose_contents(wanted, now), now, pump=False)
            else:
                self.forward((bft.leader,), wanted)
        ready = auto.ready(log.needs_witness)
        if ready:
            self.witness_at = now + self._settings.progress_timeout_s if len(auto) else None
            self.absorb(raft.propose_entries(self._packed(ready), now), now)

    def ask_for_witnesses_again(self, now: float) -> None:
        """Request the missing Byzantine certificates from all peers, in case the Byzantine leader ignored them."""
        self.witness_at = None
        log = self._log
        raft, bft, auto = log.raft, log.bft, log.auto
        if raft is None or bft is None or auto is None or raft.role != "leader":
            return
        for refused in auto.sift():
            self.give_up(refused)
        auto.request_again()
        wanted = auto.unrequested(log.needs_witness)
        if bft.leader != log.node:
            self.forward(log.peers, wanted)
            bft.want(wanted, now)
        else:
            self.absorb_byzantine(bft.on_forward(log.node, wanted, now), now, pump=False)
        self._pump_auto(now)

    # -- effects of the cores --------------------------------------------------------------------------------------

    def absorb(self, effects: list[Effect], now: float, *, is_fetched: bool = False) -> None:
        """Process the effects of the core that orders the main log; its commits become this replica's commits.

        `is_fetched` means that the entries came from a peer's log, so this node did not lead their rounds.
        """
        for effect in effects:
            if isinstance(effect, Commit):
                self._on_commit(effect.entries, now, is_fetched)
            elif isinstance(effect, Refused):
                self.give_up((effect.kind, effect.payload))
            else:
                self._out.append(effect)

    def absorb_byzantine(self, effects: list[Effect], now: float, pump: bool = True) -> None:
        """Process the Byzantine core's effects. In AUTO mode its commits only certify payloads for the Raft log."""
        if self._log.raft is None:
            self.absorb(effects, now)
            return
        auto = self._log.auto
        for effect in effects:
            if isinstance(effect, Commit):
                if auto is not None:
                    auto.add_witnesses(effect.entries)
            elif isinstance(effect, LeaderChanged):
                if auto is not None:
                    auto.request_again()
            elif not isinstance(effect, Refused):
                # Refusals are dropped: the leader's queue has already checked its requests, and others are not ours.
                self._out.append(effect)
        if pump:
            self._pump_auto(now)

    def _on_commit(self, entries: Sequence[Committed], now: float, is_fetched: bool) -> None:
        """Record committed entries and emit Commit effects for them. A checkpoint or a new epoch ends a Commit."""
        log, out = self._log, self._out
        outward: list[Committed] = []
        denied: list[int] = []
        led = log.leader == log.node and not is_fetched
        interval = self._settings.checkpoint_interval_entries
        for committed in entries:
            index = committed.entry.index
            if index != log.commit_index + 1 or committed.epoch != log.epoch:
                continue
            seen, refused, following = log.decide(committed)
            for content in contents_of(seen.entry.kind, seen.entry.payload) if self._submissions else ():
                self._submissions.decided(content)
            outward.append(seen)
            if refused:
                denied.append(index)
            if interval and index % interval == 0:
                log.note_checkpoint(index, following or log.running_epoch)
                out.append(Commit(tuple(outward), tuple(denied)))
                out.append(TakeCheckpoint(index))
                outward, denied = [], []
            if following is not None:
                self.rounds += led
                if outward:
                    out.append(Commit(tuple(outward), tuple(denied)))
                self._switch(following, now)
                return
        if outward:
            self.rounds += led
            out.append(Commit(tuple(outward), tuple(denied)))

    # -- epochs ----------------------------------------------------------------------------------------------------

    def _switch(self, epoch: Epoch, now: float) -> None:
        if self._log.raft is not None:
            # Followers learn that the epoch has ended from this core's commit index, so send it before the core goes.
            self._out.extend(self._log.raft.push_commit(now))
        self.leave_epoch()
        self._log.enter_epoch(epoch)
        self.begin_epoch(now)

    def leave_epoch(self) -> None:
        """Prepare to drop the current cores: save their election count and fail their pending reads."""
        self._elections_before = self.elections
        if self._log.raft is not None:
            self._out.extend(self._log.raft.drop_reads())

    def begin_epoch(self, now: float) -> None:
        """Start the cores of the epoch that the log has just entered, and release the messages buffered for it."""
        self._drop_settled_changes()
        for content in sorted(self._confined):
            self.give_up(content)
        self._confined.clear()
        self._submissions.handed_to = self._submissions.hand_over_at = None
        self.witness_at = None
        self.start(now)
        self._early.epoch_begins()

    def start(self, now: float) -> None:
        log, epoch = self._log, self._log.running_epoch
        self._out.append(EpochStarted(epoch.number, epoch.mode, epoch.base_index, epoch.membership))
        if log.bft is not None:
            self.absorb_byzantine(log.bft.start(now), now)
        if log.raft is not None:
            self.absorb(log.raft.start(now), now)

    def _drop_settled_changes(self) -> None:
        """Drop pending mode switches and membership changes that were signed for an earlier epoch."""
        for kind, payload in self._submissions.all():
            if kind in ENDS_EPOCH and not self._log.judges(kind, payload):
                self._submissions.settle((kind, payload))


def _forwards(epoch: int, contents: list[Content], most: int) -> Iterator[Forward]:
    position = 0
    while position < len(contents):
        kind = contents[position][0]
        run = position
        while run < len(contents) and contents[run][0] == kind and run - position < most:
            run += 1
        yield Forward(epoch, kind, tuple(payload for _, payload in contents[position:run]))
        position = run
