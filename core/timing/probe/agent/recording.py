"""Records cycles and the calls in them. This code runs in the program's threads, so every instruction counts."""

from __future__ import annotations

from _thread import get_ident as thread_id
from collections import deque
from time import thread_time_ns

from .hooking.atomic import CALL, as_subscript, atomic
from .hooking.monitoring import MONITOR
from .hooks import Hook
from .lanes import LINK_FIELDS, LINKS_MAX, WAIT_WRAPPERS, Lanes, Link, current_task
from .points import Chain, Points
from .spans import MAY_YIELD, OUTSIDE, ROOT, Call, Cycle, Node, Role, Span, State, get_call, now_ns, set_call
from .waits import Places
from .watch import NOTABLE_NS, OFF_CORE_MIN_NS, ROWS_KEPT, Watch

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from types import FunctionType
    from typing import Any

FIRST_CYCLES = 3_000
"""Number of initial cycles that are all timed. After them, a loop faster than `TIMED_PER_S` is timed in bursts."""
TIMED_PER_S = 500
BURST_CYCLES = 32
BURST_CYCLES_MIN = 8
BURST_CALLS = 160
"""A burst of cycles with many timed calls is shortened to about this many calls. Bursts remain equally frequent."""
SLOW_MIN_NS = 2_000_000
"""No shorter cycle can be slow; see `core.timing.causes.selection.EXCESS_MIN_MS`."""
READING_AGE_NS = 200_000
"""A cycle reuses a reading of its thread's counters that is younger than this."""
DETAIL_INTERVAL_NS = 500_000_000
"""How often a cycle also reads its thread's counters between stages, which shows how much each stage waits."""
INTERVALS_MAX = 10_000
"""Most calls per cycle whose start and end are recorded. Further calls are only summed."""
QUEUE_CYCLES_MAX = 20_000
OPEN_CALLS_MAX = 20_000
SPANS_MAX = 400
NODES_MAX = 5_000
SWITCHES_MAX = 4
_SET_CALL = as_subscript(set_call)
_CALLED = Link.CALLED


class WatchedCycles:
    """The finished cycles that the evidence in a `Watch` can explain, until they are sent."""

    def __init__(self) -> None:
        self.rows: deque[tuple[int, ...]] = deque(maxlen=ROWS_KEPT)
        """The fields of `core.observe.program.messages.WatchedCycle`."""
        self.last_thread = 0
        self.probe_thread = 0
        """The native id of the thread that watches them."""
        self.detail_due_ns = 0
        self.computed_ns = 0
        """The duration of the last cycle if it hardly waited, and otherwise 0. A single brief wait is ignored."""
        self.has_waited = False


class RunClock:
    """Measures the parts of the whole run."""

    def __init__(self) -> None:
        self.started_ns = now_ns()
        self.first_cycle_ns = 0
        self.opened_ns = 0
        """Since when at least one cycle has been open."""
        self.covered_ns = 0
        """The time until `opened_ns` in which at least one cycle was open, less `Recorder.skipped_ns`."""
        self.period_ns = self.period_first = 0
        """The time and the cycle at which the current rest and burst began."""
        self.burst = FIRST_CYCLES
        """Number of cycles that are still to be timed before the next rest."""


