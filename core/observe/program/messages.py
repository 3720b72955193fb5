"""The probe's messages, and a decoder from bytes to messages. It does no I/O.

The bytes come from an untrusted program, so every type, index and length is checked. Names, paths and texts may contain
any characters, and must be sanitised before display.
"""

from __future__ import annotations

import difflib
import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Annotated, Any, Literal

import msgspec
import numpy as np
from numpy.typing import NDArray

from core.timing.causes.evidence import Interval, Reading
from core.timing.probe.agent.candidates import CANDIDATES_SENT
from core.timing.probe.agent.hangs.lookout import CYCLES_MAX, PLACES_MAX
from core.timing.probe.agent.lanes import LINK_FIELDS, Link
from core.timing.probe.agent.link import VERSION
from core.timing.probe.agent.outside import ROWS_SENT, Activity
from core.timing.probe.agent.recording import NODES_MAX, SPANS_MAX, SWITCHES_MAX
from core.timing.probe.agent.sampler import FRAMES_MAX
from core.timing.probe.agent.spans import MAY_YIELD, Role, State
from core.timing.probe.agent.waits import Wait

MESSAGE_BYTES_MAX = 256 << 20
NEAR_MATCHES = 5
_CYCLE_FIELDS = 12
_NO_ROWS = np.zeros((0, 5), np.int64)
_TIME_NS_MAX = 1 << 62

Count = Annotated[int, msgspec.Meta(ge=0, le=_TIME_NS_MAX)]
Command = dict[str, Any]


class ProbeError(Exception):
    """The other end does not follow the probe's protocol."""


class Hello(msgspec.Struct, frozen=True):
    version: int
    pid: Count


class Span(msgspec.Struct, frozen=True):
    """A span's description, sent again whenever it changes."""

    id: Annotated[int, msgspec.Meta(ge=0, le=2 * SPANS_MAX)]
    name: str
    role: Role
    state: State
    file: str = ""
    line: Count = 0
    reason: str = ""
    """Why the span is missing, refused or removed."""
    near: tuple[str, ...] = ()
    """For a missing span, existing functions with similar names, best first."""
    first_cycle: Count = 1
    """The first cycle in which every call was timed."""
    never_imported: bool = False
    """Whether the span is missing because the program ended without importing its module."""
    base: str = ""
    """The method of a recipe's `cycle_overrides` that this function overrides."""

    def is_timed_as(self, role: Role) -> bool:
        return self.role == role and self.state == State.TIMED


class Switches(msgspec.Struct, frozen=True):
    names: Annotated[tuple[str, ...], msgspec.Meta(max_length=SWITCHES_MAX)]


@dataclass(frozen=True, slots=True)
class Cycle:
    """One timed pass of the program's loop. All its times exclude the pauses in which `--try` forked the program."""

    number: int
    """The cycle's number in its process, from 1. Overlapping cycles arrive in the order in which they end."""
    span: int
    started_ns: int
    """The cycle's start, in Unix time."""
    wall_ns: int
    switches: int
    cpu_ns: int | None
    """CPU time of the cycle's thread and of the work that it gave to other threads. None for a coroutine."""
    run_queue_ns: int | None
    """How long the cycle's thread waited for a core during the cycle; never more than `wall_ns`."""
    failed: bool
    """Whether the cycle ended with an exception."""
    intervals: NDArray[np.int64]
    """int64[n, 5]: span, parent span (-1 is the cycle), depth from 1, start and end in ns from the cycle's start."""
    folded: NDArray[np.int64]
    """int64[m, 5]: span, parent span, depth, count and total ns of the calls that are not in `intervals`."""
    lane: int = 0
    """The lane in which the cycle itself runs; see `core.timing.probe.agent.lanes`."""
    call_lanes: NDArray[np.int64] = field(default_factory=lambda: np.zeros(0, np.int64))
    """int64[n]: the lane of each of `intervals`, plus its flags."""
    links: NDArray[np.int64] = field(default_factory=lambda: _NO_ROWS)
    """int64[k, 5]: kind, lane, time in ns from the cycle's start, subject and size."""


