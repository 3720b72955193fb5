"""What the probe records: spans, their positions in the call tree, the calls and cycles in progress, and times."""

from __future__ import annotations

import time
from contextvars import ContextVar
from enum import Enum
from functools import partial

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from types import CodeType
    from typing import Any

# The clocks are wrapped, because freezegun replaces the bare functions in every module.
now_ns = partial(time.perf_counter_ns)
time_ns = partial(time.time_ns)

MAY_YIELD = 1 << 14
FAILED = 1 << 15
LANE_UNIT = 1 << 16
"""One integer describes a recorded call: the sum of its node's index, the two flags above, and its lane, which is a
multiple of this."""


class Role(str, Enum):
    """Why a span is timed."""

    CYCLE = "cycle"
    NAMED = "named"
    FOUND = "found"
    MARKED = "marked"
    JOB = "job"
    """A function that runs in a pool's worker process. It is timed from its submission until its result arrives."""
    INTERNAL = "internal"
    """Intercepted for the probe's own purposes, and never reported."""


class State(str, Enum):
    WAITING = "waiting"
    """The function's module has not been imported yet. After some seconds, the span's `reason` says so."""
    TIMED = "timed"
    MISSING = "missing"
    """The function is not in its module, or that was not imported soon after the first cycle. It may appear later."""
    REFUSED = "refused"
    REMOVED = "removed"


class Span:
    """Something that is timed: a function, or a block that the program marks."""

    def __init__(self, index: int, name: str, role: Role) -> None:
        self.index = index
        self.name = name
        self.role = role
        self.state = State.WAITING
        self.file = ""
        self.line = 0
        self.reason = ""
        self.never_imported = False
        self.base = ""
        self.first_cycle = 1
        self.known: list[str] = []
        """For a missing span, the names that the user may have meant."""
        self.trials: list[int] = []
        self.background_count = 0
        self.background_ns = 0
        self.sent_background = (0, 0)
        self.recursion = 0
        self.has_cycled = self.is_chosen = False
        self.calls = 0
        self.longest_ns = 10_000_000
        """The duration of the longest recent call, which predicts whether a sample will fall due during the next."""
        self.is_pinned = False
        """Whether the function separates the passes of a loop, and so must be intercepted even between bursts."""


class Node:
    """A node of the call tree: `span`, as called through the chain of spans that ends at `parent`."""

    __slots__ = ("children", "index", "parent", "path", "span")

    def __init__(self, parent: Node | None, span: Span) -> None:
        self.index = 0
        self.span = span
        self.parent = parent or self
        self.path: tuple[Span, ...] = (*parent.path, span) if parent else ()
        self.children: dict[Span, Node] = {}


class Call:
    """A span or cycle in progress, held in a context variable.

    `previous` is the enclosing call, or None once this call has ended.

    Setting the variable is the largest cost of a span, so synchronous functions and blocks on this call's thread get no
    `Call` of their own. They cannot interleave with other tasks, so it is enough that they set `top` to their call-tree
    node and push their start time onto `starts`.
    """

    __slots__ = ("cycle", "lane", "node", "previous", "span", "start", "starts", "thread", "top")

    def __init__(self, previous: Call | None, cycle: Cycle, node: Node, span: Span | None, thread: int) -> None:
        self.previous = previous
        self.cycle = cycle
        self.node = node
        self.top = node
        self.span = span
        self.thread = thread
        self.lane = 0
        self.start = 0  # It stays 0 if the call records no interval.
        self.starts: list[int] = []

    def unfinished(self) -> Iterator[tuple[Node, int]]:
        """Yield the node and start time of this call, and of the synchronous calls in progress inside it."""
        nodes = [self.top]
        while len(nodes[-1].path) > len(self.node.path):
            nodes.append(nodes[-1].parent)
        return ((node, start) for node, start in zip(reversed(nodes), [self.start, *self.starts]) if start)


class Cycle:
    """One pass of the program's loop.

    `calls` counts the finished calls in `intervals`, up to `room`, which is 0 unless the cycle is open and being timed.
    """

    number = 0
    switches = 0
    thread = 0
    lane = 0
    start = 0
    end = 0
    cpu_start_ns = -1
    cpu_ns = 0
    run_queue_ns = -1
    failed = 0
    is_open = False
    is_timed = False
    is_async = False
    read_ns = 0
    is_paused = False
    """Whether `--try` has forked the program during the cycle."""
    frame_id = 0
    """The id of the frame that runs the cycle, unless a stub does. The frame itself would keep its variables alive."""
    stand_in: CodeType | None = None
    """For a pass of a loop, `Loop.stand_in`. Only such a pass uses `has_beat` and `is_missed`."""
    has_beat = is_missed = False
    task: Any = None
    waiter: Any = None
    """The future that the cycle was last seen to await; `waits` counts how many different ones were seen."""
    waits = 0
    branches: Any = None
    """The awaited tasks as the last sample described them."""

    def __init__(self, span: Span) -> None:
        self.span = span
        self.running: set[Call] = set()
        self.intervals: list[int] = []
        self.links: list[int] = []
        self.calls = 0
        self.room = 0
        self.is_detailed = False
        """Whether the thread's counters are also read between stages; `read_ns` is when that was last done."""
        self.folded: dict[Node, list[int]] = {}


NO_SPAN = Span(-1, "", Role.INTERNAL)
ROOT = Node(None, NO_SPAN)
OUTSIDE = Call(None, Cycle(NO_SPAN), ROOT, None, 0)
CURRENT_CALL: ContextVar[Call] = ContextVar("tradetui_probe", default=OUTSIDE)
get_call, set_call = CURRENT_CALL.get, CURRENT_CALL.set
