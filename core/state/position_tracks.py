"""What a user's strategy needs between steps: its last signal, its target, its stop, and the course of each position.

All of it follows from committed proposals and their closing prices, so every node has the same values and a new leader
continues where the previous one stopped.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from core.model.proposals import STOP_REASONS, ProposalRow


class Track(NamedTuple):
    """One instrument after its last decision. Prices are in ticks and quantities in lots."""

    step: int = -1
    """Step of the last decision; -1 before the first."""
    close: int = 0
    """Closing price at that step."""
    signal: int = 0
    """Sign of the last target; after a stop, the side of the position that was stopped."""
    target: int = 0
    stop: int = 0
    """The `Reason` of the stop that keeps the instrument flat, or 0."""
    side: int = 0
    """Sign of the position that was held when the decision was made."""
    entry_step: int = 0
    """Step whose order opened that position."""
    high: int = 0
    """Highest close since that step; 0 without a position."""
    low: int = 0

    def at_close(self, step: int, close: int, held: int) -> tuple[int, int, int, int]:
        """Return side, entry step, high and low at a later step, at which `held` lots are held."""
        if not held:
            return 0, 0, 0, 0
        side, high, low = self.side, self.high, self.low
        if side * held <= 0:
            return 1 if held > 0 else -1, self.step if self.step >= 0 else step, close, close
        return side, self.entry_step, close if close > high else high, close if close < low else low


class PositionTracks:
    """The track of every instrument."""

    def __init__(self, instruments: int) -> None:
        self._latest = [Track()] * instruments
        self._previous = [Track()] * instruments
        """The tracks one decision earlier: a leader that takes over a half-decided step must see how it began."""
        self._is_used = False
        self._newest_step = -1

    def __eq__(self, other: object) -> bool:
        return isinstance(other, PositionTracks) and self.to_row() == other.to_row()

    __hash__ = None  # type: ignore[assignment]

    def before(self, step: int) -> list[Track]:
        """Return the tracks without the decisions of `step`."""
        if step > self._newest_step:
            return self._latest.copy()
        return [now if now.step < step else then for now, then in zip(self._latest, self._previous, strict=True)]

    def decided(self, rows: Iterable[ProposalRow], closes: Iterable[int], positions: Sequence[int]) -> None:
        """Record decisions, also denied ones. `closes` has one price per row, `positions` one per instrument."""
        self._is_used = True
        latest, previous = self._latest, self._previous
        for (step, _, _, target, _, instrument, side, reason), close in zip(rows, closes, strict=True):
            if step > self._newest_step:
                self._newest_step = step
            track = previous[instrument] = latest[instrument]
            held_side, entry_step, high, low = track.at_close(step, close, positions[instrument])
            if reason not in STOP_REASONS:
                signal, reason_of_stop = 1 if target > 0 else -1 if target else 0, 0
            else:
                signal, reason_of_stop = track.signal if track.stop else -side or held_side, reason
            values = (step, close, signal, target, reason_of_stop, held_side, entry_step, high, low)
            latest[instrument] = tuple.__new__(Track, values)  # half the time of `Track(...)`

    def to_row(self) -> tuple[tuple[int, ...], ...]:
        """Return plain values for the state hash and for snapshots; nothing before the first decision."""
        return tuple(map(tuple, self._latest + self._previous)) if self._is_used else ()

    @classmethod
    def from_row(cls, row: Any, instruments: int) -> PositionTracks:
        """Undo `to_row`. Raises ValueError or TypeError for other values."""
        made = cls(instruments)
        if row:
            tracks = [Track._make(map(int, values)) for values in row]
            if len(tracks) != 2 * instruments:
                raise ValueError(f"the snapshot has {len(tracks)} position tracks; expected {2 * instruments}")
            made._latest, made._previous, made._is_used = tracks[:instruments], tracks[instruments:], True
            made._newest_step = max(track.step for track in tracks)
        return made
