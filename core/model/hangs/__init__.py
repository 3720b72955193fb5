"""A cycle that is overdue, as monitors, recordings and results see it. Its names are untrusted text."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from core.model.traced_cycles import CycleCause


class HangState(StrEnum):
    OPEN = "open"
    ENDED = "ended"
    FAILED = "failed"
    """An exception ended the cycle, such as a timeout or Ctrl+C."""
    UNFINISHED = "unfinished"
    """The process or the measurement ended first."""


@dataclass(frozen=True, slots=True)
class Hang:
    process: str
    cycle: int | None
    """None outside timed cycles, or if the process could not report which cycle it was in."""
    started_ns: int
    """The start in Unix time."""
    ms: float
    """The age when the hang was last seen."""
    cause: CycleCause
    stack: tuple[str, ...] = ()
    """The place as `MODULE:FUNCTION:LINE`, followed by its callers; empty if unknown."""
    usual_ms: float | None = None
    """The median of the earlier cycles or, between cycles, of the earlier pauses; None if there were none."""
    state: HangState = HangState.OPEN

    @property
    def where(self) -> str:
        return self.stack[0] if self.stack else ""


def hangs_json(hangs: Iterable[Hang]) -> list[dict[str, Any]]:
    """Return the field `hangs` of `run --json` and `profile --json`."""
    return [
        {
            "cycle": each.cycle,
            "started_ns": each.started_ns,
            "ms": each.ms,
            "usual_ms": each.usual_ms,
            "state": each.state.value,
            "cause": each.cause.value,
            "process": each.process,
            "where": each.where or None,
            "callers": list(each.stack[1:]),
        }
        for each in hangs
    ]
