"""The timeouts and limits of consensus."""

from __future__ import annotations

import sys
from dataclasses import dataclass

from net.consensus.certificate import FIRST_RULES


@dataclass(frozen=True, slots=True)
class ConsensusSettings:
    """Timeouts (in seconds) and limits of the Raft and Byzantine protocols."""

    heartbeat_interval_s: float = 0.1
    election_timeout_min_s: float = 0.4
    """Raft: a follower starts an election after a random time without a leader; this is the shortest such time."""
    election_timeout_max_s: float = 0.8
    """Raft: the longest election timeout. Byzantine replicas abandon a silent leader's view after this time."""
    commit_push_delay_s: float = 0.001
    """How long a new Raft commit index waits to be included in another message before it is sent alone."""
    window_entries: int = 1024
    """Raft: maximum number of entries per follower that are sent but not yet acknowledged."""
    message_entries: int = 256
    relay_votes: bool = True
    """Byzantine: votes go to the view's leader, which distributes the resulting certificate. The leader commits four
    message delays after its proposal, and the others after five. A node also broadcasts its votes if the certificate is
    late, or if it has measured slow links (`net.consensus.simplex.route`). Swarms always run this way. False: every
    vote is broadcast at once and no certificate is relayed, so all nodes commit after three delays, but the number of
    messages grows with the square of the number of nodes."""
    bft_window: int = 16
    """Byzantine: maximum number of blocks in flight; 1 is the sequential baseline."""
    progress_timeout_s: float = 1.0
    """Byzantine: the leader loses its view if a proposal or a submitted payload does not commit within this time."""
    progress_timeout_max_s: float = 8.0
    """The progress timeout doubles with every view that commits nothing, up to this value."""
    resend_interval_s: float = 0.25
    """Interval at which votes, forwarded payloads and fetches are resent while they have no effect."""
    pending_limit: int = 4096
    """Maximum number of payloads that this node has submitted and that are not yet committed."""
    retained_entries: int = 65536
    """Number of committed entries kept in memory for lagging peers."""
    buffered_messages: int = 1024
    """Maximum number of buffered messages for an epoch that this node has not reached yet, and of pending reads."""
    lease_clock_drift: float = 0.1
    """Raft: the fraction by which clock rates may differ; the leader's lease is that much shorter (thesis §6.4.1)."""
    checkpoint_interval_entries: int = 4096
    """Entries between checkpoints, at which all nodes truncate their logs; 0: never."""
    snapshot_chunk_bytes: int = 256 * 1024
    """Size of each message when a checkpoint is sent to a peer that lags behind the log."""
    batch_payloads: int = 1
    """Maximum number of waiting payloads that a leader combines into one BATCH entry; 1: one entry each."""
    first_rules: int = FIRST_RULES
    """The log version of the first epoch (`net.consensus.epoch`). All nodes must agree on it."""
    began_with_fast_path: bool = False
    """Whether a stored log began with the retired fast path (`net.consensus.simplex.fast_epoch`)."""
    newest_rules: int = FIRST_RULES
    """The log version to which the voters upgrade a log of an earlier one (`net.consensus.replica.upgrade`)."""
    spare_batch_s: float = 0.005
    """Raft: while entries keep coming faster than this, a follower that the last commit did not need gets them in
    batches at this interval. If another follower stalls, one commit waits up to this long. 0: never batch."""

    @property
    def history_entries(self) -> int:
        """Maximum number of committed entries kept in memory, including those that no checkpoint covers."""
        interval = self.checkpoint_interval_entries
        return max(self.retained_entries, 2 * interval) if interval else sys.maxsize
