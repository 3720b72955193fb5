"""Gives each stage of a profile the time that it takes without sampling.

pyinstrument slows Python code, but neither compiled code nor the disk nor the network, so it shifts the stages' shares.
The span timers own those shares. The samples only divide each stage.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from core.observe.client.profile.join import Place
from core.timing.stacks import Level

SLOWDOWN_MAX: Final = 4.0
"""Sampling is taken to slow computing by at most this factor. Any further difference is spread over the waits too."""
ABSENT: Final = Level.LEAF.frame("[not in the sampled cycles]")


def scaled(sampled_ms: Mapping[Place, float], stages_ms: Mapping[str, float], leader: str) -> dict[Place, float]:
    """Scale a cycle's times so that each stage takes its time in `stages_ms`, shortening its computing first."""
    result: dict[Place, float] = {}
    for stage, usual_ms in stages_ms.items():
        parts = {place: ms for place, ms in sampled_ms.items() if place.stage == stage and ms > 0}
        if not parts:
            result[Place(stage, leader, (ABSENT,), is_slowed=False)] = usual_ms
            continue
        slowed_ms = sum(ms for place, ms in parts.items() if place.is_slowed)
        waits_ms = sum(ms for place, ms in parts.items() if not place.is_slowed)
        factor = min(max((usual_ms - waits_ms) / slowed_ms, 1 / SLOWDOWN_MAX), 1.0) if slowed_ms else 1.0
        rest = usual_ms / (factor * slowed_ms + waits_ms)
        result |= {place: ms * rest * (factor if place.is_slowed else 1.0) for place, ms in parts.items()}
    return result