@dataclass(frozen=True, slots=True)
class Cycles:
    """A probe's message with newly finished cycles, and counters that run only while a collector is connected."""

    cycles: tuple[Cycle, ...]
    total: int
    """Number of cycles that have ended, whether timed, skipped or dropped."""
    skipped: int = 0
    """Number of cycles whose stages were not timed, because a fast loop is timed only in bursts."""
    dropped: int = 0
    """Number of timed cycles that were lost because the listener did not keep up."""


class Progress(msgspec.Struct, frozen=True):
    open: tuple[tuple[int, int], ...]
    """The span id and elapsed ns of each cycle and span in progress."""
    background: tuple[tuple[int, Count, Count], ...]
    """Time outside cycles since the previous message: span id, calls and ns."""


class Frame(msgspec.Struct, frozen=True, array_like=True):
    """A function that has appeared in a sample."""

    name: str
    file: str
    line: Count
    origin: Literal["own", "framework", "library", "stdlib"] = "own"
    """Whose code this is. `framework` is the package of the cycle function, unless that is the user's own code."""
    timeable: bool = True
    shared: bool = False
    """Whether the code of several stages refers to this function."""


@dataclass(frozen=True, slots=True)
class Stack:
    inside: bool
    """Whether the thread or task was working for a cycle; if so, the first frame is the cycle's."""
    frames: tuple[Frame, ...]
    """The stack's functions, outermost first."""
    count: int
    seen_ns: int
    """Total time represented by the samples that contained this stack. Concurrent stacks each count it in full."""
    weight_ns: int
    """This stack's share of `seen_ns`, split among concurrent stacks so that a sample's weights sum to its time."""


@dataclass(frozen=True, slots=True)
class Spot:
    """A line of a timed function, in which samples found no further timed function."""

    function: Frame
    line: int
    """0 if the samples were taken after the line had been left."""
    callee: Frame | None


@dataclass(frozen=True, slots=True)
class Samples:
    """A probe's message with `count` stack samples over `ns` ns. Once a cycle has begun, only cycles are sampled."""

    stacks: tuple[Stack, ...]
    count: int
    ns: int
    spots_ns: tuple[tuple[Spot, int], ...] = ()


class OutsideRow(msgspec.Struct, frozen=True, array_like=True):
    """The sampled time of the function `name` outside cycles, while `innermost` was the user's innermost function."""

    activity: Activity
    name: str
    innermost: str
    ns: Count
    overlapping_ns: Count
    """Further time, which passed during a cycle or another row's `ns`."""
    computing_ns: Count


class Run(msgspec.Struct, frozen=True):
    """The totals of a process since its start."""

    run_ns: Count
    start_up_ns: Count
    cycles_ns: Count
    """The time in which at least one cycle was open."""
    rows: Annotated[tuple[OutsideRow, ...], msgspec.Meta(max_length=ROWS_SENT)]
    sampled_ns: Count
    """The sum of `ns` over all rows, including the small ones that are not sent."""


class Candidate(msgspec.Struct, array_like=True):
    """A function, or a loop named `MODULE:FUNCTION@LINE`, that could be the cycle. The figures are totals."""

    name: str
    is_own: bool
    work_ns: Count
    """The sampled time in which it ran, without the pauses of loops."""
    weight: Count
    """The same time, in which waiting counts less than computing."""
    calls: Count
    """A lower bound of the calls or passes that have begun; 0 if it cannot be timed."""
    above: tuple[str, ...] = ()
    """The candidates in which it last ran."""
    drives: str = ""
    """For a loop that does little but call one function, that function."""


