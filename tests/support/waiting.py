"""How tests wait for a fact: `until` in a coroutine, and `block_until` outside an event loop.

Wait for a fact, such as a log index, and never for a pause. The timeout only ends a test that has already failed, so it
is generous, and no assertion should depend on it.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable, Iterator

TIMEOUT_S = 60.0
NO_TIMEOUT = math.inf
"""For a wait that its caller limits or cancels."""
FIRST_PAUSE_S = 0.001
USUAL_PAUSE_S = 0.02
NO_TIMEOUT_PAUSE_S = 0.1
CHECKS_MAX = 50_000
"""A wait for days of virtual time makes longer pauses, so that it checks its condition about this often."""

Description = str | Callable[[], str]
"""What a test waits for. A function is called only after the timeout, so it can describe the state at that time."""


async def until(
    condition: Callable[[], object],
    timeout_s: float = TIMEOUT_S,
    what: Description = "",
    *,
    every_s: float = USUAL_PAUSE_S,
) -> float:
    """Wait until `condition` is true, and return the seconds that this took on the event loop's clock.

    The pauses between checks grow to `every_s`. Raise it for a condition that is costly to check.
    """
    clock = asyncio.get_running_loop().time
    began_s = clock()
    for pause_s in _pauses(condition, clock, timeout_s, what, every_s=every_s):
        await asyncio.sleep(pause_s)
    return clock() - began_s


def block_until(condition: Callable[[], object], timeout_s: float = TIMEOUT_S, what: Description = "") -> None:
    """Block the calling thread until `condition` is true."""
    for pause_s in _pauses(condition, time.monotonic, timeout_s, what):
        time.sleep(pause_s)


def _pauses(
    condition: Callable[[], object],
    clock: Callable[[], float],
    timeout_s: float,
    what: Description,
    every_s: float = USUAL_PAUSE_S,
) -> Iterator[float]:
    """Yield the length of a pause for as long as `condition` is false. Raises AssertionError after the timeout."""
    deadline_s = clock() + timeout_s
    longest_pause_s = max(every_s, timeout_s / CHECKS_MAX)
    if timeout_s == NO_TIMEOUT:
        longest_pause_s = max(every_s, NO_TIMEOUT_PAUSE_S)
    pause_s = FIRST_PAUSE_S
    while not condition():
        if clock() > deadline_s:
            description = what() if callable(what) else what
            raise AssertionError(f"{description or 'the condition'}: not within {timeout_s:g} s")
        yield pause_s
        pause_s = min(2 * pause_s, longest_pause_s)
