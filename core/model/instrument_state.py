"""Whether an instrument of a live market is traded, and if not, why.

The log carries the cause in place of the instrument's bar (`core.model.proposals.absent_bar`), so the nodes agree on it
exactly as they agree on prices. Causes are numbers: no text from an exchange or from a leader enters the log.
"""

from __future__ import annotations

from enum import IntEnum, StrEnum
from typing import Final

from core.model.market.symbol_rules import DELISTED


class InstrumentState(StrEnum):
    TRADING = "trading"
    LATE = "late"
    HALTED = "halted"
    DELISTED = "delisted"


class Cause(IntEnum):
    """Why an instrument is not traded at a step. The log stores these numbers: never reuse one."""

    NONE = 0
    NO_BAR = 1
    DELISTED = 2
    INACTIVE = 3
    """Any exchange status that this enumeration does not list."""
    HALT = 4
    BREAK = 5
    END_OF_DAY = 6
    CANCEL_ONLY = 7

    @property
    def state(self) -> InstrumentState:
        return _STATES.get(self, InstrumentState.HALTED)

    @property
    def reason(self) -> str:
        """The cause in words, for messages; empty for an instrument that trades."""
        return _REASONS.get(self, f"the exchange reports the status {self.name}")

    @classmethod
    def of_status(cls, obstacle: str) -> Cause:
        """Convert an exchange's status for a symbol (`Listing.obstacle`) to a cause. An empty status gives NONE."""
        return _STATUSES.get(obstacle, cls.INACTIVE) if obstacle else cls.NONE


_STATES: Final = {
    Cause.NONE: InstrumentState.TRADING,
    Cause.NO_BAR: InstrumentState.LATE,
    Cause.DELISTED: InstrumentState.DELISTED,
}
_STATUSES: Final = {each.name: each for each in (Cause.HALT, Cause.BREAK, Cause.END_OF_DAY, Cause.CANCEL_ONLY)}
_STATUSES[DELISTED] = Cause.DELISTED
_REASONS: Final = {
    Cause.NONE: "",
    Cause.NO_BAR: "its bars do not arrive in time",
    Cause.DELISTED: "the exchange no longer lists it",
    Cause.INACTIVE: "the exchange reports that it is not trading",
}
