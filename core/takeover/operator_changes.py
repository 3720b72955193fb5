"""Decides which of an operator's changes of limits and parameters outlast a session. No I/O.

A lowered limit carries over from an interrupted session, as a halt does. Every other change is dropped, and named.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from core.state.limits import Limits


@dataclass(frozen=True, slots=True, kw_only=True)
class OperatorChanges:
    """The values, by name, in which a session's last state differs from its settings.

    A limit is in basis points if its name ends in `_bps`, otherwise in the quote currency. A lower one is stricter.
    """

    lowered_limits: dict[str, float] = field(default_factory=dict)
    raised_limits: dict[str, float] = field(default_factory=dict)
    parameters: dict[str, float] = field(default_factory=dict)


class CarriedLimits:
    """The limits with which a new session starts."""

    def __init__(
        self, limits: Limits, parameters: Mapping[str, float], *, quantum: float, warn: Callable[[str], None]
    ) -> None:
        """`limits` and `parameters` are those of the new session's settings."""
        self.limits = limits
        self._parameters = parameters
        self._quantum = quantum
        self._warn = warn

    def take(self, changes: OperatorChanges, session: str, *, why_not: str) -> None:
        """Apply an earlier session's lowered limits, unless `why_not` has a reason, and name what is dropped."""
        carried = {name: value for name, value in changes.lowered_limits.items() if self._excess(name, value) > 0}
        if carried and why_not:
            self._warn(f"session {session} had {_listed(carried)}, which does not carry over: {why_not}")
        elif carried:
            self._lower(carried)
            self._warn(
                f"this session keeps {_listed(carried)}, as in the interrupted session {session}; "
                "`tradetui limits` changes that"
            )
        others = changes.lowered_limits | changes.raised_limits
        dropped = {name: value for name, value in others.items() if name not in carried and self._excess(name, value)}
        dropped |= {name: value for name, value in changes.parameters.items() if value != self._parameters.get(name)}
        if dropped:
            self._warn(f"session {session} had {_listed(dropped)}, which does not carry over")

    def _lower(self, values: Mapping[str, float]) -> None:
        units = {name: self._in_units(name, value) for name, value in values.items()}
        gross_max = units.get("gross_exposure_max", self.limits.gross_exposure_max)
        units["gross_exposure_soft"] = min(units.get("gross_exposure_soft", self.limits.gross_exposure_soft), gross_max)
        self.limits = replace(self.limits, **units)

    def _excess(self, name: str, value: float) -> int:
        """Return by how many units the new session's limit exceeds `value`."""
        limit: int = getattr(self.limits, name)
        return limit - self._in_units(name, value)

    def _in_units(self, name: str, value: float) -> int:
        return round(value) if name.endswith("_bps") else max(1, round(value / self._quantum))


def _listed(values: Mapping[str, float]) -> str:
    return ", ".join(f"{name} = {value:,.10g}" for name, value in values.items())