class Candidates(msgspec.Struct, frozen=True):
    rows: Annotated[tuple[Candidate, ...], msgspec.Meta(max_length=CANDIDATES_SENT)]
    sampled_ns: Count
    has_marks: bool = False
    """Whether the program has imported the marks, and so may be about to mark its cycle."""


class WatchedCycle(msgspec.Struct, frozen=True, array_like=True):
    """A finished cycle on the probe's clock. One between two bursts is not timed, and is reported only if long."""

    number: Count
    thread: int
    start_ns: Count
    end_ns: Count
    switches: Count
    is_timed: bool
    is_detailed: bool
    """Whether the thread's counters were also read between the stages."""


class Evidence(msgspec.Struct, frozen=True):
    """What the probe has observed since the previous message, from which slow cycles are explained."""

    cycles: list[WatchedCycle]
    readings: list[Reading]
    intervals: list[Interval]
    clock_ns: Annotated[int, msgspec.Meta(ge=-_TIME_NS_MAX, le=_TIME_NS_MAX)]
    """Unix time minus the probe's clock."""
    has_schedstat: bool = True
    has_syscall: bool = True
    """Whether the process can use these two files of /proc."""


class Sighting(msgspec.Struct, frozen=True):
    """One look at a long cycle, or at a long call outside timed cycles."""

    age_ns: Count
    wait: Wait
    stack: Annotated[tuple[str, ...], msgspec.Meta(max_length=PLACES_MAX)]
    """The user's frames, or else those of libraries, as `MODULE:FUNCTION:LINE`, innermost first."""
    cycle: Count = 0
    is_other_task: bool = False
    """Whether `stack` is that of another task, which blocks the cycle's event loop."""
    call: Count = 0
    """A number that identifies an untimed call."""
    loop: str = ""
    """The loop whose pass that call belongs to, if any, named like a `Candidate`."""
    is_between: bool = False
    """Whether the call keeps the next cycle from beginning."""
    is_pause: bool = False
    is_on_pipe: bool = False
    """These two are described by `core.model.hangs.Hang`."""


class Sightings(msgspec.Struct, frozen=True):
    """A message that the probe sends several times per second, even without rows."""

    rows: Annotated[tuple[Sighting, ...], msgspec.Meta(max_length=2 * CYCLES_MAX)]
    thread: Count
    """The native id of the thread that began the last cycle; 0 if unknown."""


class Try(msgspec.Struct, frozen=True):
    index: Annotated[int, msgspec.Meta(ge=0, lt=SWITCHES_MAX)]
    report: dict[str, Any]


class Notice(msgspec.Struct, frozen=True):
    """A message for the user, for example that a limit was reached."""

    text: str


class Closed(msgspec.Struct, frozen=True):
    clean: bool
    """False if the process was killed or replaced; then its last cycles may be lost."""


Message = (
    Hello
    | Span
    | Switches
    | Cycles
    | Progress
    | Samples
    | Run
    | Candidates
    | Evidence
    | Sightings
    | Try
    | Notice
    | Closed
)


class _Totals(msgspec.Struct):
    total: Count
    skipped: Count
    dropped: Count
    clock_ns: int


class _Samples(msgspec.Struct):
    frames: list[Frame]
    stacks: list[tuple[bool, list[Count], Count, Count, Count]]
    count: Count
    ns: Count
    spots: list[list[Count]] = []


def near_matches(name: str, known: list[str]) -> tuple[str, ...]:
    """Return the names most similar to `MODULE:FUNCTION`. The function's own name counts more than its module."""

    def similarity(other: str) -> float:
        pairs = [(name.partition(":")[2], other.partition(":")[2])]
        pairs.append((pairs[0][0].rpartition(".")[2], pairs[0][1].rpartition(".")[2]))
        ratios = [difflib.SequenceMatcher(None, a[:100].lower(), b[:100].lower()).ratio() for a, b in pairs]
        module = difflib.SequenceMatcher(None, name.partition(":")[0][:100], other.partition(":")[0][:100]).ratio()
        return max(ratios) + 0.1 * (min(ratios) + module) if max(ratios) >= 0.6 else 0.0

    ranked = sorted(((similarity(other), other) for other in known[:3_000]), key=lambda pair: -pair[0])
    return tuple(other for score, other in ranked[:NEAR_MATCHES] if score)


