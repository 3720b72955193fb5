"""A Raft node's state in one epoch (term, vote, log, commit index), with persistence, recovery and compaction."""

from __future__ import annotations

from collections.abc import Sequence

from net.consensus.effects import Commit
from net.consensus.epoch import Epoch
from net.consensus.membership import majority
from net.consensus.outbox import Outbox
from net.consensus.raft.log import RaftLog
from net.consensus.settings import ConsensusSettings
from net.messages import Certificate, Committed, Entry, Phase
from net.storage.records import AppendRecord, CommitIndexRecord, HardState, encode_record


class RaftState:
    """The state in figure 2 of the Raft paper, shared by all parts of the core, and its persistence."""

    def __init__(
        self,
        node: int,
        epoch: Epoch,
        settings: ConsensusSettings,
        voting: bool,
        out: Outbox,
    ) -> None:
        self.node = node
        self.epoch = epoch
        self.voting = voting and node in epoch.membership.voters
        self.peers = tuple(peer for peer in epoch.membership.voters if peer != node)
        self.learners = tuple(peer for peer in epoch.membership.learners if peer != node)
        self.quorum = majority(len(epoch.membership.voters))
        self.term = 0
        self.voted_for: int | None = None
        self.role = "follower"
        self.leader: int | None = None
        self.log = RaftLog(epoch.base_index, epoch.base_digest)
        self.commit_index = epoch.base_index
        self._hinted_commit = epoch.base_index
        self._settings = settings
        self._out = out

    # -- recovery, before the core's `start` ------------------------------------------------------------------------

    def restore_snapshot(self, index: int, term: int, digest: bytes) -> None:
        """Restart the log from a checkpoint of this epoch. See `RaftCore.install_snapshot`."""
        if index > self.commit_index:
            self.log.restart(index, term, digest)
            self.commit_index = self._hinted_commit = index

    def restore_hard_state(self, term: int, voted_for: int | None) -> None:
        self.term, self.voted_for = term, voted_for

    def restore_entries(self, first_index: int, entries: Sequence[Entry]) -> None:
        self.log.put(first_index, entries)

    def restore_commit_index(self, commit_index: int) -> tuple[Committed, ...]:
        first = self.commit_index + 1
        self.commit_index = max(self.commit_index, min(commit_index, self.log.last_index))
        self._hinted_commit = self.commit_index
        return tuple(self._committed(index) for index in range(first, self.commit_index + 1))

    def live_records(self, above: int = 0) -> tuple[bytes, ...]:
        """Return the records that this core still needs in the durable log after a checkpoint at entry `above`.

        Replaying them in order after `restore_snapshot` of that entry rebuilds this core. Entries up to `above` may
        stay in memory for followers that lag slightly.
        """
        number, log = self.epoch.number, self.log
        records = [encode_record(HardState(number, self.term, self.voted_for))]
        step = self._settings.message_entries
        records.extend(
            encode_record(AppendRecord(number, first, log.slice(first, step)))
            for first in range(max(log.base_index, above) + 1, log.last_index + 1, step)
        )
        records.append(encode_record(CommitIndexRecord(number, self.commit_index)))
        return tuple(records)

    # -- snapshots and compaction (§7) -------------------------------------------------------------------------------

    def compact(self, index: int) -> None:
        """Drop the entries up to `index`, which a certified checkpoint covers; do nothing at or below the log's base.

        Raises `ValueError` if `index` is not committed yet. A follower that needs dropped entries appears in the
        leader's `needs_snapshot`. The caller must rewrite the durable log (`live_records`).
        """
        if index > self.commit_index:
            raise ValueError(
                f"index {index} is not committed: the log can only be compacted up to index {self.commit_index}"
            )
        if index > self.log.base_index:
            self.log.compact(index)

    # -- terms -----------------------------------------------------------------------------------------------------

    def set_term(self, term: int, voted_for: int | None) -> None:
        """Set and persist the term and the vote; they are on disk after the next `Sync`."""
        self.term, self.voted_for = term, voted_for
        self._out.persist(HardState(self.epoch.number, term, voted_for))

    # -- entries and commits ---------------------------------------------------------------------------------------

    def persist_entries(self, first_index: int, entries: tuple[Entry, ...]) -> None:
        """Persist and sync `entries`, which start at `first_index`, together with the commit index."""
        record = AppendRecord(self.epoch.number, first_index, entries, self.commit_index)
        self._hinted_commit = self.commit_index
        self._out.persist(record, sync=True)

    def commit_to(self, index: int, hint: bool = False) -> None:
        """Commit the entries up to `index`. With `hint`, also write the commit index to the durable log.

        Set `hint` if no append, which stores the index too, is about to follow. The index is persisted before the
        Commit is emitted, because the Commit may cause records of the next epoch.
        """
        first = self.commit_index + 1
        self.commit_index = index
        if hint:
            self.hint_commit()
        self._out.add(Commit(tuple([self._committed(each) for each in range(first, index + 1)])))

    def hint_commit(self) -> None:
        """Write the commit index to the durable log, unless it was already stored with appended entries.

        A restarted node then knows which of its entries are committed.
        """
        if self._hinted_commit < self.commit_index:
            self._hinted_commit = self.commit_index
            self._out.persist(CommitIndexRecord(self.epoch.number, self.commit_index))

    def _committed(self, index: int) -> Committed:
        """Return the entry at `index` with an unsigned certificate that places it in the hash chain.

        Signing costs more than the rest of a commit, so it is done on demand (`net.consensus.certificate.with_word`).
        """
        epoch, log = self.epoch, self.log
        certificate = Certificate(
            epoch.mode,
            epoch.number,
            epoch.context,
            Phase.FINALIZE,
            self.term,
            index,
            log.digest_at(index - 1),
            log.digest_at(index),
            (),
            (),
        )
        return Committed(epoch.number, log.entry_at(index), certificate)
