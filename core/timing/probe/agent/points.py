"""Stack samples that the program's threads take themselves, when they enter or leave one of the user's functions.

The probe's thread needs the interpreter lock to take a sample, and gets it only when the program waits or has computed
for a whole switch interval. Alone, it would never see a shorter computation that is followed by a wait.
"""

from __future__ import annotations

from _thread import get_ident as thread_id
from collections import deque, namedtuple
from functools import partial
from itertools import accumulate, chain, repeat, takewhile
from operator import attrgetter

from .hooking.atomic import CALL, FRAME, as_subscript, atomic
from .spans import NO_SPAN, Call, Cycle, get_call, now_ns
from .stacks import Frame

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection
    from types import CodeType
    from typing import Any

    Place = tuple[CodeType, dict[str, Any], int]

NEVER_NS = 1 << 62
SAMPLES_MAX = 2_000
SKIPPED = Cycle(NO_SPAN)
"""Holds the `frame_id` of the running cycle between two bursts, which has no `Cycle` of its own."""

_F_BACKS = repeat("f_back")
_JOINED = as_subscript(chain.from_iterable)
_FOLLOWED = as_subscript(partial(accumulate, func=getattr))
_UNTIL_NONE = as_subscript(partial(takewhile, bool))
_PLACES = as_subscript(partial(map, attrgetter("f_code", "f_globals", "f_lineno")))
_IDS = as_subscript(partial(map, id))

Chain = namedtuple("Chain", "places spans is_inside whole awaits_work", defaults=[False])
"""The stack of a thread or task. It holds no frame, which would keep the program's variables alive.

`places` are the code, globals and line of each frame, outermost first. If the stack works for a cycle (`is_inside`), it
begins at the cycle's frame, or continues `spans`: the cycle and the stages that handed the work over. `whole` has
the places of all frames. A task `awaits_work` if it waits for other tasks or for a thread.
"""


def chain_of(frames: list[Frame], cycles: Collection[Cycle], call: Call | None) -> Chain:
    """Describe `frames`, outermost first. `call` is the call for which they work, if they are not the cycle's own."""
    places = [(frame.f_code, frame.f_globals, frame.f_lineno or 0) for frame in frames]
    open_call = call if call is not None and call.cycle.is_open else None
    return _chain(places, [frame.id for frame in frames], _marked(cycles, SKIPPED.frame_id), open_call)


def _marked(cycles: Collection[Cycle], skipped_id: int) -> dict[int, CodeType | None]:
    """Return the `stand_in` of each running cycle, by the id of its frame."""
    return {skipped_id: None, **{cycle.frame_id: cycle.stand_in for cycle in cycles}}


def _chain(places: list[Place], ids: list[int], marked: dict[int, CodeType | None], call: Call | None) -> Chain:
    for index, frame_id in enumerate(ids):
        if frame_id in marked or places[index][0].co_name == "whole_cycle":
            code, namespace, line = places[index]
            return Chain([(marked.get(frame_id) or code, namespace, line), *places[index + 1 :]], (), True, places)
    if call is not None:
        return Chain(places, (call.cycle.span, *call.node.path), True, places[:])
    return Chain(places, (), False, places[:])


def _below_event_loop(places: list[Place]) -> list[Place]:
    """Return the frames of the running task. Those that run its event loop are not callees of the cycle's stages."""
    modules = [namespace.get("__name__") for _, namespace, _ in places]
    in_loop = [depth for depth, module in enumerate(modules) if module in ("asyncio.events", "asyncio.runners")]
    return places[in_loop[-1] + 1 :] if in_loop else places


class Points:
    """The schedule of samples. Whichever thread first notices that a sample is due takes it."""

    def __init__(self, cycles: Collection[Cycle]) -> None:
        self._cycles = cycles
        self.period_ns = 1
        self.next_ns = NEVER_NS
        self.due_ns = NEVER_NS
        """Equals `next_ns` while the program's threads are to take samples, and is otherwise `NEVER_NS`."""
        self._raw: deque[tuple[Any, ...]] = deque(maxlen=SAMPLES_MAX)
        """The samples as `take` leaves them. Building a `Chain` there would let threads switch."""
        self._taken: deque[tuple[int, int, Chain, int, bool]] = deque(maxlen=SAMPLES_MAX)
        self._seed = 1

    @property
    def taken(self) -> deque[tuple[int, int, Chain, int, bool]]:
        """The time that each sample stands for, its thread, its stack, its time, and whether a cycle was open."""
        while self._raw:
            claimed_ns, thread, now, (frames, ids, last_line), (cycles, skipped_id, call) = self._raw.popleft()
            places = [(code, namespace, line or 0) for code, namespace, line in frames]
            stack = _chain(places, ids, _marked(cycles, skipped_id), call)
            stack.places[-1:] = [(code, namespace, last_line) for code, namespace, _ in stack.places[-1:]]
            if stack.spans and thread == call.cycle.thread:
                stack = stack._replace(places=_below_event_loop(stack.places))
            self._taken.append((claimed_ns, thread, stack, now, stack.is_inside or bool(cycles)))
        return self._taken

    def jitter(self) -> float:
        """Return a random factor from 0.5 to 1.5, without touching the program's generators."""
        self._seed = self._seed * 48_271 % 2_147_483_647
        return 0.5 + self._seed / 2_147_483_647

    @atomic
    def claim_ns(self, now: int) -> int:
        """Return the time that a sample taken at `now` stands for, 0 if none is due, and schedule the next."""
        period_ns, next_ns = self.period_ns, self.next_ns
        late_ns = now - next_ns
        # No multiplication: with a large factor, it runs signal handlers.
        claimed_ns = late_ns - late_ns % period_ns + period_ns if late_ns >= 0 else 0
        self.next_ns = next_ns + claimed_ns
        if self.due_ns != NEVER_NS:
            self.due_ns = self.next_ns
        return claimed_ns

    @atomic
    def take(self, depth: int, line: int = 0) -> None:
        """Sample the calling thread's stack without its innermost `depth` frames, not counting this method's.

        `line` is the line of the innermost remaining function on which the sample fell due, if that is known.
        """
        now = CALL[now_ns]
        claimed_ns = self.claim_ns(now)
        if not claimed_ns:
            return
        upwards = _UNTIL_NONE[_FOLLOWED[_JOINED[(FRAME[1],), _F_BACKS]]]
        frames = [*upwards][depth:][::-1]
        stack = ([*_PLACES[frames]], [*_IDS[frames]], line)
        call = CALL[get_call]
        work = ([*self._cycles], SKIPPED.frame_id, call if call.cycle.is_open else None)
        self._raw += ((claimed_ns, CALL[thread_id], now, stack, work),)

    def add(self, chain: Chain) -> None:
        if claimed_ns := self.claim_ns(now := now_ns()):
            self._taken.append((claimed_ns, thread_id(), chain, now, chain.is_inside or bool(self._cycles)))
