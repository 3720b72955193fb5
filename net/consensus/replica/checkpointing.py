"""This node's checkpoints: signs them, marks one stable once a majority signed it, and compacts the log up to it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace

from net.consensus.effects import Effect, Evidence, RewriteLog, Send
from net.consensus.replica.checkpoint import STATE_BYTES_MAX, Checkpoint, CheckpointVotes, sign_checkpoint
from net.consensus.replica.log import ReplicaLog
from net.consensus.replica.snapshot_transfer import CertifiedCheckpoint, Laggards
from net.messages import CheckpointVote

_OWN_CHECKPOINTS_KEPT = 4
COVERED_KEPT_S = 30.0
ENTRIES_KEPT_MIN = 128


@dataclass
class Checkpointing:
    _log: ReplicaLog
    _laggards: Laggards
    _sign: Callable[[bytes], bytes]
    _out: list[Effect]
    _taken: dict[int, Checkpoint] = field(default_factory=dict, init=False)
    _votes: CheckpointVotes = field(default_factory=CheckpointVotes, init=False)
    _stable_since: float | None = field(default=None, init=False)
    """When the log was last cut; None until `drop_covered_entries` has noted that."""

    def on_taken(self, index: int, state: bytes) -> None:
        """Store the application's serialised `state` in the checkpoint at `index`, and broadcast a vote for it."""
        log = self._log
        noted = log.noted.pop(index, None)
        if noted is None or len(state) > STATE_BYTES_MAX:
            return
        taken = self._taken[index] = replace(noted, state=state)
        while len(self._taken) > _OWN_CHECKPOINTS_KEPT:
            del self._taken[min(self._taken)]
        if log.voting:
            vote = sign_checkpoint(taken, log.node, self._sign)
            self._votes.add(vote)
            self._out.extend(Send(peer, vote) for peer in log.peers)
        self._certify(taken)

    def on_vote(self, sender: int, vote: CheckpointVote) -> None:
        """Handle a peer's checkpoint vote, which may be for an index that this node has not reached."""
        if vote.voter != sender or vote.index <= self._log.stable_index:
            return
        self._votes.add(vote)
        if vote.index in self._taken:
            self._certify(self._taken[vote.index])

    def forget(self, index: int) -> None:
        """Discard the pending checkpoints and votes up to `index`, because a majority signed the checkpoint there."""
        self._taken = {at: taken for at, taken in self._taken.items() if at > index}
        self._votes.forget_up_to(index, self._log.membership.keys)

    def _certify(self, taken: Checkpoint) -> None:
        """Compact the log if a majority has signed the checkpoint `taken`; report voters that signed another state."""
        certificate, disagree = self._votes.certify(taken, self._log.verifier.verifies)
        for voter in disagree:
            reason = f"signed another state than this node after entry {taken.index}"
            self._out.append(Evidence(voter, reason, b""))
        if certificate is not None and taken.index > self._log.stable_index:
            self._cut_log(CertifiedCheckpoint(taken, certificate, taken.encode()))

    def _cut_log(self, stable: CertifiedCheckpoint) -> None:
        """Compact the durable log up to `stable`. Entries since the previous checkpoint stay in memory for peers."""
        log = self._log
        kept_from = log.stable_index
        self._laggards.forget_all()
        log.stable = stable
        self.forget(stable.index)
        self._drop_entries(kept_from)
        self._stable_since = None
        self._out.append(RewriteLog(log.live_records(), may_wait=True))

    def drop_covered_entries(self, now: float) -> None:
        """Free the entries before the stable checkpoint once it is old, so that a slow log's memory levels off early.

        A peer that still lacks them gets the checkpoint instead.
        """
        log = self._log
        if log.history.first_index > log.stable_index:
            return
        if self._stable_since is None:
            self._stable_since = now
        if now - self._stable_since >= COVERED_KEPT_S and log.commit_index - log.stable_index >= ENTRIES_KEPT_MIN:
            self._drop_entries(log.stable_index)

    def _drop_entries(self, last_index: int) -> None:
        log = self._log
        log.history.trim(last_index)
        if log.raft is not None and last_index > log.running_epoch.base_index:
            log.raft.state.compact(last_index)
