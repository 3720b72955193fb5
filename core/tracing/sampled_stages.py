"""Groups the samples of a leader's profile by stage.

Most of a node's work runs in callbacks and tasks of its event loop, so a stack rarely shows which span it serves. A
sample therefore belongs to the stage of its innermost frame that lies in one of the files of `SOURCES`.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from functools import lru_cache
from typing import Final

import msgspec

from core.tracing.stacks import FlameFrame, flame, fold, frame_file, package_roots, with_class


class SampledStage(StrEnum):
    ANALYSIS = "analysis"
    CONSENSUS = "consensus"
    ORDERS = "orders"
    NETWORK = "network"
    """QUIC, which carries votes, orders and telemetry alike."""
    OTHER = "other"


SOURCES: Final = {
    SampledStage.CONSENSUS: (
        "net/consensus/",
        "core/node/agreement.py",
        "core/node/judge.py",
        "core/node/opinions.py",
        "core/node/optimistic/",
        "core/state/entries.py",
        "core/strategy/judgement.py",
    ),
    SampledStage.ANALYSIS: ("core/strategy/", "core/market/feed.py", "core/node/live_prices.py", "core/node/live/"),
    SampledStage.ORDERS: ("core/node/execution.py", "core/node/orders/", "core/node/leadership/reports.py"),
    SampledStage.NETWORK: ("net/transport/",),
    SampledStage.OTHER: ("core/node/telemetry.py", "core/node/operators.py", "core/node/gossip.py"),
}
"""The files and folders of each stage. The first match counts."""


class _Session(msgspec.Struct):
    """The fields of pyinstrument's session that are read here."""

    frame_records: list[tuple[list[str], float]]
    start_call_stack: list[str]


def flame_by_stage(session_json: bytes) -> FlameFrame:
    """Build a flame graph from a `profile.pyisession`, with one frame per `SampledStage` directly below its root.

    Raises ValueError for a malformed session.
    """
    try:
        session = msgspec.json.decode(session_json, type=_Session)
    except msgspec.DecodeError as error:
        raise ValueError(f"cannot read the profile's samples: {error}") from None
    root = next(iter(package_roots(session.start_call_stack)), "")
    records = [
        ([_stage_of_stack(stack, root), *map(with_class, _without_event_loop(stack))], seconds)
        for stack, seconds in session.frame_records
    ]
    return flame(fold(records))


def _stage_of_stack(stack: Sequence[str], root: str) -> SampledStage:
    fallback = SampledStage.OTHER
    for frame in reversed(stack):
        file = frame_file(frame).removeprefix(root)
        if (stage := _stage_of_file(file)) is not None:
            return stage
        if file.startswith("kernels/"):  # numba reports a compiled kernel without its callers
            fallback = SampledStage.ANALYSIS
    return fallback


@lru_cache(maxsize=1_024)
def _stage_of_file(file: str) -> SampledStage | None:
    return next((stage for stage, sources in SOURCES.items() if file.startswith(sources)), None)


def _without_event_loop(stack: Sequence[str]) -> Sequence[str]:
    """Remove the frames of the thread and its event loop, but keep the last frame, which identifies an idle loop."""
    while len(stack) > 1 and frame_file(stack[0]).endswith(("<thread>", "asyncio/runners.py")):
        stack = stack[1:]
    return stack
