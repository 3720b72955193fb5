"""Drives the running epoch's protocols: payloads go in and decided entries come out, until an entry ends the epoch."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from net.consensus.effects import Commit, Effect, EpochStarted, LeaderChanged, Refused, Send, TakeCheckpoint
from net.consensus.epoch import Epoch
from net.consensus.payload_batch import PAYLOADS_MAX, contents_of, pack
from net.consensus.replica.log import ReplicaLog
from net.consensus.settings import ConsensusSettings
from net.consensus.submissions import Content, Submissions
from net.messages import ENDS_EPOCH, Committed, ConsensusMessage, Forward

PIPELINED_BATCH_BYTES = 4_096
"""Larger payloads keep their own entries: whoever must prove one payload of an entry has to send all of them."""


class EarlyMessages:
    """What came early for the next epoch: without it, it is asked for then."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._waiting: list[tuple[int, ConsensusMessage]] = []
        self._due: list[tuple[int, ConsensusMessage]] = []

    def keep(self, sender: int, message: ConsensusMessage, nodes: int) -> None:
        """Each of the `nodes` has its share of the buffer."""
        theirs = sum(1 for peer, _ in self._waiting if peer == sender)
        if theirs < self._limit // nodes:
            self._waiting.append((sender, message))

    def epoch_begins(self) -> None:
        """What waited is due now."""
        self._due, self._waiting = self._waiting, []

    def take_due(self) -> list[tuple[int, ConsensusMessage]]:
        due, self._due = self._due, []
        return due


class EpochCores:
    """Runs the cores of a `ReplicaLog`: whatever they give out must come through here.

    `submissions` are struck off as they are decided; `early` is told when an epoch begins; `out` takes the effects.
    """

    def __init__(
        self,
        log: ReplicaLog,
        submissions: Submissions,
        early: EarlyMessages,
        settings: ConsensusSettings,
        out: list[Effect],
    ) -> None:
        self._log = log
        self._submissions = submissions
        self._early = early
        self._settings = settings
        self._out = out
        self._elections_before = 0
        self.is_pipelined = False
        """See `Replica.set_pipelined`."""
        self.rounds = 0
        """Proposal rounds that this node led to commit."""
        self.witness_at: float | None = None
        """AUTO: when witnesses that did not come are asked for again."""

    @property
    def elections(self) -> int:
        """Elections and view changes of all epochs."""
        return self._elections_before + sum(core.elections for core in self._log.cores)

    # -- contents --------------------------------------------------------------------------------------------------

    def order(self, contents: list[Content], now: float) -> None:
        """This node leads: put `contents` into the log."""
        log = self._log
        if log.raft is None:
            self.absorb_byzantine(log.byzantine.propose_contents(contents, now), now)
        elif log.auto is None:
            self.absorb(log.raft.propose_entries(self._packed(contents), now), now)
        else:
            for refused in log.auto.add(contents):
                self.give_up(refused)
            self._pump_auto(now)

    def _packed(self, contents: list[Content]) -> list[Content]:
        if self.is_pipelined:
            return pack(contents, PAYLOADS_MAX, PIPELINED_BATCH_BYTES)
        return pack(contents, self._settings.batch_payloads)

    def give_up(self, content: Content) -> None:
        """Nobody orders `content` in this epoch: where it was submitted here, it waits no longer.

        What is to end the epoch waits for as long as that runs (`_drop_settled_changes`), unless this node was removed.
        """
        if (content[0] not in ENDS_EPOCH or self._log.removed) and self._submissions.settle(content):
            self._out.append(Refused(*content))

    def forward(self, nodes: Sequence[int], contents: list[Content]) -> None:
        """To be ordered by one of `nodes`. Runs of one kind travel in one message, in order."""
        for message in _forwards(self._log.epoch, contents, self._settings.message_entries):
            self._out.extend(Send(to, message) for to in nodes)

    # -- AUTO ------------------------------------------------------------------------------------------------------

    def _pump_auto(self, now: float) -> None:
        """AUTO's leader: order what is ready; a critical entry waits for its witness and holds what follows."""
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
        """A request was lost, or the witness log's leader ignores it: everybody hears of what is waited for."""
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

    # -- what the cores give out -----------------------------------------------------------------------------------

    def absorb(self, effects: list[Effect], now: float) -> None:
        """Effects of the core that orders the log; its commits become this replica's."""
        for effect in effects:
            if isinstance(effect, Commit):
                self._on_commit(effect.entries, now)
            elif isinstance(effect, Refused):
                self.give_up((effect.kind, effect.payload))
            else:
                self._out.append(effect)

    def absorb_byzantine(self, effects: list[Effect], now: float, pump: bool = True) -> None:
        """Effects of the Byzantine core, whichever log it orders; in AUTO its commits are witnesses."""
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
                # What is refused was asked for by the leader, whose queue has judged it already, or by another node.
                self._out.append(effect)
        if pump:
            self._pump_auto(now)

    def _on_commit(self, entries: Sequence[Committed], now: float) -> None:
        """Give decided entries out, in one Commit up to each checkpoint and up to the end of the epoch."""
        log, out = self._log, self._out
        outward: list[Committed] = []
        denied: list[int] = []
        led = log.leader == log.node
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
        """The old protocol stops here; the new one starts from this state."""
        if self._log.raft is not None:
            # Followers learn the end of the epoch from the core that is dropped now.
            self._out.extend(self._log.raft.push_commit(now))
        self.leave_epoch()
        self._log.enter_epoch(epoch)
        self.begin_epoch(now)

    def leave_epoch(self) -> None:
        """The cores that run now are about to be dropped."""
        self._elections_before = self.elections
        if self._log.raft is not None:
            self._out.extend(self._log.raft.drop_reads())

    def begin_epoch(self, now: float) -> None:
        """The log entered its running epoch just now: start its cores, and take what came early for it."""
        self._drop_settled_changes()
        self._submissions.handed_to = self._submissions.hand_over_at = None
        self.witness_at = None
        self.start(now)
        self._early.epoch_begins()

    def start(self, now: float) -> None:
        """Say which epoch runs, and start its cores."""
        log, epoch = self._log, self._log.running_epoch
        self._out.append(EpochStarted(epoch.number, epoch.mode, epoch.base_index, epoch.membership))
        if log.bft is not None:
            self.absorb_byzantine(log.bft.start(now), now)
        if log.raft is not None:
            self.absorb(log.raft.start(now), now)

    def _drop_settled_changes(self) -> None:
        """What was signed for an epoch that is over ends no other one."""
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
