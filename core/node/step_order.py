"""Checks a block's decisions against the entries before it, ahead of a Byzantine proposal or vote.

Each instrument is decided once per step, and a plan is void once another step or an exit has followed the state from
which it was made. The check reads only the block's own chain, so it needs no memory of votes: a restart cannot weaken
it, and a block that was abandoned with its view cannot obstruct the next leader.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum, auto

from core.model.proposals import unpack_proposals
from core.model.state.entries import Applied, DecisionBatch, PayloadError, decode
from core.model.state.machine import SwarmState
from net.consensus.payload_batch import contents_of
from net.frozen import dataclass
from net.messages import ENDS_EPOCH, Entry, EntryKind


class Obstacle(Enum):
    """Why a block may not follow its ancestors."""

    UNKNOWN_ANCESTOR = auto()
    EPOCH_ENDS = auto()
    """The block would get a certificate but never be applied, so the next epoch would decide its step again."""
    DUPLICATE = auto()
    OUTDATED_PLAN = auto()


@dataclass(frozen=True, slots=True)
class _LatestBatch:
    """The last batch of a chain, which determines the oldest state that a further plan may be based on."""

    index: int
    step: int | None = None
    """None for exits, and for a snapshot, which does not say what its last entries held."""
    index_before_step: int = 0
    """Log index of the last batch that does not belong to `step`."""

    def oldest_planned_index(self, step: int) -> int:
        return self.index_before_step if step == self.step else self.index

    def followed_by(self, batch: DecisionBatch, index: int) -> _LatestBatch:
        if batch.places_stops:  # They reserve nothing, so no plan depends on them.
            return self
        if not batch.decides_step:
            return _LatestBatch(index)
        return _LatestBatch(index, batch.step, self.oldest_planned_index(batch.step))


class StepOrder:
    """Follows the applied log, and checks blocks against it and against their unapplied ancestors."""

    def __init__(self, state: SwarmState) -> None:
        self._state = state
        self._latest = _LatestBatch(state.applied_index)

    def note_entry(self, index: int, applied: Applied) -> None:
        for _, part in applied.parts:
            if isinstance(part.payload, DecisionBatch):
                self._latest = self._latest.followed_by(part.payload, index)

    def note_snapshot(self) -> None:
        """Treat every plan from before the restored snapshot as outdated."""
        self._latest = _LatestBatch(self._state.applied_index)

    def find_obstacle(self, entry: Entry, ancestors: Iterable[Entry]) -> tuple[Obstacle, int] | None:
        """Return why `entry` may not follow `ancestors`, newest first, and the affected step; None if it may.

        The entry must be well formed (`core.model.state.vote_check`).
        """
        batches = _batches_in(entry)
        if not batches:
            return None
        unapplied = self._unapplied(entry, ancestors)
        if unapplied is None:
            return Obstacle.UNKNOWN_ANCESTOR, batches[0].step
        if any(each.kind in ENDS_EPOCH for each in unapplied):
            return Obstacle.EPOCH_ENDS, batches[0].step
        chain = _Chain(self._state, self._latest)
        for ancestor in unapplied:
            for batch in _batches_in(ancestor):
                chain.append(batch, ancestor.index)
        for batch in batches:
            if (obstacle := chain.find_obstacle(batch)) is not None:
                return obstacle, batch.step
            chain.append(batch, entry.index)
        return None

    def _unapplied(self, entry: Entry, ancestors: Iterable[Entry]) -> list[Entry] | None:
        """Return the entries between the applied state and `entry`, oldest first; None if one is missing."""
        count = entry.index - 1 - self._state.applied_index
        found = [ancestor for _, ancestor in zip(range(count), ancestors, strict=False)]
        return found[::-1] if len(found) == count else None


class _Chain:
    """The decided steps of the applied state, extended by batches that are not applied yet."""

    def __init__(self, state: SwarmState, latest: _LatestBatch) -> None:
        self._applied_steps = state.decided_step
        self._later_steps: dict[int, int] = {}
        self._latest = latest

    def append(self, batch: DecisionBatch, index: int) -> None:
        self._latest = self._latest.followed_by(batch, index)
        if batch.decides_step:
            self._later_steps.update(dict.fromkeys(unpack_proposals(batch.proposals).instruments, batch.step))

    def find_obstacle(self, batch: DecisionBatch) -> Obstacle | None:
        if not batch.decides_step:
            return None
        for at in unpack_proposals(batch.proposals).instruments:
            if self._later_steps.get(at, self._applied_steps.item(at)) >= batch.step:
                return Obstacle.DUPLICATE
        if batch.planned_index is not None and batch.planned_index < self._latest.oldest_planned_index(batch.step):
            return Obstacle.OUTDATED_PLAN
        return None


def batch_in(payload: bytes) -> DecisionBatch | None:
    try:
        value = decode(payload)
    except PayloadError:
        return None  # `judge_entry` refuses it
    return value if isinstance(value, DecisionBatch) else None


def _batches_in(entry: Entry) -> list[DecisionBatch]:
    payloads = (payload for kind, payload in contents_of(entry.kind, entry.payload) if kind is EntryKind.DATA)
    return [batch for batch in map(batch_in, payloads) if batch is not None]