class Decoder:
    """Turns one connection's bytes into messages, and keeps the tables that later messages refer to."""

    def __init__(self) -> None:
        self.pid = 0
        self.spans: dict[int, Span] = {}
        self.frames: list[Frame] = []
        self.probe_thread = 0
        """The native id of the probe's thread; 0 while it is unknown."""
        self.switches: tuple[str, ...] = ()
        self.exited = False
        self.left_fork = False
        """Whether the process forked, and exited without waiting for a child."""
        self._nodes = np.array([[-1, -1, 0]], np.int64)
        """For each position in the call tree: span, parent span and depth."""
        self._buffer = bytearray()

    def feed(self, data: bytes | bytearray) -> Iterator[Message]:
        """Yield the messages that `data` completes. Raise ProbeError at the first invalid one."""
        buffer = self._buffer
        buffer += data
        while len(buffer) >= 8:
            head_end = 8 + int.from_bytes(buffer[:4], "little")
            end = head_end + int.from_bytes(buffer[4:8], "little")
            if end > MESSAGE_BYTES_MAX:
                raise ProbeError(f"a message has {end:,} bytes")
            if len(buffer) < end:
                return
            head, body = buffer[8:head_end], buffer[head_end:end]
            del buffer[:end]
            try:
                message = self._decode(json.loads(head), np.frombuffer(body, np.int64))
            except (ValueError, LookupError, TypeError, OverflowError, RecursionError) as error:
                raise ProbeError(f"invalid message ({type(error).__name__}: {str(error)[:100]})") from error
            if message is not None:
                yield message

    def _decode(self, head: Any, numbers: NDArray[np.int64]) -> Message | None:
        match head["type"]:
            case "hello":
                hello = msgspec.convert(head, Hello)
                if hello.version != VERSION:
                    raise ProbeError(f"its probe speaks version {hello.version}, not {VERSION}; start it again")
                self.pid = hello.pid
                return hello
            case "span":
                span = msgspec.convert(head, Span)
                near = near_matches(span.name, msgspec.convert(head["known"], list[str]))
                self.spans[span.id] = span = msgspec.structs.replace(span, near=near)
                return span
            case "nodes":
                self._add_nodes(msgspec.convert(head["nodes"], list[tuple[Count, Count]]))
            case "switches":
                switches = msgspec.convert(head, Switches)
                self.switches = switches.names
                return switches
            case "cycles":
                totals = msgspec.convert(head, _Totals)
                self.probe_thread = msgspec.convert(head.get("probe_thread", 0), int)
                cycles = tuple(self._cycles(numbers, totals.clock_ns))
                return Cycles(cycles, *msgspec.structs.astuple(totals)[:-1])
            case "progress":
                progress = msgspec.convert(head, Progress)
                if any(row[0] not in self.spans for row in (*progress.open, *progress.background)):
                    raise ValueError("unknown span")
                return progress
            case "samples":
                return self._samples(msgspec.convert(head, _Samples))
            case "run":
                return msgspec.convert(head, Run)
            case "candidates":
                return msgspec.convert(head, Candidates)
            case "evidence":
                return msgspec.convert(head, Evidence)
            case "sightings":
                return msgspec.convert(head, Sightings)
            case "try":
                return msgspec.convert(head, Try)
            case "notice":
                return msgspec.convert(head, Notice)
            case "exit":
                self.exited = True
                self.left_fork = bool(head.get("left_fork"))
            case _:
                raise ValueError("unknown type")
        return None

    def _add_nodes(self, nodes: list[tuple[int, int]]) -> None:
        rows = self._nodes.tolist()
        if len(rows) + len(nodes) > 2 * NODES_MAX:
            raise ValueError("too many nodes")
        for parent, span in nodes:
            rows.append([self.spans[span].id, rows[parent][0], rows[parent][2] + 1])
        self._nodes = np.array(rows, np.int64)

    def _samples(self, samples: _Samples) -> Samples:
        self.frames += samples.frames
        if len(self.frames) > FRAMES_MAX:
            raise ValueError("too many frames")
        stacks = (
            Stack(inside, tuple(self.frames[index] for index in indices), count, seen_ns, weight_ns)
            for inside, indices, count, seen_ns, weight_ns in samples.stacks
            if indices
        )
        spots = (
            (Spot(self.frames[function], line, self.frames[callee[0]] if callee else None), ns)
            for ns, function, line, *callee in samples.spots
        )
        return Samples(tuple(stacks), samples.count, samples.ns, tuple(spots))

    def _cycles(self, numbers: NDArray[np.int64], clock_ns: int) -> Iterator[Cycle]:
        at = 0
        while at < len(numbers):
            number, span, start, end, switches, cpu_ns, run_queue_ns, failed, n, m, lane, k = numbers[
                at : at + _CYCLE_FIELDS
            ].tolist()
            if min(n, m, k, start, end - start, switches, number - 1) < 0 or not 0 <= start + clock_ns < _TIME_NS_MAX:
                raise ValueError("a cycle has a negative field")
            at += _CYCLE_FIELDS
            links = numbers[at : at + LINK_FIELDS * k].reshape(k, LINK_FIELDS).copy()
            links[:, 2] = np.minimum(np.maximum(links[:, 2], start), end) - start
            at += links.size
            if k and not 0 <= links[:, 0].min() <= links[:, 0].max() < len(Link):
                raise ValueError("unknown kind of link")
            rows = numbers[at : at + 3 * (n + m)].reshape(n + m, 3)
            at += rows.size
            calls, folded = rows[:n], rows[n:]
            times = np.minimum(np.maximum(calls[:, 1:], start), end) - start
            nodes, wall_ns = calls[:, 0], end - start
            if n and nodes.min() < 1:
                is_call = nodes >= 1
                links[:, 2] = _without_pauses(links[:, 2], times[~is_call], wall_ns)[0]
                times, wall_ns = _without_pauses(times[is_call], times[~is_call], wall_ns)
                nodes = nodes[is_call]
            if not (nodes % MAY_YIELD).all():
                raise ValueError("a call has no node")
            if (n and (times[:, 1] < times[:, 0]).any()) or (m and (folded.min() < 0 or folded[:, 0].min() < 1)):
                raise ValueError("a call has a negative duration")
            yield Cycle(
                number,
                self.spans[span].id,
                start + clock_ns,
                wall_ns,
                switches,
                None if cpu_ns < 0 else cpu_ns,
                None if run_queue_ns < 0 else min(run_queue_ns, wall_ns),
                bool(failed),
                np.concatenate((self._nodes[nodes % MAY_YIELD], times), axis=1),
                np.concatenate((self._nodes[folded[:, 0]], folded[:, 1:]), axis=1) if m else _NO_ROWS,
                lane,
                nodes - nodes % MAY_YIELD,
                links,
            )


def _without_pauses(times: NDArray[np.int64], pauses: NDArray[np.int64], wall_ns: int) -> tuple[NDArray[np.int64], int]:
    """Return `times` and `wall_ns` with the `pauses` cut out. Each pause is a row of start and end."""
    shifted, paused_ns, covered = times.copy(), 0, 0
    for start, end in sorted(pauses.tolist()):
        start, covered = max(start, covered), max(end, covered, start)
        shifted -= np.clip(times, start, covered) - start
        paused_ns += covered - start
    return shifted, wall_ns - paused_ns