class Recorder:
    """Records the spans and cycles of the profiled process.

    Keep its attributes below 30: Python 3.11 reads them more slowly from there on.
    """

    def __init__(self) -> None:
        self.pid = 0
        """The id of this process while the probe runs in it; 0 after the probe's end and in a forked worker."""
        self.is_dormant = False
        """Whether this is a child process in which the probe does nothing but wait for a first cycle."""
        self.active = False
        """Whether the probe is connected to `tradetui profile`."""
        self.timing = False
        """Whether spans are being timed: the probe is connected, and the loop is not between two bursts."""
        self.spans: dict[str, Span] = {}
        self.hooks: dict[FunctionType, Hook] = {}
        self.on_first_cycle: Callable[[Span, Hook | None, tuple[Any, ...]], None] = lambda *_: None
        self.nodes = [ROOT]
        self.open: set[Cycle] = set()
        self.points = Points(self.open)
        self.finished: deque[Cycle] = deque()
        self.workers: dict[int, Call] = {}
        """By thread, the call for which a pool's or a new thread is working."""
        self.lanes = Lanes(self.open, self.workers)
        self.notices: dict[str, bool] = {}
        """Texts for the user, and whether each has been sent."""
        self.switch_names: list[str] = []
        self.trials: list[Any] = []
        self.switches = 0
        self.begun = 0
        self.timed = 0
        self.skipped = 0
        self.skipped_ns = 0
        self.dropped = 0
        self.rest = 0
        """Number of cycles until the next burst. These cycles are skipped: they are measured only as a whole."""
        self.resting_thread = 0
        """The thread that is running a skipped cycle, or 0."""
        self.resting_switches = 0
        self.watch = Watch(Places(lambda frame: (-1, "")), keeps_files=False)
        self.watched = WatchedCycles()
        self.clock = RunClock()

    def notice(self, text: str) -> None:
        if len(self.notices) < 50:
            self.notices.setdefault(text, False)

    def guarded(self, function: Callable[..., Any], *args: Any) -> None:
        """Call `function`, and report an error instead of raising it in the program."""
        try:
            function(*args)
        except Exception as error:
            self.notice(f"the probe failed in {function.__name__}: {type(error).__name__}: {error}"[:300])

    def release(self) -> None:
        """Drop all references to the program. Marks and the program's threads may keep the recorder itself alive."""
        for hook in list(self.hooks.values()):
            hook.release()
        for cycle in list(self.open):
            self.drop(cycle)
        self.hooks = {}
        self.trials = []
        self.on_first_cycle = lambda *_: None
        self.points.taken.clear()
        self.watch.release()

    # Spans

    def span(self, name: str, role: Role) -> Span | None:
        """Return the span with this name, creating it if necessary; None if there are too many spans."""
        if name not in self.spans and len(self.spans) >= SPANS_MAX:
            self.notice(f"there are more than {SPANS_MAX} span names; further ones count as their caller's time")
            return None
        return self.spans.setdefault(name, Span(len(self.spans), name, role))

    def wants(self, span: Span) -> bool:
        """Return whether the span's functions should be instrumented at the moment."""
        if span.is_pinned:
            return self.active
        always = span.role in (Role.CYCLE, Role.INTERNAL) or bool(span.trials)
        is_awaited = self.is_dormant and span.role is Role.CYCLE
        return span.state is State.TIMED and (is_awaited or (self.active if always else self.timing))

    def set_timing(self, timing: bool) -> None:
        self.timing = timing and self.active
        for hook in list(self.hooks.values()):
            hook.exchange(self.wants(hook.span))

    def untime(self, span: Span, reason: str) -> None:
        if span.role is Role.FOUND and span.state is State.TIMED:
            span.reason, span.state = reason, State.REMOVED
            self.set_timing(self.timing)

    # Calls

    def position(self, call: Call) -> Node:
        """Return the call-tree node at which the current thread is running. `call` is the enclosing call."""
        if call.thread == thread_id():
            return call.top
        handed_over = self.workers.get(thread_id())
        return handed_over.node if handed_over is not None and handed_over.previous is call else call.node

    def enter(self, span: Span) -> Call | None:
        """Begin a call of `span`. Return None if the call is recursive: only the outermost one is timed."""
        previous, thread = get_call(), thread_id()
        above = previous.top if previous.thread == thread else self.position(previous)
        node = above.children.get(span) or self._node_below(above, span)
        if node is None:
            return None
        call = Call(previous, previous.cycle, node, span, thread)
        call.lane = self.lanes.current(previous)
        call.start = now_ns()
        _SET_CALL[call]
        call.cycle.running |= {call}
        return call

    def read_between_stages(self, cycle: Cycle) -> None:
        """Read the thread's counters in a detailed cycle. That lets other threads run, so a return must not do it."""
        now = now_ns()
        if cycle.is_open and now - max(cycle.read_ns, cycle.start) > NOTABLE_NS // 2 and cycle.thread == thread_id():
            cycle.read_ns = now
            self.watch.thread().read()

    @atomic
    def leave(self, call: Call, flags: int = 0) -> None:
        end = CALL[now_ns]
        # The garbage collector may close a coroutine in an unrelated context, which must not be changed.
        if _encloses(call, CALL[get_call]):
            _SET_CALL[call.previous or OUTSIDE]
        call.previous = None
        cycle = call.cycle
        cycle.running -= {call}
        if end - call.start > call.node.span.longest_ns:
            call.node.span.longest_ns = end - call.start
        if cycle.calls < cycle.room:
            cycle.calls += 1
            cycle.intervals += (call.node.index + call.lane + MAY_YIELD + flags, call.start, end)
        else:
            self.add_up(call, call.node, call.start, end)

    @atomic
    def add_up(self, inside: Call, node: Node, start: int, end: int) -> None:
        """Add a call's duration to running totals, without storing its start and end.

        This is used if the cycle's list of intervals is full, or if the call ended outside a cycle.
        """
        span = node.span
        cycle = inside.cycle
        if cycle.is_open and cycle.is_timed:
            if node not in cycle.folded:
                cycle.folded[node] = [0, 0]
            totals = cycle.folded[node]
            totals[0] += 1
            totals[1] += end - start
        elif self.timing and not cycle.is_open:
            began_inside = start < cycle.end  # If so, the cycle has already counted the first part.
            span.background_count += not began_inside
            span.background_ns += end - (cycle.end if began_inside else start)
            for current in self.open:
                if current.room and not current.links[LINKS_MAX * LINK_FIELDS :]:
                    current.links += (_CALLED, inside.lane, end, span.index, end - start)
                break

    def limit_open_calls(self) -> None:
        """Forget the oldest of too many open calls. `sys.monitoring` may report no end for an abandoned coroutine."""
        has_forgotten = MONITOR.limit_coroutines(OPEN_CALLS_MAX, {cycle.frame_id for cycle in list(self.open)})
        running = OUTSIDE.cycle.running
        if len(running) > OPEN_CALLS_MAX:
            running.difference_update(sorted(running, key=lambda call: call.start)[: -OPEN_CALLS_MAX // 2])
        if has_forgotten:
            self.notice(f"over {OPEN_CALLS_MAX:,} coroutines have not been seen to end; the oldest are no longer timed")

    def limit_waits(self) -> None:
        """Restore the library functions in which lanes wait, if the program calls them too often."""
        if not self.lanes.sees_waits or not self.lanes.is_too_costly():
            return
        self.lanes.sees_waits = False
        for name in WAIT_WRAPPERS:
            if self.spans[name].role is Role.INTERNAL:
                self.spans[name].state = State.REMOVED
        self.set_timing(self.timing)
        self.notice("queues and locks are used too often to follow them, so gains of overlapping stages are bounds")

    def _node_below(self, above: Node, span: Span) -> Node | None:
        for call in (get_call(), *_open_calls()):
            plain_calls = self.position(call).path[len(call.node.path) :]
            if (call.span is span and call.previous is not None) or span in plain_calls:
                return None
        # A task keeps the context in which it was created, even after those calls have ended.
        parent = ROOT if span in above.path else above
        if span not in parent.children:
            if len(self.nodes) >= NODES_MAX:
                self.notice(f"stages are nested in over {NODES_MAX:,} ways; further ones count as their caller's time")
                return None
            node = Node(parent, span)
            self.nodes.append(node)
            node.index = self.nodes.index(node)  # Another thread may have appended meanwhile.
            parent.children[span] = node
        return parent.children[span]

    # Cycles

    def in_cycle(self) -> bool:
        """Return whether this thread or task is running a cycle. A task that a cycle only started may begin its own."""
        cycle = get_call().cycle
        if cycle.is_open and cycle.thread == thread_id():
            return cycle.task is None or cycle.task is current_task()
        return self.resting_thread == thread_id()

    def switch_mask(self) -> int:
        """Return the on/off switches as a bit mask. The mask does not change during a cycle."""
        cycle = get_call().cycle
        if cycle.is_open:
            return cycle.switches
        return self.resting_switches if self.resting_thread else self.switches

    def begin(self, span: Span, is_async: bool, hook: Hook | None = None, args: tuple[Any, ...] = ()) -> Call:
        if not span.has_cycled:
            span.has_cycled = True
            self.clock.period_ns = self.clock.period_ns or now_ns()
            self.guarded(self.on_first_cycle, span, hook, args)
        if now_ns() >= self.points.due_ns:
            self.points.take(2 if hook else 1)
        cycle = Cycle(span)
        self.begun += 1
        span.calls += 1
        cycle.number, cycle.switches, cycle.thread, cycle.is_open = self.begun, self.switches, thread_id(), True
        cycle.task = current_task() if is_async else None
        call = Call(get_call(), cycle, ROOT, span, cycle.thread)
        call.lane = cycle.lane = self.lanes.current(OUTSIDE)
        cycle.running.add(call)
        try:
            set_call(call)
            self._start(cycle, is_async)
        except BaseException:  # A signal handler has raised, so nothing will end this cycle.
            set_call(call.previous or OUTSIDE)
            self.drop(cycle)
            raise
        return call

    def _start(self, cycle: Cycle, is_async: bool) -> None:
        clock, is_alone = self.clock, not self.open
        if is_alone:
            clock.opened_ns = now_ns()
            clock.first_cycle_ns = clock.first_cycle_ns or clock.opened_ns
        self.open.add(cycle)
        if self.rest > 0 or not self.active:
            self.rest -= 1
        else:
            cycle.is_timed = True
            cycle.room = INTERVALS_MAX
            if not self.timing and cycle.span.role is Role.CYCLE:
                self.set_timing(True)
            log, watched, now = self.watch.thread(), self.watched, now_ns()
            queue_ns = log.queue_ns if now - log.read_ns < READING_AGE_NS else log.read_for_cycle(is_start=True)
            cycle.run_queue_ns, watched.last_thread = queue_ns if log.has_queue else -1, cycle.thread
            if is_alone and self.watch.alarm and 0 < watched.computed_ns < self.watch.alarm.cycle_max_ns:
                self.watch.alarm.postpone(now, log.last[5])
            if now > watched.detail_due_ns:
                cycle.is_detailed = True
                watched.detail_due_ns = now + DETAIL_INTERVAL_NS
            cycle.is_async, cycle.cpu_start_ns = is_async, thread_time_ns()
        cycle.start = now_ns()
        if is_alone:
            clock.opened_ns = cycle.start

    @atomic
    def end(self, call: Call) -> None:
        """End a cycle. No signal handler can interrupt this until the cycle is closed."""
        cycle = call.cycle
        cycle.end = end = CALL[now_ns]
        was_open, cycle.is_open, cycle.room, cycle.task, cycle.waiter = cycle.is_open, False, 0, None, None
        if _encloses(call, CALL[get_call]):
            _SET_CALL[call.previous or OUTSIDE]
        call.previous = None
        cycle.running -= {call}
        if not was_open:
            return
        self.open -= {cycle}
        if not self.open:
            self.clock.covered_ns += end - self.clock.opened_ns
        if end >= self.points.due_ns:
            self.points.add(Chain([], (cycle.span,), True, []))
        wall_ns = end - cycle.start
        if not cycle.is_timed:
            self.skipped += 1
            self.skipped_ns += wall_ns
            self.clock.covered_ns -= wall_ns
            if wall_ns > NOTABLE_NS:
                self.watch_skipped(cycle.number, cycle.start, end, cycle.switches)
            return
        own_cpu_ns = thread_time_ns() - cycle.cpu_start_ns
        # Across an `await`, the thread's CPU time includes other tasks.
        cycle.cpu_ns = -1 if cycle.is_async else max(cycle.cpu_ns + own_cpu_ns, 0)
        off_core_ns = wall_ns - own_cpu_ns
        watched = self.watched
        computed_ns = wall_ns if 10 * off_core_ns < wall_ns else 0
        # One brief wait is usually for the probe's own thread, which must not react to it by waking more often.
        if computed_ns or watched.has_waited or off_core_ns > 2 * NOTABLE_NS:
            watched.computed_ns = computed_ns
        watched.has_waited = not computed_ns
        if off_core_ns >= OFF_CORE_MIN_NS or wall_ns > READING_AGE_NS:
            # The probe's own thread takes a computing cycle off its core briefly, which is not worth a file's reading.
            log = self.watch.threads.get(thread_id()) or self.watch.thread()
            log.tolerance_ns = min(OFF_CORE_MIN_NS + computed_ns // 10, NOTABLE_NS)
            waited_ns = log.read_for_cycle() - cycle.run_queue_ns
        else:
            waited_ns = 0
        if cycle.run_queue_ns >= 0:
            cycle.run_queue_ns = max(min(waited_ns, off_core_ns), 0)
        if not cycle.is_paused:
            row = (cycle.number, cycle.thread, cycle.start, end, cycle.switches, True, cycle.is_detailed)
            watched.rows.append(row)
        for running in list(cycle.running):
            for node, start in running.unfinished():
                cycle.intervals += (node.index + running.lane + MAY_YIELD, start, end)
        self.timed += 1
        if len(self.finished) < QUEUE_CYCLES_MAX:
            self.finished.append(cycle)
        else:
            self.dropped += 1
        self.clock.burst -= 1
        if self.clock.burst <= 0:
            self._plan_rest(end, cycle.calls)
        if self.rest > 0 and not any(each.is_timed for each in list(self.open)):
            self.set_timing(False)

    def drop(self, cycle: Cycle) -> None:
        """Close an open cycle without reporting it."""
        was_open, cycle.is_open, cycle.room = cycle.is_open, False, 0
        cycle.task = cycle.waiter = None
        self.open.discard(cycle)
        self.begun -= was_open and cycle.number == self.begun

    def start_over(self) -> None:
        """Count the run so far as start-up, and time the next cycles without a rest, because the cycle has changed."""
        self.rest = 0
        clock = self.clock
        clock.burst = FIRST_CYCLES
        clock.first_cycle_ns, clock.covered_ns, clock.period_ns, clock.period_first = 0, -self.skipped_ns, 0, self.begun

    def follows_children(self) -> bool:
        """Return whether a child process may be the bot: no cycle has begun here, or only one that nobody named."""
        return all(span.is_chosen or not span.has_cycled for span in list(self.spans.values()))

    def forget_cycles(self) -> None:
        """Discard the parent's cycles in a forked child."""
        self.begun = self.timed = self.skipped = self.skipped_ns = self.dropped = 0
        self.finished.clear()
        self.watched = WatchedCycles()
        self.start_over()

    def watch_skipped(self, number: int, start: int, end: int, switches: int) -> None:
        """Report a long cycle between two bursts. Its stages were not timed, but its cause can still be found."""
        if self.watched.computed_ns and end - start < SLOW_MIN_NS:
            return  # A cycle that waits still needs its reading, or a later slow cycle would be blamed for the wait.
        self.watch.thread().read_for_cycle()
        self.watched.rows.append((number, thread_id(), start, end, switches, False, False))

    def _plan_rest(self, now: int, calls: int) -> None:
        # The pause between bursts is a number of cycles, not a time. A timed pause would most often end during a slow
        # cycle, so the bursts would miss exactly the slow cycles.
        per_s = (self.begun - self.clock.period_first) * 1e9 / max(now - self.clock.period_ns, 1)
        self.clock.burst = BURST_CYCLES
        if per_s > TIMED_PER_S and calls * BURST_CYCLES > BURST_CALLS:
            self.clock.burst = max(BURST_CALLS // calls, BURST_CYCLES_MIN)
        self.rest = int((BURST_CYCLES * per_s / TIMED_PER_S - self.clock.burst) * self.points.jitter())
        self.clock.period_first = self.begun
        self.clock.period_ns = now

    def end_overdue_rest(self, now: int) -> None:
        """Resume timing early if the loop has slowed down. A fast loop is timed in bursts, with a rest between them."""
        if self.rest > 0 and now - self.clock.period_ns > 3e9 * BURST_CYCLES / TIMED_PER_S:
            self.rest = 0


@atomic
def _encloses(call: Call, inner: Call) -> bool:
    """Return whether `call` is `inner` or one of the calls around it."""
    # The loop lets threads switch only if calls end out of order. Recursion could exceed Python's limit.
    while inner is not call:
        if inner.previous is None:
            return False
        inner = inner.previous
    return True


def _open_calls() -> Iterator[Call]:
    """Yield the calls that enclose the running code, innermost first."""
    call = get_call()
    while call.previous is not None:
        yield call
        call = call.previous
