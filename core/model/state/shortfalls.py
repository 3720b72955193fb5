"""Counts the lots that left each long position without a sale, so that they are not simply bought again.

An exchange may take its commission in the bought coin, or move coins into savings by itself. The position is then below
its target although no signal has changed.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

from core.model.proposals import STOP_REASONS, ProposalRow

DRAINED_PERCENT: Final = 10
"""A position that has lost this share to transfers is *drained*: it raises an alert, and nothing is added to it."""


class Shortfall(NamedTuple):
    commission_lots: int = 0
    """The commission of the last filled purchase."""
    transferred_lots: int = 0
    """Withdrawals minus deposits since the signal began."""
    is_drained: bool = False

    @property
    def lots(self) -> int:
        return self.commission_lots + self.transferred_lots


_NONE: Final = Shortfall()


class Shortfalls:
    """The part of `SwarmState` that remembers each instrument's `Shortfall` while its signal lasts."""

    def __init__(self, rows: Iterable[Any] = ()) -> None:
        """`rows` is a result of `to_rows`. Raises TypeError or ValueError for other values."""
        self.by_instrument: Mapping[int, Shortfall] = {
            int(at): Shortfall(int(commission), int(transferred), bool(is_drained))
            for at, commission, transferred, is_drained in rows
        }
        """Each change replaces this mapping, so a reader may keep it."""

    def __bool__(self) -> bool:
        return bool(self.by_instrument)

    def to_rows(self) -> list[tuple[int, ...]]:
        """Return plain values for the state hash and for snapshots."""
        return [(at, *map(int, each)) for at, each in sorted(self.by_instrument.items())]

    @property
    def drained(self) -> dict[int, int]:
        """The lots that each drained instrument has lost."""
        return {at: each.transferred_lots for at, each in sorted(self.by_instrument.items()) if each.is_drained}

    def filled(self, at: int, commission_lots: int) -> None:
        """Record a filled order. It was planned with the previous commission in view, so that no longer counts."""
        self._set(at, self.by_instrument.get(at, _NONE)._replace(commission_lots=commission_lots))

    def transferred(self, at: int, lots: int, held_after: int) -> None:
        """Record a deposit, or with negative `lots` a withdrawal, that leaves a position of `held_after` lots."""
        before = self.by_instrument.get(at, _NONE)
        missing = max(before.transferred_lots - lots, 0)
        is_drained = missing > 0 and 100 * missing >= DRAINED_PERCENT * (held_after + missing)
        self._set(at, Shortfall(before.commission_lots, missing, is_drained))

    def decided(self, rows: Iterable[ProposalRow]) -> None:
        """Forget the instruments of which these decisions no longer want a long position."""
        for row in rows:
            if row.target <= 0 and row.reason not in STOP_REASONS:
                self._set(row.instrument, _NONE)

    def allow_purchases(self) -> None:
        """Let whatever was withdrawn be bought again."""
        for at, each in self.by_instrument.items():
            self._set(at, Shortfall(each.commission_lots))

    def _set(self, at: int, shortfall: Shortfall) -> None:
        if shortfall.lots:
            self.by_instrument = {**self.by_instrument, at: shortfall}
        elif at in self.by_instrument:
            self.by_instrument = {other: each for other, each in self.by_instrument.items() if other != at}
