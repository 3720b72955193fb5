"""Counts a strategy's steps, and reports its first faults and printed lines as events."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from core.model.records import Severity
from core.model.text.plain_text import without_controls
from core.strategy.load import FAULT_CHARACTERS_MAX

LINES_TOLD: Final = 10
"""Maximum number of a strategy's printed lines, and of its different faults, shown in the event log."""


class StrategyNotices:
    """Every node counts faults and lines. They are the same on all nodes, so only the leader passes `tell=True`."""

    def __init__(self, name: str, event: Callable[[Severity, str], None]) -> None:
        self._name = name
        self._event = event
        self._told: set[str] = set()
        self.fault = ""
        """The latest fault."""
        self.printed_lines = 0
        self.steps = 0
        self.silent_steps = 0
        """The number of steps at which the strategy failed."""
        self._silent_at: int | None = None
        """The step of the latest call, if that failed."""

    def note_call(self, step: int, *, has_failed: bool) -> None:
        """Count a call. The repetition of a failed call replaces it, so that a step that recovers is no failure."""
        if step == self._silent_at:
            self.silent_steps -= 1
        else:
            self.steps += 1
        self.silent_steps += has_failed
        self._silent_at = step if has_failed else None

    def note_fault(self, fault: str, *, tell: bool) -> None:
        self.fault = fault
        if tell and fault not in self._told and len(self._told) < LINES_TOLD:
            self._told.add(fault)
            self._event(
                Severity.ERROR,
                f"{fault}; whenever this happens, the strategy gives no signals and positions stay unchanged",
            )

    def note_prints(self, first_lines: Sequence[str], count: int, *, tell: bool) -> None:
        """Note `count` more printed lines, which begin with `first_lines`."""
        if tell:
            for line in first_lines[: max(0, LINES_TOLD - self.printed_lines)]:
                self._event(Severity.INFO, f"{self._name} prints: {without_controls(line)[:FAULT_CHARACTERS_MAX]}")
        self.printed_lines += count
