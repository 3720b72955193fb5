"""Decides which limits and parameters of earlier sessions a new session starts with. No I/O.

Each lasts until the user edits its setting. A limit that nobody has set follows from the starting equity, so it is also
derived again when the user changes what the bot may use or `default_limits`, or merges two bots.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from math import inf
from typing import Final

from core.model.state.limits import Limits, limit_in_units, limit_text, limits_in_money
from core.session.settings import Settings
from core.session.strategy_source import parse_parameters

_SETTINGS_OF_LIMIT: Final = {
    "gross_exposure_soft": ("gross_exposure_max",),
    "critical_notional": (),
    "short_max_bps": ("short_max_bps", "account"),
}
"""The settings that define a limit, unless that is the one setting with its name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Controls:
    """The limits and parameters with which a session ended."""

    settings: Settings
    limits: dict[str, float]
    """In the units of their settings. A lower one is stricter."""
    operator_limits: frozenset[str] = frozenset()
    """The names of the limits that an operator has set, in that session or in one before it."""
    parameters: dict[str, float] = field(default_factory=dict)
    """The values that an operator has set."""


class CarriedControls:
    """The limits and parameters with which a new session starts, and notices that explain them."""

    def __init__(
        self, settings: Settings, own: Limits, earlier: Mapping[str, Controls], *, quantum: float, is_resized: bool
    ) -> None:
        """`own` are the limits of `settings`. `earlier` is keyed by session name, last active first.

        `is_resized` is whether the user has changed what the bot may use.
        """
        self._settings = settings
        self._quantum = quantum
        self.notices: list[str] = []
        self.parameters: dict[str, float] = {}
        """The operators' values."""
        self._operator_limits: dict[str, int] = {}
        for session, controls in earlier.items():
            self._take_operator_changes(session, controls)
        defaults = {}
        newest = next(iter(earlier.values()), None)
        if newest is not None and newest.settings.default_limits == settings.default_limits and not is_resized:
            names = (name for name in newest.limits if name not in newest.operator_limits)
            defaults = {name: self._in_units(name, newest) for name in names if not self._is_edited(name, newest)}
        values = defaults | self._operator_limits
        gross_max = values.get("gross_exposure_max", own.gross_exposure_max)
        values["gross_exposure_soft"] = min(values.get("gross_exposure_soft", own.gross_exposure_soft), gross_max)
        self.limits = replace(own, **values)

    @property
    def default_limits(self) -> dict[str, float]:
        """The value of `Takeover.default_limits`."""
        values = limits_in_money(self.limits, self._quantum)
        # JSON has no infinity, and an absent limit always follows from the settings.
        return {name: value for name, value in values.items() if name not in self._operator_limits and value != inf}

    def _take_operator_changes(self, session: str, controls: Controls) -> None:
        kept: dict[str, float] = {}
        replaced: dict[str, float] = {}
        for name in sorted(controls.operator_limits):
            units = self._in_units(name, controls)
            if self._is_edited(name, controls):
                replaced[name] = controls.limits[name]
            elif name not in self._operator_limits or units < self._operator_limits[name]:
                kept[name] = controls.limits[name]
                self._operator_limits[name] = units
        if kept:
            self.notices.append(f"keeping {_listed(kept)} from session {session}; `tradetui limits` changes that")

        before = parse_parameters(controls.settings.strategy_parameters)
        now = parse_parameters(self._settings.strategy_parameters)
        kept = {}
        for name, value in controls.parameters.items():
            if before.get(name) != now.get(name):
                replaced[name] = value
            elif name not in self.parameters:
                kept[name] = value
        self.parameters |= kept
        if kept:
            self.notices.append(f"keeping {_listed(kept)} from session {session}; `tradetui parameters` changes that")
        if replaced:
            self.notices.append(f"your edited settings replace {_listed(replaced)} of session {session}")

    def _is_edited(self, limit: str, controls: Controls) -> bool:
        names = _SETTINGS_OF_LIMIT.get(limit, (limit,))
        return any(getattr(self._settings, name) != getattr(controls.settings, name) for name in names)

    def _in_units(self, name: str, controls: Controls) -> int:
        units = limit_in_units(name, controls.limits[name], self._quantum)
        return units if name.endswith("_bps") else max(1, units)


def _listed(values: Mapping[str, float]) -> str:
    return ", ".join(f"{name} = {limit_text(value)}" for name, value in values.items())
