"""Decides which of a program's functions are timed as stages. It does no I/O.

Samples only nominate a function; its times then come from the probe's exact measurement.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from dataclasses import dataclass, field

import numpy as np

from core.observe.program.messages import Command, Cycle, Cycles, Decoder, Frame, Message, Samples, Stack
from core.timing.probe.agent.spans import Role

DECIDE_S = 0.1
SHARE_MIN = 0.01
"""Minimum share of the samples for a function to become a stage.

Stages of 5 % must be found, and the margin is needed because a busy machine undersamples CPU-bound code.
"""
FOREIGN_SHARE_MIN = 0.05
FOREIGN_SAMPLES_MIN = 20
"""Minimum samples for a function that the user did not write. It is high, as a framework has hundreds of functions."""
NUMERIC_PACKAGES = ("numpy", "pandas", "polars", "scipy")
SAMPLES_MIN = 2
FORWARDS = 0.9
"""A function that spends at least this fraction of its time in one callee counts as a mere wrapper."""
STAGES_MAX = 40
HALF_LIFE_S = 120.0
"""Half-life of samples, in time spent in cycles. Old samples fade, so that a stage that grows later is found too."""
STACKS_MAX = 5_000
UNTIMED_MAX = 0.04
FINE_S = 1.0
FINE_PAUSE_S = (2.0, 120.0)
"""First and longest pause between rounds of high-rate sampling. The pause doubles after each round."""
CALL_COST_NS = 1_500
COST_SHARE_MAX = 0.02


@dataclass(slots=True)
class _Seen:
    """The stack sample totals of one function. `callers` and `callees` hold the nearest ones that can be timed."""

    frame: Frame
    depth: int
    count: float = 0.0
    ns: float = 0.0
    callers: Counter[str] = field(default_factory=Counter)
    callees: Counter[str] = field(default_factory=Counter)


def _all_of(function: _Seen, seen: dict[str, _Seen]) -> list[_Seen]:
    """Return the callers that spend nearly all their time in `function`. The cycle function is never included."""
    callers = ((seen[name], ns) for name, ns in function.callers.items())
    return [caller for caller, ns in callers if ns >= FORWARDS * caller.ns and caller.depth > 0]


def _could_be_stage(frame: Frame) -> bool:
    """Return False for closures, and for operators such as `__getitem__`, which are called from everywhere."""
    is_constructor = frame.origin == "own" and frame.name.endswith(".__init__")
    is_special = frame.name.endswith("__") and not (frame.name.endswith(".__call__") or is_constructor)
    return frame.timeable and not is_special


def _stage_path(stack: Stack) -> list[Frame]:
    """Return a stack's root, and the functions below it that could be stages.

    The root is the cycle, or the main function of a thread or task that was busy during the cycle. The cycle may be
    waiting for such a worker; its stages are reported as background time.

    A library function counts only if the cycle or the framework calls it. If a user's function calls it, that function
    is the stage: timing the pandas calls in a loop over rows would only slow the loop and absorb its time.
    """
    root, *frames = stack.frames
    if not stack.inside:
        return [root, *(frame for frame in frames if frame.origin == "own" and _could_be_stage(frame))]
    path = [root, *(frame for frame in frames if frame.origin in ("own", "framework") and _could_be_stage(frame))]
    last = max((i for i, frame in enumerate(frames) if frame.origin in ("own", "framework")), default=-1)
    entry = next((frame for frame in frames[last + 1 :] if frame.timeable), None)
    if entry is not None and _could_be_stage(entry):
        is_numeric = entry.name.partition(":")[0].partition(".")[0] in NUMERIC_PACKAGES
        is_everywhere = is_numeric or entry.origin == "stdlib" or entry.name.endswith(".__call__")
        if len(path) == 1 or (all(frame.origin == "framework" for frame in path[1:]) and not is_everywhere):
            path.append(entry)
    return path


class Finder:
    """Chooses the functions to time from a program's messages, and produces the commands for its probe.

    If `stages` is false, it only asks for more samples while the cycle is unknown.
    """

    def __init__(self, program: Decoder, stages: bool = True) -> None:
        self._program, self._finds_stages = program, stages
        self._stacks: dict[tuple[Frame, ...], list[float]] = {}
        """The sample count and ns of each call path, reduced to the functions that could be timed."""
        self._sampled_ns = 0.0
        self._has_cycled = False
        self._asked: set[str] = set()
        self._calls: defaultdict[int, list[int]] = defaultdict(lambda: [0, 0])
        """Call count and ns by span id, within recent cycles."""
        self._wall_ns = self._untimed_ns = self._cycles = 0
        self._decide_at_s = self._fine_at_s = 0.0
        self._fine_pause_s = FINE_PAUSE_S[0]

    def take(self, message: Message) -> None:
        if isinstance(message, Samples):
            self._take_samples(message)
        elif isinstance(message, Cycles):
            self._has_cycled = True
            for cycle in message.cycles[-20:]:
                self._take_cycle(cycle)

    def _take_samples(self, samples: Samples) -> None:
        self._has_cycled |= any(stack.inside for stack in samples.stacks)
        if not self._has_cycled:
            return
        self._sampled_ns += samples.ns
        for stack in samples.stacks:
            totals = self._stacks.setdefault(tuple(dict.fromkeys(_stage_path(stack))), [0.0, 0.0])
            totals[0] += stack.count
            totals[1] += stack.seen_ns
        if self._sampled_ns > 2e9 * HALF_LIFE_S or len(self._stacks) > STACKS_MAX:
            largest = sorted(self._stacks.items(), key=lambda item: -item[1][1])[: STACKS_MAX // 2]
            self._stacks = {key: [count / 2, ns / 2] for key, (count, ns) in largest}
            self._sampled_ns /= 2

    def _take_cycle(self, cycle: Cycle) -> None:
        rows = cycle.intervals
        durations = rows[:, 4] - rows[:, 3]
        counts, times = np.bincount(rows[:, 0]), np.bincount(rows[:, 0], durations)
        calls = [(span, int(counts[span]), int(times[span])) for span in np.flatnonzero(counts).tolist()]
        for span, count, ns in [*calls, *cycle.folded[:, [0, 3, 4]].tolist()]:
            self._calls[span][0] += count
            self._calls[span][1] += ns
        timed_ns = int(durations[rows[:, 2] == 1].sum() + cycle.folded[cycle.folded[:, 2] == 1, 4].sum())
        self._cycles += 1
        self._wall_ns += cycle.wall_ns
        self._untimed_ns += max(cycle.wall_ns - timed_ns, 0)

    def commands(self, now_s: float) -> list[Command]:
        """Return the commands to send to the probe now. `now_s` may come from any monotonic clock."""
        if now_s < self._decide_at_s:
            return []
        self._decide_at_s = now_s + DECIDE_S
        spans = self._program.spans.values()
        if not self._has_cycled:
            return [] if any(span.is_timed_as(Role.CYCLE) for span in spans) else self._sample_finely(now_s)
        if not self._finds_stages or any(span.role == Role.MARKED for span in spans):
            return []  # A program that marks its own stages needs no others.
        seen = self._seen()
        commands = self._untime_costly() + self._untime_helpers(seen) + self._time_stages(seen)
        if self._has_untimed() or any(each["type"] == "time" for each in commands):
            commands += self._sample_finely(now_s)
        if self._cycles >= 200:
            self._wall_ns = self._untimed_ns = self._cycles = 0
            self._calls.clear()
        return commands

    def _has_untimed(self) -> bool:
        return self._untimed_ns > UNTIMED_MAX * self._wall_ns

    def _sample_finely(self, now_s: float) -> list[Command]:
        if now_s < self._fine_at_s:
            return []
        self._fine_at_s = now_s + FINE_S + self._fine_pause_s
        self._fine_pause_s = min(2 * self._fine_pause_s, FINE_PAUSE_S[1])
        return [{"type": "sample", "seconds": FINE_S, "extend": True}]

    def _seen(self) -> dict[str, _Seen]:
        seen: dict[str, _Seen] = {}
        for path, (count, ns) in self._stacks.items():
            for depth, frame in enumerate(path):
                each = seen.setdefault(frame.name, _Seen(frame, depth))
                each.depth = min(each.depth, depth)
                each.count += count
                each.ns += ns
                if depth:
                    each.callers[path[depth - 1].name] += round(ns)
                    seen[path[depth - 1].name].callees[frame.name] += round(ns)
        return seen

    def _untime_helpers(self, seen: dict[str, _Seen]) -> list[Command]:
        found = [span.name for span in self._program.spans.values() if span.is_timed_as(Role.FOUND)]
        shared = [seen[name] for name in found if name in seen and len(seen[name].callers) > 1]
        names = [each.frame.name for each in shared if sum(c.count >= SAMPLES_MIN for c in _all_of(each, seen)) > 1]
        reason = "it does all the work of several stages"
        return [{"type": "untime", "names": names, "reason": reason}] if names else []

    def _time_stages(self, seen: dict[str, _Seen]) -> list[Command]:
        spans = self._program.spans.values()
        known = self._asked | {span.name for span in spans}
        room = STAGES_MAX - len(known - {span.name for span in spans if not span.is_timed_as(Role.FOUND)})
        ranked = sorted(seen.values(), key=lambda each: (each.depth > 1, -each.ns))
        names = [each.frame.name for each in ranked if each.frame.name not in known and self._is_stage(each, seen)]
        names = names[: max(room, 0)]
        self._asked.update(names)
        return [{"type": "time", "names": names}] if names else []

    def _is_stage(self, function: _Seen, seen: dict[str, _Seen]) -> bool:
        frame, share = function.frame, function.ns / max(self._sampled_ns, 1)
        # While much time is untimed, time any of the user's functions that the cycle calls directly.
        is_suspect = function.depth == 1 and self._has_untimed()
        if function.depth == 0 or (not is_suspect and (function.count < SAMPLES_MIN or share < SHARE_MIN)):
            return False
        if frame.origin != "own" and (share < FOREIGN_SHARE_MIN or function.count < FOREIGN_SAMPLES_MIN):
            return False
        is_all_of = _all_of(function, seen)
        if frame.origin in ("library", "stdlib"):
            # A library function is informative only if its caller also does other work.
            return not is_all_of
        if frame.shared or len(function.callers) > 1:
            # Timing a helper that does all the work of several stages would hide which of them is slow.
            return function.count >= 10 and not is_all_of
        if frame.origin == "framework":
            return max(function.callees.values(), default=0) < FORWARDS * function.ns and not is_all_of
        # In a chain of wrappers, timing the first and the last function is enough.
        return not is_all_of or max(function.callees.values(), default=0) < FORWARDS * function.ns

    def _untime_costly(self) -> list[Command]:
        """Stop timing automatically chosen functions whose many short calls make the timing overhead significant."""
        names = []
        for index, (count, ns) in list(self._calls.items()):
            span = self._program.spans[index]
            is_costly = count > 20 * self._cycles and count * CALL_COST_NS > COST_SHARE_MAX * self._wall_ns
            if span.is_timed_as(Role.FOUND) and is_costly and ns < 3 * CALL_COST_NS * count:
                names.append(span.name)
                del self._calls[index]
        reason = "its calls are too short and too many to time"
        return [{"type": "untime", "names": names, "reason": reason}] if names else []
