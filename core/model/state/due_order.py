"""An order that a bar's target still needs, as the nodes report it to the gateway (`core.model.state.due_targets`)."""

from __future__ import annotations

from typing import NamedTuple

from core.model.proposals import ProposalRow


class EntryTerms(NamedTuple):
    """What binds the repetition of an entry."""

    step: int
    """The entry may be repeated only until the close after this step."""
    target_lots: int
    """The signed position once the entry is complete."""
    worst_ticks: int
    """The highest price of a purchase, or the lowest of a short sale."""
    stop_ticks: int
    """The level of the position's stop; 0 without one."""
    last_report: int
    """The last execution report before the decision. A stop that fires after it ends the entry."""


class DueOrder(NamedTuple):
    """An order that would bring a position to its target now."""

    instrument: int
    side: int
    lots: int
    reason: int
    """A `Reason`."""
    entry: EntryTerms | None = None
    """None for an exit, which only reduces a position."""
    level_ticks: int = 0
    """The level of a take-profit, and so its worst price; 0 for any other order."""

    def covers(self, row: ProposalRow) -> bool:
        """Return whether this is an entry, and `row` stays within its step, quantity and price."""
        terms = self.entry
        if terms is None or (row.instrument, row.side, row.step) != (self.instrument, self.side, terms.step):
            return False
        return row.quantity <= self.lots and self.side * row.limit_price <= self.side * terms.worst_ticks


def is_entry(row: ProposalRow) -> bool:
    """Return whether a row of a `GatewayBatch` repeats an entry. Exits and stop orders name no target."""
    return row.target != 0
