"""Catch-up: a lagging node fetches committed entries along their hash chain, or a certified checkpoint."""

from __future__ import annotations

from typing import Final

from net.consensus.certificate import CertificateError, entry_digest, verify_certificate
from net.consensus.effects import Effect, Evidence, RestoreState, RewriteLog, Send, Stranded
from net.consensus.epoch import Epoch
from net.consensus.replica.checkpoint import CheckpointError, UnknownSigners, check_certificate
from net.consensus.replica.checkpointing import Checkpointing
from net.consensus.replica.epoch_cores import EpochCores
from net.consensus.replica.history import FETCH_BYTES, Fetches, is_full
from net.consensus.replica.log import ReplicaLog
from net.consensus.replica.snapshot_transfer import CertifiedCheckpoint, Laggards, SnapshotReceiver
from net.consensus.replica.warrant import Warrants, as_entry, is_warrant
from net.consensus.settings import ConsensusSettings
from net.consensus.submissions import Submissions
from net.messages import (
    Committed,
    CommittedEntries,
    ConsensusMessage,
    FetchEntries,
    FetchSnapshot,
    Mode,
    SnapshotChunk,
)
from net.storage.records import WarrantRecord

EARLY_BEAT_FRACTION: Final = 0.7
"""After this fraction of its interval, a heartbeat leaves with the next entries, and so needs no packets of its own."""


