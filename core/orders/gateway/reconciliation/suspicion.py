"""Decides when a difference in an exchange's balances cannot come from their lag. No I/O.

A reading of the balances may lack the fills of the last `HISTORY_LAG_MS_MAX`, so two readings that are further apart
never lack the same fill. They can still show the same difference, if each lacks one of two equal fills. A difference
is therefore certain only once no kind of fill has occurred in every period between its readings. An idle swarm needs
two readings, and a trading one usually three.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from core.exchanges.connectors.connector import Balances
from core.model.orders.reports import ExecutionReport, OrderUpdate


class _FillKind(NamedTuple):
    """What equal fills have in common. The quantity is left out, because several fills can add up to another."""

    instrument: int
    side: int
    price_ticks: int


class Suspicion:
    """A difference that every reading since the first has shown."""

    def __init__(self, difference: Balances, *, now_s: float, sequence: int) -> None:
        self.difference = difference
        self.sequence = sequence
        """The number of the journal's last report when the current period began."""
        self.period_began_s = now_s
        self._recurring: set[_FillKind] | None = None
        """The kinds of fill that occurred in every period; None until the first period has ended."""

    def confirm(self, reports: Sequence[ExecutionReport], *, now_s: float) -> bool:
        """End a period that has outlasted the lag, and return whether the difference is now certain.

        `reports` are those after `sequence`.
        """
        fills = [each for each in reports if isinstance(each, OrderUpdate) and each.last_quantity]
        kinds = {_FillKind(each.instrument, each.side, each.last_price_ticks) for each in fills}
        self._recurring = kinds if self._recurring is None else kinds & self._recurring
        self.period_began_s = now_s
        self.sequence += len(reports)
        return not self._recurring
