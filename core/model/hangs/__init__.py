"""A cycle that is overdue, as monitors, recordings and results see it. Its names are untrusted text."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Any, Final

from core.model.traced_cycles import CycleCause

SERIOUS_MS: Final = 10_000.0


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
    longest_ms: float | None = None
    """The longest of the times that `usual_ms` is based on."""
    is_pause: bool = False
    """Whether the program waits for its next cycle, as it does on a dead feed or in a quiet market."""
    is_on_pipe: bool = False
    """Whether it is blocked on a pipe whose other end is unknown."""

    @property
    def where(self) -> str:
        return self.stack[0] if self.stack else ""

    @property
    def is_serious(self) -> bool:
        """Whether it is more than a brief stall, of which a busy machine has many."""
        return self.ms >= SERIOUS_MS or self.state is HangState.UNFINISHED


def final_hangs(hangs: Iterable[Hang]) -> list[Hang]:
    """Return the hangs of a measurement that has ended, so that none of them is open."""
    return [replace(each, state=HangState.UNFINISHED) if each.state is HangState.OPEN else each for each in hangs]


def hangs_json(hangs: Iterable[Hang]) -> list[dict[str, Any]]:
    """Return the field `hangs` of the JSON results."""
    return [
        {
            "cycle": each.cycle,
            "started_ns": each.started_ns,
            "ms": each.ms,
            "usual_ms": each.usual_ms,
            "state": each.state.value,
            "is_pause": each.is_pause,
            "cause": each.cause.value,
            "process": each.process,
            "where": each.where or None,
            "callers": list(each.stack[1:]),
        }
        for each in final_hangs(hangs)
    ]