class ReplicaCatchUp:
    """Implements both sides of catch-up: fetching what this node lacks, and serving peers that lag."""

    def __init__(
        self,
        log: ReplicaLog,
        cores: EpochCores,
        submissions: Submissions,
        checkpointing: Checkpointing,
        laggards: Laggards,
        settings: ConsensusSettings,
        out: list[Effect],
    ) -> None:
        self._log = log
        self._cores = cores
        self._submissions = submissions
        self._checkpointing = checkpointing
        self._laggards = laggards
        self._settings = settings
        self._out = out
        self._fetches = Fetches(settings.resend_interval_s)
        self._heartbeat_at = self._sought_at = float("-inf")
        self._answered_at: dict[int, float] = {}
        self._receiver = SnapshotReceiver(
            2 * settings.resend_interval_s, settings.progress_timeout_max_s, settings.snapshot_chunk_bytes
        )
        self._warrants = Warrants(log.vouchers, fast_path=settings.began_with_fast_path)
        self._stranded: dict[int, int] = {}
        """By peer, this node's commit index when it last reported `Stranded`. Prevents repeating the report."""

    # -- announcing the commit index -------------------------------------------------------------------------------

    def start(self, now: float) -> None:
        """Start the timers; the first heartbeat is due one interval after `now`."""
        self._heartbeat_at = self._sought_at = now

    def next_deadline(self) -> float | None:
        """Return the time at which `beat` or `seek_leader` must be called next."""
        beat_at = self._beat_at
        seek_at = self._seek_at
        if seek_at is None or beat_at is None:
            return beat_at if seek_at is None else seek_at
        return min(beat_at, seek_at)

    @property
    def _beat_at(self) -> float | None:
        log = self._log
        if log.bft is None:
            return None
        if log.raft is not None and log.bft.leader != log.node:
            # This node sends no heartbeats, but its Byzantine core relies on an occasional tick.
            return self._heartbeat_at + self._settings.election_timeout_min_s
        return self._heartbeat_at + self._settings.heartbeat_interval_s

    @property
    def _seek_at(self) -> float | None:
        log = self._log
        if log.voting or log.raft is None or log.leader is not None or log.node not in log.nodes:
            return None
        return self._sought_at + self._settings.election_timeout_max_s

    def seek_leader(self, now: float) -> None:
        """If this is a non-voting Raft member without a leader, ask the peers in turn for missing entries.

        The leader may have joined in an epoch that this node does not know, and then has no connection to this node. A
        voter would learn of that epoch by requesting votes, but a non-voter would never be contacted.
        """
        if (seek_at := self._seek_at) is not None and now >= seek_at:
            self._sought_at = now
            for peer in self._log.peers:
                self.fetch(peer, now)

    def beat(self, now: float) -> None:
        """Broadcast the commit index as a Byzantine heartbeat if one is due. Non-leaders do so less often."""
        self._beat_after(self._settings.heartbeat_interval_s, now)

    def beat_with_entries(self, now: float) -> None:
        """In auto mode, send a heartbeat that is nearly due. Call this just before the leader proposes entries."""
        log = self._log
        if log.raft is not None and log.bft is not None and log.bft.leader == log.node:
            self._beat_after(EARLY_BEAT_FRACTION * self._settings.heartbeat_interval_s, now)

    def _beat_after(self, interval_s: float, now: float) -> None:
        log = self._log
        if log.bft is None or now < self._heartbeat_at + interval_s:
            return
        self._heartbeat_at = now
        if log.bft.leader == log.node or (log.raft is None and log.bft.take_rare_beat()):
            beat = CommittedEntries(log.epoch, log.commit_index, ())
            self._out.extend(Send(peer, beat) for peer in log.peers)

    def answer_laggard(self, peer: int, now: float) -> None:
        """Send the commit index to a peer that is in an older epoch, so that it fetches what it lacks."""
        if now >= self._answered_at.get(peer, float("-inf")) + self._settings.resend_interval_s / 4:
            self._answered_at[peer] = now
            self._out.append(Send(peer, CommittedEntries(self._log.epoch, self._log.commit_index, ())))

    def on_stranger(self, sender: int, message: ConsensusMessage, now: float) -> None:
        """Handle a message from a non-member, which either was removed or joined in a later epoch.

        One of the two nodes has missed a membership change. Entries from `sender` are accepted only if it has presented
        a member list, signed by an operator, that includes it.
        """
        log = self._log
        if isinstance(message, CommittedEntries):
            self._warrants.take(sender, message.entries, log.epoch)
            if self._warrants.vouch_for(sender, log.epoch):
                self.on_committed_entries(sender, message, now)
                return
        if message.epoch > log.epoch:
            self.fetch(sender, now)
        elif message.epoch < log.epoch:
            self.answer_laggard(sender, now)

    # -- committed entries -----------------------------------------------------------------------------------------

    def fetch(self, peer: int, now: float) -> None:
        """Record that `peer` seems to have more of the log, and request the missing entries if a request is due.

        The peers that are ahead take turns, so the request may go to another peer.
        """
        turn = self._fetches.says_it_is_ahead(peer, self._log.peers, now)
        if turn is not None:
            self._ask_for_entries(turn)

    def _ask_for_entries(self, peer: int) -> None:
        first = self._log.commit_index + 1
        self._out.append(Send(peer, FetchEntries(self._log.epoch, first, self._settings.message_entries)))

    def on_fetch(self, sender: int, message: FetchEntries, now: float) -> None:
        """Send `sender` the entries that it requests, or a checkpoint if they have been compacted away."""
        log = self._log
        if message.epoch < log.epoch:
            self._show(sender, log.warrant)
        if message.first_index < log.history.first_index:
            self._offer_snapshot(sender, now)
            return
        self._laggards.heard_from(sender, now)
        limit = min(message.limit, self._settings.message_entries)
        entries = log.history.slice(message.first_index, limit, FETCH_BYTES)
        if entries:
            self._out.append(Send(sender, CommittedEntries(log.epoch, log.commit_index, entries)))

    def on_committed_entries(self, sender: int, message: CommittedEntries, now: float) -> None:
        """Handle a peer's commit index and any entries that come with it; fetch more if this node still lags."""
        log = self._log
        if message.epoch == log.epoch and log.bft is not None:
            log.bft.heard_from(sender, message.commit_index, now)
        self._warrants.take(sender, message.entries, log.epoch)
        advanced = False
        for committed in message.entries:
            if committed.entry.index != log.commit_index + 1 or is_warrant(committed):
                continue
            if not self._install(sender, committed, now):
                return
            advanced = True
        # Within a Raft epoch the leader's AppendEntries deliver the remaining entries.
        same_raft_epoch = message.epoch == log.epoch and log.raft is not None
        if message.commit_index <= log.commit_index or same_raft_epoch:
            return
        if advanced and is_full(message, self._settings.message_entries):
            self._fetches.ask(sender, now)
            self._ask_for_entries(sender)
        else:
            self.fetch(sender, now)

    def _install(self, sender: int, committed: Committed, now: float) -> bool:
        """Verify and install one committed entry from a peer, and return whether it was accepted.

        The entry must extend the hash chain and, in a Byzantine epoch, have a valid certificate.
        """
        log, certificate, epoch = self._log, committed.certificate, self._log.running_epoch
        proven = (
            committed.epoch == epoch.number
            and certificate.epoch == epoch.number
            and certificate.mode is epoch.mode
            and certificate.context == epoch.context
            and certificate.parent == log.history.digest
            and entry_digest(certificate.parent, committed.entry) == certificate.digest
        )
        if proven and epoch.mode is Mode.BFT:
            try:
                verify_certificate(certificate, committed.entry, log.verifier)
            except CertificateError as error:
                self._out.append(Evidence(sender, f"sent a decided entry without proof: {error}", b""))
                return False
        if not proven:
            return False
        if log.raft is not None:
            self._cores.absorb(log.raft.install([committed.entry], now), now, is_fetched=True)
        else:
            self._cores.absorb(log.byzantine.install(committed, now), now, is_fetched=True)
        return True

    # -- checkpoints for peers -------------------------------------------------------------------------------------

    def note_progress(self, follower: int, now: float) -> None:
        """Record a Raft message from `follower`, so that a checkpoint transfer to that follower does not expire."""
        if self._log.raft is not None:
            self._laggards.heard_from(follower, now)

    def offer_snapshots(self, now: float) -> None:
        """Raft leader only: offer a checkpoint to each follower that needs compacted entries."""
        if self._log.raft is not None:
            for peer in self._log.raft.needs_snapshot:
                self._offer_snapshot(peer, now)

    def _offer_snapshot(self, peer: int, now: float) -> None:
        """Send the first chunk of a checkpoint unless `peer` got a chunk recently. The peer requests the rest."""
        if not self._laggards.is_busy(peer, now):
            self._send_chunk(peer, 0, 0, now)

    def on_fetch_snapshot(self, sender: int, message: FetchSnapshot, now: float) -> None:
        self._send_chunk(sender, message.index, message.offset, now)

    def _send_chunk(self, peer: int, index: int, offset: int, now: float) -> None:
        """Send `peer` the chunk at `offset` of the checkpoint at `index`.

        If that checkpoint is obsolete, send the first chunk of the latest certified checkpoint instead.
        """
        log = self._log
        if log.stable is not None:
            checkpoint = self._laggards.checkpoint_for(peer, log.stable, log.history.first_index, now)
            begin = offset if checkpoint.index == index else 0
            if begin == 0:
                self._show(peer, checkpoint.checkpoint.warrant)
            chunk = checkpoint.chunk(log.epoch, begin, self._settings.snapshot_chunk_bytes)
            if chunk is not None:
                self._out.append(Send(peer, chunk))

    def _show(self, peer: int, warrant: WarrantRecord | None) -> None:
        """Send `warrant`, an operator-signed member list, so that `peer` can learn who the current members are."""
        if warrant is not None:
            self._out.append(
                Send(peer, CommittedEntries(self._log.epoch, self._log.commit_index, (as_entry(warrant),)))
            )

    # -- checkpoints from peers ------------------------------------------------------------------------------------

    def on_snapshot_chunk(self, sender: int, chunk: SnapshotChunk, now: float) -> None:
        """Handle a chunk of a checkpoint that is ahead of this log, and restore the checkpoint once it is complete."""
        receiver, certificate, reached = self._receiver, chunk.certificate, self._log.commit_index
        if receiver.index <= reached:
            receiver.give_up()
        if certificate.index <= reached or not receiver.admits(sender, now):
            return
        try:
            if not receiver.knows(certificate) and not self._warrants.name_signers(
                sender, self._log.epoch, certificate
            ):
                check_certificate(certificate, self._log.membership, self._log.verifier)
            whole = receiver.take(sender, chunk, now)
        except UnknownSigners:
            receiver.set_aside(sender, now)
            if self._stranded.get(sender) != reached:
                self._stranded[sender] = reached
                self._out.append(Stranded(sender, certificate.index))
            return
        except CheckpointError as error:
            receiver.set_aside(sender, now)
            self._out.append(Evidence(sender, f"sent a false checkpoint: {error}", b""))
            return
        if whole is not None:
            self._restore_from(whole.with_warrant(self._warrant_of(sender, whole.checkpoint.epoch)), now)
        elif receiver.asks(now, self._settings.resend_interval_s):
            self._out.append(Send(sender, FetchSnapshot(self._log.epoch, receiver.index, receiver.offset)))

    def _warrant_of(self, sender: int, epoch: Epoch) -> WarrantRecord | None:
        """Return the newest operator-signed member list: this node's own, or one that `sender` sent for `epoch`."""
        known = (self._log.warrant, self._warrants.newest_for(sender, epoch))
        return max((each for each in known if each is not None), key=lambda each: each.epoch, default=None)

    def _restore_from(self, certified: CertifiedCheckpoint, now: float) -> None:
        """Continue from a checkpoint that other nodes signed; this node never sees the entries that it skips."""
        log, checkpoint = self._log, certified.checkpoint
        if checkpoint.index <= log.commit_index or checkpoint.epoch.number < log.epoch:
            return
        index, term, digest = checkpoint.index, checkpoint.last_term, checkpoint.digest
        same_epoch = checkpoint.epoch.number == log.epoch
        if not same_epoch:
            self._cores.leave_epoch()
            log.enter_epoch(checkpoint.epoch)
        log.adopt(certified)
        self._checkpointing.forget(index)
        if not same_epoch:
            log.restart_core(checkpoint)
            effects = []
        elif log.raft is not None:
            effects = log.raft.install_snapshot(index, term, digest, now)
        else:
            effects = log.byzantine.install_snapshot(index, term, digest, now)
        self._out.append(RewriteLog(log.live_records()))
        self._out.append(RestoreState(index, checkpoint.state))
        self._cores.absorb(effects, now)
        if not same_epoch:
            self._cores.begin_epoch(now)
        # It is unknown which of the pending submissions the checkpoint covers.
        self._submissions.begin_slowly()
