"""What a user's strategy needs between steps: each position's last signal, target, stop and price extremes.

All of it follows from committed proposals and their closing prices, so every node has the same values and a new leader
continues where the previous one stopped.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from core.model.orders.rules import OrderGrid
from core.model.orders.weights import REBALANCE_REASONS, recorded_weight_ppm
from core.model.proposals import STOP_REASONS, Reason, unpack_proposals
from core.model.rule_history import RULES_OF_TARGET_LIMITS, RULES_OF_WEIGHTS
from core.model.rules import NEWEST_RULES
from core.model.stops import NO_DISTANCES, Distances

_ENDS_WEIGHT: Final = frozenset((Reason.OWN.value, Reason.REDUCE_RISK.value, Reason.END_OF_LAP.value))
"""The reasons of decisions that replace the target of a rebalance."""
_FIELDS_WITHOUT_WEIGHTS: Final = 9
_FIELDS_WITHOUT_DISTANCES: Final = 11


class Tracks(NamedTuple):
    """Each instrument's last signal, target, stop and price extremes, which a user's strategy needs between steps.
    Prices are in ticks and targets in lots. The lists are shared: do not modify them."""

    steps: list[int]
    """Step of the last decision; -1 before the first. The decisions of an earlier session have negative steps."""
    closes: list[int]
    """Closing price at the last decision; 0 before the first."""
    signals: list[int]
    """Sign of the last target; after a stop, the side of the position that was stopped."""
    targets: list[int]
    stops: list[int]
    """The `Reason` of the triggered exit, such as a stop loss, that keeps each instrument flat; otherwise 0."""
    sides: list[int]
    """Sign of the position that was held when the decision was made."""
    entry_steps: list[int]
    """Step whose order opened the position."""
    highs: list[int]
    """Highest close since the position was opened; 0 without a position."""
    lows: list[int]
    weights_ppm: list[int]
    """Weight at the instrument's last rebalance by `Weights`, in millionths of equity; otherwise 0."""
    drifting_since: list[int]
    """The step after that rebalance; 0 if this session has made none."""
    distances: list[Distances]
    """The exits of the last decision. They apply to a step at which the strategy gives no result."""

    @classmethod
    def undecided(cls, instruments: int) -> Tracks:
        zeros = [[0] * instruments] * (_FIELDS_WITHOUT_DISTANCES - 1)
        return cls._make([[-1] * instruments, *zeros, [NO_DISTANCES] * instruments])

    @property
    def has_exits(self) -> bool:
        """Whether any instrument has an exit, or is kept flat by one."""
        return self.distances.count(NO_DISTANCES) < len(self.distances) or any(self.stops)

    def best_close(self, at: int, side: int) -> int:
        """Return the best close since a position on this side was opened, or 0 if none has been decided yet."""
        if self.sides[at] != side:
            return 0
        return self.highs[at] if side > 0 else self.lows[at]

    def entry_step(self, at: int, held_lots: int) -> int:
        """Return the step whose order opened a position. `entry_steps` has it only from the next decision on."""
        return self.entry_steps[at] if self.sides[at] * held_lots > 0 else self.steps[at]

    def at_close(
        self, steps: list[int], closes: list[int], held: Sequence[int]
    ) -> tuple[list[int], list[int], list[int], list[int]]:
        """Return `sides`, `entry_steps`, `highs` and `lows` as they would be at a later close.
        `steps`, `closes` and `held` (the positions in lots) describe that close, with one value per instrument."""
        sides, entry_steps = self.sides, self.entry_steps
        highs, lows = self.highs.copy(), self.lows.copy()
        for at, close in enumerate(closes):
            if sides[at] * held[at] > 0:
                if close > highs[at]:
                    highs[at] = close
                elif close < lows[at]:
                    lows[at] = close
            elif held[at] or sides[at]:
                if sides is self.sides:
                    sides, entry_steps = sides.copy(), entry_steps.copy()
                if held[at]:
                    sides[at], highs[at], lows[at] = 1 if held[at] > 0 else -1, close, close
                    was_decided = self.steps[at] >= 0 or entry_steps[at] < 0  # The second: by an earlier session.
                    entry_steps[at] = self.steps[at] if was_decided else steps[at]
                else:
                    sides[at] = entry_steps[at] = highs[at] = lows[at] = 0
        return sides, entry_steps, highs, lows

    def after(
        self,
        steps: list[int],
        closes: list[int],
        targets: list[int],
        order_sides: Sequence[int],
        reasons: Sequence[int],
        held: Sequence[int],
        confidences: Sequence[float] = (),
    ) -> Tracks:
        """Return new `Tracks` after one more decision per instrument. Each argument has a value per instrument.
        Without `confidences`, no weight is recorded."""
        course = self.at_close(steps, closes, held)
        signals, stops = self.signals, [0] * len(targets)
        if targets is not self.targets or any(self.stops):
            signals = [1 if target > 0 else -1 if target else 0 for target in targets]
        if not STOP_REASONS.isdisjoint(reasons):
            signals = signals.copy()
            for at, reason in enumerate(reasons):
                if reason in STOP_REASONS:
                    signals[at] = self.signals[at] if self.stops[at] else -order_sides[at] or course[0][at]
                    stops[at] = reason
        weighted = self.weights_ppm, self.drifting_since
        if confidences and (any(self.weights_ppm) or not REBALANCE_REASONS.isdisjoint(reasons)):
            weighted = self._weights_after(steps, reasons, confidences)
        # Twice as fast as `Tracks(...)`.
        return tuple.__new__(Tracks, (steps, closes, signals, targets, stops, *course, *weighted, self.distances))

    def _weights_after(
        self, steps: list[int], reasons: Sequence[int], confidences: Sequence[float]
    ) -> tuple[list[int], list[int]]:
        weights_ppm = self.weights_ppm.copy()
        since = self.drifting_since.copy()
        for at, reason in enumerate(reasons):
            if reason in REBALANCE_REASONS:
                weights_ppm[at] = recorded_weight_ppm(reason, confidences[at])
                since[at] = steps[at] + 1
            elif reason in _ENDS_WEIGHT:
                weights_ppm[at] = 0
        return weights_ppm, since

    def to_rows(self) -> tuple[tuple[Any, ...], ...]:
        """Return each instrument's numbers. Unused weights, distances and prices are left out, so older logs keep
        their hashes."""
        if any(map(any, self.distances)):
            return tuple((*numbers, *_row_of(distances)) for *numbers, distances in zip(*self, strict=True))
        has_weights = any(self.weights_ppm) or any(self.drifting_since)
        return tuple(zip(*self[: _FIELDS_WITHOUT_DISTANCES if has_weights else _FIELDS_WITHOUT_WEIGHTS], strict=True))

    @classmethod
    def from_rows(cls, rows: Sequence[Sequence[Any]]) -> Tracks:
        """Undo `to_rows`. Raises ValueError or TypeError for other values."""
        columns = zip(*(row[:_FIELDS_WITHOUT_DISTANCES] for row in rows), strict=True)
        fields = [list(map(int, values)) for values in columns]
        if len(fields) == _FIELDS_WITHOUT_WEIGHTS:
            fields += [[0] * len(rows), [0] * len(rows)]
        distances = [_distances_of(*row[_FIELDS_WITHOUT_DISTANCES:]) for row in rows]
        return cls._make([*fields, distances])

    def remainders(self, held: Sequence[int], closes: Sequence[int], grids: Sequence[OrderGrid]) -> list[int]:
        """Return the instruments that hold only the dust of an earlier position. `grids` is empty if unknown."""
        return [at for at, grid in enumerate(grids) if held[at] and self.is_remainder(at, held[at], closes[at], grid)]

    def is_remainder(self, at: int, held_lots: int, close: int, grid: OrderGrid) -> bool:
        """Return whether `held_lots` are only the dust of an earlier position.

        A position of at least half its target is no remainder, even if a falling price has made it too small to sell.
        """
        lots = abs(held_lots)
        target = self.targets[at]
        is_wanted = target * held_lots > 0 and 2 * lots >= abs(target)
        return not is_wanted and not grid.reaches_minimums(lots - lots % grid.order_lots, close)

    def repeated(self, at: int, held_lots: int) -> tuple[int, int]:
        """Return the target and reason of a decision that keeps an instrument's target and stop as they are."""
        has_target = self.steps[at] >= 0 or self.signals[at] != 0  # It may come from an earlier session.
        return self.targets[at] if has_target else held_lots, self.stops[at]

    def stopped(self, at: int, side: int, reason: int, *, replaces_target: bool = True) -> Tracks:
        """Return the tracks after the stop of a position on this side has fired between two decisions.

        A signal that has already left the position needs no stop, which would swallow its next entry.
        """
        is_replaced = replaces_target and self.stops[at] == Reason.TAKE_PROFIT
        if self.signals[at] != side or (self.stops[at] and not is_replaced):
            return self
        targets = self.targets.copy()
        targets[at] = 0
        stops = self.stops.copy()
        stops[at] = reason
        return self._replace(targets=targets, stops=stops)

    def copy(self) -> Tracks:
        """Return equal tracks that share no list."""
        return Tracks._make(map(list, self._columns()))

    def of(self, instruments: Sequence[int]) -> Tracks:
        return Tracks._make([values[at] for at in instruments] for values in self._columns())

    def replaced(self, instruments: Sequence[int], part: Tracks) -> Tracks:
        """Return a copy with new values for `instruments`, taken from `part`, which holds only those instruments."""
        copy = self.copy()
        for values, news in zip(copy._columns(), part._columns(), strict=True):
            for at, new in zip(instruments, news, strict=True):
                values[at] = new
        return copy

    def _columns(self) -> tuple[list[Any], ...]:
        return self


