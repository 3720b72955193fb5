"""What a monitor gathers from the members for one profile, and the summary that is exported with the result."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

import msgspec

from core.model.text.plain_text import counted, duration
from core.timing.clocks import MemberClock
from core.timing.profile.messages import SampledCycle

SUMMARY_FIELD: Final = "tradetui"
"""The field of a `profile.pyisession` that holds the `ProfileSummary`."""


class Unsampled(StrEnum):
    """Why a process has no samples."""

    SILENT = "no response"
    REFUSED = "refused"
    """It is being profiled for another monitor, takes another operator to be in control, or has restarted."""
    MALFORMED = "malformed samples"


class UsualCycle(msgspec.Struct, frozen=True):
    """The mean of the cycles that screen 1 showed before the profile."""

    cycles: int
    stages_ms: dict[str, float]
    """The time of each of `core.observe.analysis.stages.STAGES`."""
    decisions: float


class Gathered(msgspec.Struct, frozen=True, kw_only=True):
    """The dicts are keyed by peer id. What the members sent is still packed, and is checked only when it is used."""

    leader: int
    gateway: int
    names: dict[int, str]
    toggles: dict[str, bool | str]
    cycles: list[SampledCycle]
    usual: UsualCycle | None
    clocks: dict[int, MemberClock]
    excerpts: list[dict[int, bytes]]
    """For each of `cycles`, the packed `Excerpt` of each process."""
    samples: dict[int, bytes]
    """The compressed `ProcessSamples` of each process."""
    unsampled: dict[int, Unsampled]
    former_leader: str = ""
    """The name of the leader under which the profile began, if it had to restart under another."""


class ProfileSummary(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a profile of the cycle. Times are means for one cycle."""

    cycles: int
    toggles: dict[str, bool | str]
    """The toggles under which those cycles ran."""
    decisions: int
    """The number of decisions for which the profile's whole time stands."""
    sampled_ms: float
    unsampled_ms: float | None
    """The time to which the profile is scaled; None if too few cycles had run before it, so that it is not scaled."""
    not_sampled: dict[str, str]
    """Why processes have no samples, by name."""
    former_leader: str = ""
    """The name of the leader under which the profile began, if it had to restart under another."""

    def describe(self) -> str:
        """Return a sentence on the cycle's time with and without sampling."""
        if not self.cycles:
            return "No cycle ran while sampling"
        sampled = f"Cycle: {duration(self.sampled_ms)} sampled ({counted(self.cycles, 'cycle')})"
        if self.unsampled_ms is None:
            return f"{sampled}. Too few ran before to compare"
        return f"{sampled}, scaled by stage to {duration(self.unsampled_ms)} unsampled"

    def warnings(self) -> list[str]:
        """Return a sentence on a restart, and one on the processes without samples, where they apply."""
        sentences = []
        if self.former_leader:
            sentences.append(f"The profile restarted under a new leader, because {self.former_leader} no longer led")
        if missing := ", ".join(f"{name} ({reason})" for name, reason in self.not_sampled.items()):
            sentences.append(f"Not sampled: {missing}")
        return sentences


class _Session(msgspec.Struct):
    summary: ProfileSummary | None = msgspec.field(default=None, name=SUMMARY_FIELD)


def summary_of(session_json: bytes) -> ProfileSummary | None:
    """Return the summary in a `profile.pyisession`; None for the profile of a program. Raises ValueError."""
    return msgspec.json.decode(session_json, type=_Session).summary
