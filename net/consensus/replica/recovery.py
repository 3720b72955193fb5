"""Rebuilds a replica's log from the records on its disk."""

from __future__ import annotations

from collections.abc import Iterable

from net.consensus.effects import Commit
from net.consensus.raft.core import RaftCore
from net.consensus.replica.checkpoint import CheckpointError
from net.consensus.replica.log import ReplicaLog
from net.consensus.replica.snapshot_transfer import assemble
from net.messages import ENDS_EPOCH, CheckpointCertificate, Committed, Entry
from net.storage.records import (
    AppendRecord,
    CheckpointRecord,
    CommitIndexRecord,
    HardState,
    IncarnationRecord,
    InstallRecord,
    Record,
    RecordError,
    WarrantRecord,
)

_ENTRIES_PER_COMMIT = 1024


class Recovery:
    """Replays durable log records, in the order in which they were written, into a `ReplicaLog` before it starts."""

    def __init__(self, log: ReplicaLog) -> None:
        self._log = log
        self._decided: list[Committed] = []
        self._denied: list[int] = []

    def take(self) -> list[Commit]:
        """Remove and return the recovered commits, for the state machine to apply again."""
        decided, denied = self._decided, tuple(self._denied)
        self._decided, self._denied = [], []
        return [
            Commit(tuple(decided[offset : offset + _ENTRIES_PER_COMMIT]), denied, recovered=True)
            for offset in range(0, len(decided), _ENTRIES_PER_COMMIT)
        ]

    def restore(self, record: Record) -> None:
        """Replay the next record; raise `RecordError` if it is inconsistent with the earlier ones."""
        log = self._log
        match record:
            case IncarnationRecord(incarnation):
                log.incarnation = incarnation
                log.enter_epoch(log.running_epoch)
            case WarrantRecord():
                log.warrant = record
            case CheckpointRecord(data, certificate):
                self._restore_checkpoint(data, certificate)
            case HardState(epoch, term, voted_for):
                if raft := self._raft_of(epoch):
                    raft.state.restore_hard_state(term, voted_for)
            case AppendRecord(epoch, first_index, entries, commit_index):
                if raft := self._raft_of(epoch):
                    raft.state.restore_entries(first_index, entries)
                    self._decide(raft.state.restore_commit_index(commit_index))
            case CommitIndexRecord(epoch, commit_index):
                if raft := self._raft_of(epoch):
                    self._decide(raft.state.restore_commit_index(commit_index))
            case InstallRecord(entry) if record.epoch == log.epoch and log.raft is not None:
                log.raft.state.restore_entries(entry.index, (entry,))
                self._decide(log.raft.state.restore_commit_index(entry.index))
            case _:
                if record.epoch > log.epoch or (record.epoch == log.epoch and log.bft is None):
                    raise self._misplaced("Byzantine", record.epoch)
                if record.epoch == log.epoch:
                    decided = log.byzantine.restore(record)
                    if log.raft is None:
                        self._decide(decided)
                    elif log.auto is not None:
                        log.auto.add_witnesses(decided)

    def _restore_checkpoint(self, data: bytes, certificate: CheckpointCertificate) -> None:
        try:
            certified = assemble(certificate, data)
        except CheckpointError as error:
            raise RecordError(str(error)) from error
        certified = certified.with_warrant(self._log.warrant)
        self._log.enter_epoch(certified.checkpoint.epoch)
        self._log.adopt(certified)
        self._log.restart_core(certified.checkpoint)

    def _raft_of(self, epoch: int) -> RaftCore | None:
        """Return the Raft core for a record of `epoch`, or None if that epoch has ended."""
        log = self._log
        if epoch > log.epoch or (epoch == log.epoch and log.raft is None):
            raise self._misplaced("Raft", epoch)
        return log.raft if epoch == log.epoch else None

    def _misplaced(self, protocol: str, epoch: int) -> RecordError:
        text = (
            f"the log holds a {protocol} consensus record of epoch {epoch} inside epoch {self._log.epoch}, "
            f"whose mode is {self._log.mode.name}"
        )
        denied = set(self._denied)
        refused = [each.entry for each in self._decided if each.entry.index in denied and each.entry.kind in ENDS_EPOCH]
        return RecordError(f"{text}; {_unsigned(refused[-1])}" if refused else text)

    def _decide(self, entries: Iterable[Committed]) -> None:
        for committed in entries:
            seen, refused, following = self._log.decide(committed)
            if self._log.raft is None and following is None and seen.entry.kind in ENDS_EPOCH:
                # A quorum that runs this build would have refused to vote for it.
                raise RecordError(_unsigned(seen.entry))
            self._decided.append(seen)
            if refused:
                self._denied.append(seen.entry.index)
            if following is not None:
                self._log.enter_epoch(following)
                return


def _unsigned(entry: Entry) -> str:
    return (
        f"no operator signed the {entry.kind.name} of entry {entry.index}, which ended an epoch: the log is from a "
        "build that required no signature; verify it with that build, and start a new session for this one"
    )
