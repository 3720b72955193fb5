"""Stack samples that the program's threads take themselves, when they enter or leave one of the user's functions.

The probe's thread needs the interpreter lock to take a sample, and gets it only when the program waits or has computed
for a whole switch interval. Alone, it would never see a shorter computation that is followed by a wait.
"""

from __future__ import annotations

import sys
from _thread import get_ident as thread_id
from collections import deque, namedtuple

from .spans import Call, Cycle, get_call, now_ns
from .stacks import Frame, stack_from

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection
    from types import CodeType
    from typing import Any

    Place = tuple[CodeType, dict[str, Any], int]

NEVER_NS = 1 << 62

Chain = namedtuple("Chain", "places spans is_inside whole awaits_work", defaults=[False])
"""The stack of a thread or task. It holds no frame, which would keep the program's variables alive.

`places` are the code, globals and line of each frame, outermost first. If the stack works for a cycle (`is_inside`), it
begins at the cycle's frame, or continues `spans`: the cycle and the stages that handed the work over. `whole` has
the places of all frames. A task `awaits_work` if it waits for other tasks or for a thread.
"""


def chain_of(frames: list[Frame], cycles: Collection[Cycle], call: Call | None) -> Chain:
    """Describe `frames`, outermost first. `call` is the call for which they work, if they are not the cycle's own."""
    marked = {cycle.frame_id: cycle.stand_in for cycle in cycles}
    places = [(frame.f_code, frame.f_globals, frame.f_lineno or 0) for frame in frames]
    for index, frame in enumerate(frames):
        if frame.id in marked or places[index][0].co_name == "whole_cycle":
            code, namespace, line = places[index]
            return Chain([(marked.get(frame.id) or code, namespace, line), *places[index + 1 :]], (), True, places)
    if call is not None and call.cycle.is_open:
        return Chain(places, (call.cycle.span, *call.node.path), True, places[:])
    return Chain(places, (), False, places[:])


class Points:
    """The schedule of samples. Whichever thread first notices that a sample is due takes it."""

    def __init__(self, cycles: Collection[Cycle]) -> None:
        self._cycles = cycles
        self.period_ns = 1
        self.next_ns = NEVER_NS
        self.due_ns = NEVER_NS
        """Equals `next_ns` while the program's threads are to take samples, and is otherwise `NEVER_NS`."""
        self.taken: deque[tuple[int, int, Chain, int, bool]] = deque(maxlen=2_000)
        """The time that each sample stands for, its thread, its stack, its time, and whether a cycle was open."""
        self._seed = 1

    def jitter(self) -> float:
        """Return a random factor from 0.5 to 1.5, without touching the program's generators."""
        self._seed = self._seed * 48_271 % 2_147_483_647
        return 0.5 + self._seed / 2_147_483_647

    def claim_ns(self, now: int) -> int:
        """Return the time that a sample taken at `now` stands for, 0 if none is due, and schedule the next."""
        period_ns, next_ns = self.period_ns, self.next_ns
        claimed_ns = max((now - next_ns) // period_ns + 1, 0) * period_ns
        self.next_ns = next_ns + claimed_ns
        if self.due_ns != NEVER_NS:
            self.due_ns = self.next_ns
        return claimed_ns

    def take(self, depth: int, knows_line: bool = False) -> None:
        """Sample the calling thread's stack without its innermost `depth` frames, not counting this method's."""
        frames = stack_from(sys._getframe(1))[depth:]
        chain = chain_of(frames[::-1], list(self._cycles), get_call())
        if not knows_line:  # The sample fell due on some earlier line of the innermost function.
            chain.places[-1:] = [(code, namespace, 0) for code, namespace, _ in chain.places[-1:]]
        self.add(chain)

    def add(self, chain: Chain) -> None:
        if claimed_ns := self.claim_ns(now := now_ns()):
            self.taken.append((claimed_ns, thread_id(), chain, now, chain.is_inside or bool(self._cycles)))
