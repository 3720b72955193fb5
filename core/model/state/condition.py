"""The injected condition in the replicated state."""

from __future__ import annotations

from dataclasses import dataclass

from core.model.conditions import OUTSIDE_VENUE, Condition
from core.model.state.signed_changes import ConditionChange


@dataclass(slots=True)
class InjectedCondition:
    """The condition that an operator chose last."""

    is_allowed: bool = True
    """False if orders go to an outside venue, where an injected delay would cost money."""
    condition: Condition = Condition.NONE
    signed_ns: int = 0
    """Timestamp of the last applied change; 0 if there was none. Older changes are ignored."""

    def apply(self, change: ConditionChange, operator_keys: dict[int, bytes]) -> str:
        """Apply a committed change. Return why it was refused, or an empty string."""
        if not change.is_signed(operator_keys):
            return "unauthorised change of the condition"
        if not self.is_allowed:
            return OUTSIDE_VENUE
        if change.signed_ns <= self.signed_ns:
            return "superseded by a newer change of the condition"
        self.condition = change.condition
        self.signed_ns = change.signed_ns
        return ""

    def to_row(self) -> tuple[str, int]:
        return self.condition.value, self.signed_ns