def _row_of(distances: Distances) -> tuple[float, ...]:
    fractions = tuple(map(float, distances[:4]))
    return fractions + distances.prices if any(distances.prices) else fractions


def _distances_of(
    stop_loss: float = 0.0, take_profit: float = 0.0, trailing_stop: float = 0.0, within_bar: float = 0.0, *prices: int
) -> Distances:
    return Distances(float(stop_loss), float(take_profit), float(trailing_stop), bool(within_bar), *map(int, prices))


class PositionTracks:
    """The replicated `Tracks` in two versions: after each instrument's latest decision, and before that decision."""

    def __init__(self, instruments: int) -> None:
        self._latest = Tracks.undecided(instruments)
        self._previous = self._latest
        """The tracks before the latest decisions. A leader that takes over a half-decided step needs its starting
        state."""
        self._is_used = False
        self._newest_step = -1

    def __eq__(self, other: object) -> bool:
        return isinstance(other, PositionTracks) and self.to_row() == other.to_row()

    __hash__ = None  # type: ignore[assignment]

    @property
    def latest(self) -> Tracks:
        return self._latest

    def copy(self) -> PositionTracks:
        """Return a copy that later decisions do not change."""
        made = object.__new__(PositionTracks)
        vars(made).update(vars(self))
        return made

    def withdraw(self, step: int, instruments: Sequence[int]) -> None:
        """Forget the decisions of these instruments at `step`, which is their latest one."""
        self._latest = self._latest.replaced(instruments, self.before(step).of(instruments))

    def before(self, step: int) -> Tracks:
        """Return the tracks without the decisions of `step`."""
        if step > self._newest_step:
            return self._latest
        decided = [at for at, last in enumerate(self._latest.steps) if last >= step]
        return self._latest.replaced(decided, self._previous.of(decided))

    def former_strength(self, at: int) -> int:
        """Return the `Distances.strength` of a held position's stop before its latest decision; 0 without one."""
        side = self._latest.sides[at]
        return self._previous.distances[at].of_side(side).strength if side else 0

    def decided(
        self, rows: NDArray[np.void], closes: Sequence[int], positions: Sequence[int], rules: int = NEWEST_RULES
    ) -> None:
        """Record PROPOSAL_DTYPE rows, including denied ones, each with its close. `positions` are in lots."""
        self._is_used = True
        if not rows.size:
            return
        columns = unpack_proposals(rows)
        instruments = list(columns.instruments)
        if len(set(instruments)) < rows.size:  # only from a faulty leader; each row builds on those before it
            for at, close in enumerate(closes):
                self.decided(rows[at : at + 1], [close], positions, rules)
            return
        is_whole_step = instruments == list(range(len(self._latest.steps)))
        then = self._latest if is_whole_step else self._latest.of(instruments)
        held = [positions[at] for at in instruments]
        recorded = columns.confidences if rules >= RULES_OF_WEIGHTS else ()
        steps = list(columns.steps)
        now = then.after(steps, list(closes), list(columns.targets), columns.sides, columns.reasons, held, recorded)
        if is_whole_step:
            self._previous = then
            self._latest = now.copy()  # `widen` and `set_distances` change it in place.
        else:
            self._previous = self._previous.replaced(instruments, then)
            self._latest = self._latest.replaced(instruments, now)
        self._newest_step = max(self._newest_step, *steps)

    def fire(self, at: int, side: int, reason: int, rules: int = NEWEST_RULES) -> None:
        """Record that a position's stop has fired. This outlasts a withdrawal of the latest decision."""
        replaces_target = rules >= RULES_OF_TARGET_LIMITS
        self._latest = self._latest.stopped(at, side, reason, replaces_target=replaces_target)
        self._previous = self._previous.stopped(at, side, reason, replaces_target=replaces_target)

    def widen(self, at: int, high: int, low: int) -> None:
        """Extend the extremes of a position that `decided` has just recorded by those of its missed closes."""
        latest = self._latest
        if latest.sides[at] and 0 < low <= high:
            latest.highs[at], latest.lows[at] = max(latest.highs[at], high), min(latest.lows[at], low)

    def set_distances(self, at: int, distances: Distances) -> None:
        """Store the distances of a decision that `decided` has just recorded."""
        self._latest.distances[at] = distances

    def to_row(self) -> tuple[tuple[Any, ...], ...]:
        """Return plain values for the state hash and for snapshots; an empty tuple until the first decision."""
        return self._latest.to_rows() + self._previous.to_rows() if self._is_used else ()

    @classmethod
    def from_row(cls, row: Any, instruments: int) -> PositionTracks:
        """Undo `to_row`. Raises ValueError or TypeError for other values."""
        made = cls(instruments)
        if row:
            if len(row) != 2 * instruments:
                raise ValueError(f"damaged snapshot: {len(row)} position records; expected {2 * instruments}")
            made._latest = Tracks.from_rows(row[:instruments])
            made._previous = Tracks.from_rows(row[instruments:])
            made._is_used, made._newest_step = True, max(made._latest.steps + made._previous.steps)
        return made
