"""Every reason for which an instrument was not traded as its signal suggests, with the setting behind it."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, StrEnum
from typing import Final, TypeAlias

from core.model.cuts import Cut
from core.model.instrument_state import Cause
from core.model.proposals import Veto
from core.model.trade_changes import CUT, ChangeCount, kind_of_veto


class Idle(Enum):
    """Why nothing, or nothing more, was ordered. The value is the explanation."""

    NO_SIGNAL = "the strategy gave no signal"
    WARM_UP = "the strategy waits for as many bars as its history needs"
    ZERO_SIZE = "the position's size is 0: the strategy set it so, or the price has not moved yet"
    ZERO_WEIGHT = "the strategy gave this instrument a weight of 0"
    AT_TARGET = "the position is already at its target"
    SAME_WEIGHTS = "the weights have not changed, so the position stays as the last rebalance left it"
    OPEN_ORDER = "an earlier order, not yet booked as filled, covers the difference"
    OPEN_PURCHASE = "a spot account cannot sell what an open order has yet to buy"
    STRATEGY_ERROR = "the strategy failed at this step"
    NOT_RECORDED = "only the node that led this step knows the reason"
    NO_MODEL = "the position is held, because the strategy had no fitted model for this step"


class Exit(Enum):
    """A rule that closes a position or keeps it flat, named like its `Reason`. The value is the explanation."""

    STOP_LOSS = "the stop loss was reached"
    TAKE_PROFIT = "the profit target was reached"
    TRAILING_STOP = "the trailing stop was reached"
    END_OF_LAP = "the recorded prices end here, so every position is closed"
    FLATTEN = "an operator asked to close the position"
    DELISTED = "the instrument's recorded prices have ended, so its position is closed at the last price"


class End(StrEnum):
    """Why an accepted order was not filled completely. The value is a short name."""

    GATEWAY = "refused by the gateway"
    VENUE = "rejected by the venue"
    EXPIRED = "expired"
    CANCELLED = "cancelled"
    IN_DOUBT = "in doubt"


Code: TypeAlias = Idle | Exit | Cause | Cut | Veto | End

_SETTINGS: Final[dict[Idle | Exit, str]] = {
    Idle.WARM_UP: "Strategy.history",
    Idle.SAME_WEIGHTS: "Weights(rebalance=…, tolerance=…)",
    Exit.STOP_LOSS: "Targets(stop_loss=…)",
    Exit.TAKE_PROFIT: "Targets(take_profit=…)",
    Exit.TRAILING_STOP: "Targets(trailing_stop=…)",
    Exit.FLATTEN: "tradetui resume",
}
_END_MEANINGS: Final = {
    End.GATEWAY: "the gateway denied the order",
    End.VENUE: "the venue rejected the order",
    End.EXPIRED: "the order expired before it was filled",
    End.CANCELLED: "the order was cancelled before it was filled",
    End.IN_DOUBT: "the order may or may not have reached the venue",
}


@dataclass(frozen=True, slots=True)
class Why:
    """One reason, with its wording."""

    code: Code
    """Compare it with `is`: members of `Cut`, `Veto` and `Cause` are equal if their numbers are."""
    name: str
    """A few words for a table, such as `order limit`."""
    meaning: str
    """A clause for a sentence, such as `the order was capped at 95 % of its limit`."""
    setting: str = ""
    """The settings, limit or command that control the reason; empty if there are none."""
    message: str = ""
    """The words of the gateway, the venue or the strategy's error, if known."""


def why(code: Code) -> Why:
    """Return the wording of a reason."""
    name = code.name.lower().replace("_", " ")
    if isinstance(code, Idle | Exit):
        return Why(code, name, code.value, _SETTINGS.get(code, ""))
    if code is End.GATEWAY:  # Its value is stored in recordings, so it cannot be reworded.
        return Why(code, "denied by the gateway", _END_MEANINGS[code])
    if isinstance(code, End):
        return Why(code, code.value, _END_MEANINGS[code])
    if isinstance(code, Cause):
        return Why(code, f"no bar: {code.state}", code.reason)
    kind = CUT if isinstance(code, Cut) else kind_of_veto(name)
    change = ChangeCount(kind, name, 1)
    return Why(code, name, change.meaning, change.setting)
