"""The state of a swarm, as encoded in the supervisor's `phase` text.

The text is stored in `swarm.json` and in recordings, so its form is fixed: a `RunState` word, optional details, then
notes that each follow a semicolon. Examples are `starting nodes`, `failed: node-1 keeps dying` and
`running; compiling kernels 3 of 8`.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

COMPILING: Final = "compiling kernels"
"""Start of the note that the supervisor adds while it compiles kernels."""
KILLED_PHASE: Final = "stopped: the swarm was killed, or its machine went down"
"""The phase with which the replay of a killed session ends."""


class RunState(StrEnum):
    UNKNOWN = "unknown"
    """No supervisor reports a phase, as for a swarm on other hosts."""
    STARTING = "starting"
    RUNNING = "running"
    STOPPING = "stopping"
    STOPPED = "stopped"
    FAILED = "failed"

    @classmethod
    def of(cls, phase: str) -> RunState:
        return next((state for state in cls if phase.startswith(state)), cls.UNKNOWN)


def stop_text(phase: str) -> str:
    """Return how a swarm ended whose state is `STOPPED`."""
    return phase.removeprefix("stopped: ") if phase == KILLED_PHASE else "the swarm was stopped"


def is_compiling(phase: str) -> bool:
    return COMPILING in phase
