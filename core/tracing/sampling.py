"""Samples a node's event loop and its strategies' threads with pyinstrument, on request of a monitor.

pyinstrument slows the loop 2-5 times while it samples, so the node leaves the cycles that ran meanwhile, and while the
profile was rendered, out of every statistic.
"""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, TypeAlias

from pyinstrument import Profiler
from pyinstrument.renderers import ConsoleRenderer, HTMLRenderer, SpeedscopeRenderer
from pyinstrument.session import Session as ProfileSession

from core.tracing.stacks import SEPARATOR, fold

INTERVAL_S = 0.001
SECONDS_MAX = 60.0

_Sample: TypeAlias = tuple[list[str], float]
"""A stack, outermost frame first, and its seconds."""
_IDLE_FILES: Final = ("asyncio/runners.py", "uvloop/__init__.py", "selectors.py")
"""Where the innermost Python frame is while the event loop waits."""
_profiles: Final[list[list[_Sample]]] = []
"""For each running profile, the samples from other threads."""


@contextmanager
def sampled_thread() -> Iterator[None]:
    """Add the block to the running profile, if there is one. pyinstrument samples only the thread that starts it."""
    if not _profiles:
        yield
        return
    profiler = Profiler(interval=INTERVAL_S, async_mode="disabled")
    profiler.start()
    try:
        yield
    finally:
        records = profiler.stop().frame_records
        for samples in _profiles[:]:
            samples += records


async def profile_loop(seconds: float, description: str) -> ProfileSession:
    """Sample the thread of the running event loop, and all `sampled_thread` blocks, for `seconds`.

    Starts and stops on that very thread, as pyinstrument asks. Raises ValueError for a duration out of bounds.
    """
    if not 0 < seconds <= SECONDS_MAX:
        raise ValueError(
            f"cannot profile for {seconds} s: the duration must be more than 0 and at most {SECONDS_MAX:g} s"
        )
    profiler = Profiler(interval=INTERVAL_S, async_mode="disabled")
    profiler.start(target_description=description)
    others: list[_Sample] = []
    _profiles.append(others)
    try:
        await asyncio.sleep(seconds)
    finally:
        _profiles[:] = [each for each in _profiles if each is not others]
        session = profiler.stop()
    if others:
        session.frame_records = _merged(session.frame_records, others[:])
        session.sample_count = len(session.frame_records)
    return session


def _merged(loop: list[_Sample], others: list[_Sample]) -> list[_Sample]:
    """Put the other threads' samples in place of the time that the loop waited for them, so that none counts twice."""
    idle = [_is_idle(stack) for stack, _ in loop]
    idle_s = sum(seconds for (_, seconds), is_idle in zip(loop, idle, strict=True) if is_idle)
    left = max(0.0, 1.0 - sum(seconds for _, seconds in others) / idle_s) if idle_s else 0.0
    scaled = [
        (stack, seconds * left if is_idle else seconds) for (stack, seconds), is_idle in zip(loop, idle, strict=True)
    ]
    return [sample for sample in (*scaled, *others) if sample[1] > 0.0]


def _is_idle(stack: list[str]) -> bool:
    files = (frame.split(SEPARATOR)[1] for frame in reversed(stack) if SEPARATOR in frame)
    return next((file for file in files if not file.startswith("<")), "").endswith(_IDLE_FILES)


def render(session: ProfileSession) -> dict[str, bytes]:
    """HTML, speedscope, text, folded stacks and session files by name. Takes seconds: call it off the event loop."""
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "profile.pyisession"
        session.save(str(path))
        saved = path.read_bytes()
    # Without this option speedscope would lose every frame under 0.2 % of the time.
    speedscope = SpeedscopeRenderer(processor_options={"filter_threshold": 0})
    return {
        "profile.html": HTMLRenderer().render(session).encode(),
        "profile.speedscope.json": speedscope.render(session).encode(),
        "profile.txt": ConsoleRenderer(unicode=True, color=False).render(session).encode(),
        "profile.pyisession": saved,
        "profile.folded": fold(session.frame_records),
    }
