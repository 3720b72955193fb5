"""Samples the program's stacks from the probe's own thread."""

from __future__ import annotations

import sys
from collections import deque, namedtuple
from types import CodeType

from .candidates import Candidates
from .hooks import is_probe_code, original_of
from .installer import SEEDS_MAX, Installer
from .lookup import STDLIB, layers_of, members_of, module_name, name_of, refusal_of
from .outside import Outside
from .pacing.threads import ThreadStacks
from .points import NEVER_NS, Chain, chain_of
from .recording import Recorder
from .spans import CURRENT_CALL, Cycle, Role, State, now_ns
from .stacks import awaiting_frames, stack_from, variables_of

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Any

    from .lookup import Namespace
    from .points import Place

COARSE_SAMPLE_S = 0.025
FINE_SAMPLE_S = 0.0025
PAUSE_MAX_S = 0.05
BUSY_COST_SHARE = 0.003
"""The share of a busy program's time that samples may take after the search for stages."""
BUSY_PERIOD_MAX_S = 1.0
WAKE_COST_S = 0.0002
"""About what a computing program loses by handing the interpreter lock to this thread and taking it back."""
FIRST_FINE_NS = 2_000_000_000
FRAMES_MAX = 20_000
STACK_DEPTH_MAX = 150
TASKS_MAX = 200
_STDLIB_STAGES = (
    *("copy:", "gzip:", "http.client:", "json:", "multiprocessing.pool:", "shutil:", "smtplib:", "statistics:"),
    *("subprocess:", "urllib.request:", "xmlrpc.client:"),
)
"""The parts of the standard library that may be chosen as stages.

Functions that wait for threads or tasks are excluded, because they would absorb the time of the awaited stages.
"""
_SYNCHRONISING = ("threading", "asyncio.locks", "asyncio.queues", "asyncio.tasks")
"""The modules in which a thread or task waits for another one, unless it is in `asyncio.sleep`."""

Stack = namedtuple("Stack", "is_inside indices is_busy awaits_work spot")
"""A sampled `Chain`. `indices` point into `Sampler.rows`, and `spot` is the result of `Sampler._spot`."""


def _awaits_work(chain: Chain) -> bool:
    """Return whether a thread or task only waits for others: for their end, or on a queue, a lock or an event."""
    if chain.awaits_work or not chain.places:
        return bool(chain.awaits_work)
    code, namespace, _ = chain.places[-1]
    return namespace.get("__name__") in _SYNCHRONISING and code.co_name != "sleep"


def _main_thread() -> int:
    return getattr(getattr(sys.modules.get("threading"), "_main_thread", None), "ident", 0)


class Sampler:
    """Counts the stacks of the program's threads and waiting asyncio tasks."""

    def __init__(self, recorder: Recorder, installer: Installer) -> None:
        self._recorder = recorder
        self._installer = installer
        self.frames: dict[tuple[str, str, int], int] = {}
        self.rows: list[list[Any]] = []
        self.by_code: dict[int, tuple[CodeType, int]] = {}
        self.targets: dict[str, Any] = {}
        """The functions seen so far that can be timed, by name."""
        self.stacks: dict[tuple[bool, tuple[int, ...]], list[int]] = {}
        self.spots: dict[tuple[int, ...], int] = {}
        """The time of each `_spot`."""
        self.count = 0
        self.ns = 0
        self.fine_until = 0
        self.seeding_until = 0
        self.outside = Outside(self.rows)
        self._loop_places: list[Place] = []
        self.candidates: Candidates | None = None
        """None if a flag has named the cycle."""
        self._tasks: list[Chain] = []
        self._threads = ThreadStacks(recorder.watch.threads)
        self._costs_ns: deque[int] = deque([0] * 5, maxlen=5)
        """The processor time of the latest samples. Their median ignores the first sight of a function."""
        self._has_sampled = False
        self._is_start_up = True

    def release(self) -> None:
        """Drop all references to the program's functions and globals."""
        self.by_code = {}
        self.targets = {}
        self.candidates = None
        self._loop_places = []
        self._tasks = []
        self._threads = ThreadStacks({})

    def note_loop(self) -> None:
        """Remember the callers of a cycle that is about to begin in this thread."""
        self._loop_places += [(frame.f_code, frame.f_globals, 0) for frame in stack_from(sys._getframe())]

    def begin_seeding(self) -> None:
        """Sample at the high rate for `FIRST_FINE_NS`, and time each function that the cycle is seen to call."""
        self.seeding_until = now_ns() + FIRST_FINE_NS
        self.fine_until = max(self.fine_until, self.seeding_until)

    def plan(self, cost_ns: int, is_computing: bool, is_busy: bool) -> float:
        """Schedule the next samples, with jitter so that they do not lock onto the loop. Return the pause in seconds.

        While the program `is_computing` without a wait, this thread's samples are unbiased, and only they can show
        generators and libraries. The program's threads then take none. If it `is_busy`, it pays for every sample, so
        fewer are taken.
        """
        points, now = self._recorder.points, now_ns()
        is_fine = now < self.fine_until
        pause_s = max(FINE_SAMPLE_S, 40e-9 * cost_ns) if is_fine else max(COARSE_SAMPLE_S, 100e-9 * cost_ns)
        period_s = min(pause_s, PAUSE_MAX_S) * (2 if is_busy else 1)
        if self._has_sampled:
            self._costs_ns.append(cost_ns)
        if is_busy and not is_fine:
            usual_cost_s = sorted(self._costs_ns)[len(self._costs_ns) // 2] / 1e9
            if is_computing:
                usual_cost_s += WAKE_COST_S
            period_s = min(max(period_s, usual_cost_s / BUSY_COST_SHARE), BUSY_PERIOD_MAX_S)
        points.period_ns = int(1e9 * period_s * points.jitter())
        points.next_ns = now if points.next_ns == NEVER_NS else points.next_ns
        points.due_ns = NEVER_NS if is_computing else points.next_ns
        return min(max(points.next_ns - now, 0) / 1e9, 2 * PAUSE_MAX_S)

    def sample(self, is_forced: bool) -> None:
        """Count the samples that the program's threads have taken, and take one here if it is due.

        `is_forced` says that this thread had to interrupt a computation.
        """
        recorder, outside = self._recorder, self.outside
        if self._is_start_up and recorder.begun:
            # Sent with the first cycle's samples, those of the start-up would make the loop's caller a stage.
            self._is_start_up = False
            self.stacks = {}
            self.count = self.ns = 0
        points, now = recorder.points, now_ns()
        elapsed_ns = points.claim_ns(now)
        self._has_sampled = bool(elapsed_ns or points.taken)
        if not self._has_sampled:
            return
        chains, tasks = self._chains(bool(elapsed_ns))
        self._tasks = tasks if elapsed_ns else self._tasks
        in_cycle, cycle_thread = bool(recorder.open or recorder.resting_thread), recorder.watched.last_thread
        current = {thread: self._stack(chain) for thread, chain in chains.items()}
        outside.note_clocks(self._threads.native_ids, self._threads.used_ns)
        while self._loop_places:
            outside.loop.update(self._indices([self._loop_places.pop()], False))

        def count(stacks: dict[int, Stack], waiting: list[Stack], ns: int, at: int, is_open: bool, runs: bool) -> None:
            self._count([*stacks.values(), *waiting], ns)
            if 0 < recorder.clock.first_cycle_ns < at:
                others = {thread: stack.indices for thread, stack in stacks.items() if not stack.is_inside}
                is_open |= cycle_thread in stacks and cycle_thread not in others
                outside.add(others, cycle_thread, runs, is_open, ns)

        for _ in range(len(points.taken)):
            ns, thread, chain, at, is_open = points.taken.popleft()
            count({**current, thread: self._stack(chain, True)}, [], ns, at, is_open, thread == cycle_thread)
            self._count_candidates({**chains, thread: chain}, ns, thread)
        if elapsed_ns:
            count(current, [self._stack(chain, False) for chain in tasks], elapsed_ns, now, in_cycle, is_forced)
            self._count_candidates(chains, elapsed_ns, 0)

    def _count_candidates(self, chains: dict[int, Chain], ns: int, running_thread: int) -> None:
        if self.candidates is None:
            return
        shares = {**self.outside.shares, running_thread: 1.0} if running_thread else self.outside.shares
        # The main thread and tasks may be waiting for work that they have handed over.
        whole = min(sum(shares.values()), 1.0)
        main = _main_thread()
        stacks = [(each.whole, whole if key == main else shares.get(key, 0.0)) for key, each in chains.items()]
        self.candidates.add(stacks + [(each.whole, whole * each.awaits_work) for each in self._tasks], ns)

    def function_at(self, place: Place) -> tuple[str, str, Any]:
        """Return a frame's name, its origin ("" for the probe), and its function if that can be timed."""
        code, namespace, _ = place
        index = (self.by_code.get(id(code)) or self._describe(code, namespace))[1]
        if index < 0:
            return "", "", None
        name, _, _, origin, is_timeable, _ = self.rows[index]
        is_unknown = name not in self.targets and (is_timeable or origin == "stdlib")
        return name, origin, self.targets.get(self._timeable(original_of(code), namespace) if is_unknown else name)

    def _count(self, stacks: list[Stack], elapsed_ns: int) -> None:
        """Add one sample, which has a stack for each thread and waiting asyncio task."""
        has_begun = self._recorder.begun
        stacks = [each for each in stacks if each.indices and (each.is_inside or each.is_busy or not has_begun)]
        has_cycle = any(each.is_inside for each in stacks)
        if has_begun and not has_cycle:
            return
        self.count += 1
        self.ns += elapsed_ns
        # The weights of one sample add up to its time; a stack that only waits for the others gets none.
        counted = [each for each in stacks if each.is_inside == has_cycle]
        working = [each for each in counted if not each.awaits_work] or counted
        weighted = [each for each in working if each.is_busy] or working
        for each in stacks:
            if each.is_inside and now_ns() < self.seeding_until:
                self._time_first_callee(each.indices)
            weight_ns = elapsed_ns // len(weighted) if each in weighted else 0
            totals = self.stacks.setdefault((each.is_inside, each.indices), [0, 0, 0])
            totals[0] += 1
            totals[1] += elapsed_ns
            totals[2] += weight_ns
            if each.spot and weight_ns:
                self.spots[each.spot] = self.spots.get(each.spot, 0) + weight_ns

    def _time_first_callee(self, stack: tuple[int, ...]) -> None:
        """Start timing the outermost user function below the cycle in `stack`.

        This does not wait for the collector's command, because a short program would end before it arrives.
        """
        rows = (self.rows[index] for index in stack[1:])
        name = next((row[0] for row in rows if row[3] == "own" and row[4]), "")
        if name in self.targets and name not in self._installer.shared and not name.endswith("__"):
            roles = [span.role for span in list(self._recorder.spans.values())]
            if Role.MARKED not in roles and roles.count(Role.FOUND) < SEEDS_MAX:
                self._installer.time(self.targets[name], Role.FOUND)

    def _chains(self, with_tasks: bool) -> tuple[dict[int, Chain], list[Chain]]:
        """Return the stacks of the program's threads by thread id, and those of its waiting asyncio tasks."""
        recorder = self._recorder
        # An idle thread counts separately only if it works for a cycle.
        wanted = [thread for thread, call in recorder.workers.copy().items() if call.cycle.is_open]
        wanted += [cycle.thread for cycle in list(recorder.open)]
        stacks = self._threads.read([*wanted, recorder.resting_thread, recorder.watched.last_thread, _main_thread()])
        chains = {}
        if not self._threads.threads:
            recorder.notice("most stack samples are left out while the program has subinterpreters")
        cycles = list(recorder.open)
        loops = {cycle.task.get_loop() for cycle in cycles if cycle.task is not None}
        for thread, frames in stacks.items():
            if not frames:
                continue
            chains[thread] = chain_of(frames, cycles, recorder.workers.get(thread))
            for each in frames[:20] if self.candidates else ():
                name = each.f_code.co_name
                if name in ("run", "run_forever") and each.f_globals.get("__package__") == "asyncio":
                    names = variables_of(thread, each)
                    owner = names.get("self")
                    loops.add(owner if name == "run_forever" else names.get("loop") or getattr(owner, "_loop", None))
        return chains, [each for loop in loops - {None} if with_tasks for each in self._waiting_tasks(loop, cycles)]

    def _stack(self, chain: Chain, is_busy: bool | None = None) -> Stack:
        if is_busy is None:
            is_busy = not chain.places[-1][0].co_filename.startswith(STDLIB)
        stack = self._indices(chain.places, below_stdlib=bool(chain.spans) or not chain.is_inside)
        if chain.spans and (stack or not chain.places):
            above = tuple(self._index(span.name, span.file, span.line, "own", True) for span in chain.spans)
            stack = tuple(dict.fromkeys(above + stack))
        spot = self._spot(chain.places) if chain.is_inside and stack else ()
        return Stack(chain.is_inside, stack, is_busy, _awaits_work(chain), spot)

    def _spot(self, places: list[Place]) -> tuple[int, ...]:
        """Return the innermost timed function of a stack, its line, and the function that it calls there, if any."""
        callee: tuple[int, ...] = ()
        is_in_probe = bool(places) and self.by_code.get(id(places[-1][0]), (None, -1))[1] < 0
        for code, _, line in reversed(places):
            index = self.by_code.get(id(code), (code, -1))[1]
            if index >= 0 and not code.co_name.endswith(("comp>", "<genexpr>")):
                span = self._recorder.spans.get(self.rows[index][0])
                if span is not None and span.state is State.TIMED:
                    return (index, 0 if is_in_probe and not callee else line, *callee)
                # A library's decorator says less than the function that it wraps.
                if not callee or self.rows[index][3] == "own" or "<locals>" not in self.rows[index][0]:
                    callee = (index,)
        return ()

    def _waiting_tasks(self, loop: Any, cycles: list[Cycle]) -> Iterator[Chain]:
        for task in list(sys.modules["asyncio"].all_tasks(loop))[:TASKS_MAX]:
            if getattr(task.get_coro(), "cr_running", True):
                continue
            frames = awaiting_frames(task.get_coro())
            # Before Python 3.12, a task's context can be reached only through the future that it waits for.
            waiter = getattr(task, "_fut_waiter", None)
            callbacks = getattr(waiter, "_callbacks", None) or ()
            contexts = [context for callback, context in callbacks if getattr(callback, "__self__", None) is task]
            context = task.get_context() if hasattr(task, "get_context") else contexts[0] if contexts else {}
            # `run_in_executor` returns a plain future, with a callback that passes a cancellation on to the pool.
            is_in_pool = any(getattr(callback, "__name__", "") == "_call_check_cancel" for callback, _ in callbacks)
            is_joining = any(each.f_code.co_name in ("_wait", "__aexit__") for each in frames[-2:])
            awaits_work = is_in_pool or is_joining or type(waiter).__name__ in ("_GatheringFuture", "Task")
            yield chain_of(frames, cycles, context.get(CURRENT_CALL))._replace(awaits_work=awaits_work)

    def _indices(self, places: list[Place], below_stdlib: bool) -> tuple[int, ...]:
        indices: list[int] = []
        for code, namespace, _ in places:
            index = (self.by_code.get(id(code)) or self._describe(code, namespace))[1]
            if index == -2:
                return ()
            if index >= 0 and (indices or not below_stdlib or self.rows[index][3] != "stdlib"):
                indices.append(index)
        return tuple(indices[:STACK_DEPTH_MAX])

    def _describe(self, running: CodeType, namespace: Namespace) -> tuple[CodeType, int]:
        """Return the code with its index in `rows`: -1 for the probe's own code, -2 for the code of `--try`."""
        code = original_of(running)
        if is_probe_code(running):
            index = -1
        elif str(namespace.get("__name__")).startswith("_tradetui_trial"):
            index = -2
        else:
            origin = self._installer.origin(code.co_filename, namespace)
            plain = f"{module_name(namespace, code)}:{getattr(code, 'co_qualname', code.co_name)}"
            may_be_stage = origin != "stdlib" or plain.startswith(_STDLIB_STAGES)
            name = self._installer.names_by_code.get(id(code)) or (may_be_stage and self._timeable(code, namespace))
            index = self._index(name or plain, code.co_filename, code.co_firstlineno, origin, bool(name))
        if len(self.by_code) < 2 * FRAMES_MAX:
            self.by_code[id(running)] = running, index
        return running, index

    def _timeable(self, code: CodeType, namespace: Namespace) -> str:
        """Return the name of the function whose code object is `code`; "" if it is a closure or cannot be timed."""
        for name, target in () if code.co_name.startswith("<") else members_of(namespace):
            layers = layers_of(target) if name.endswith(code.co_name) else []
            if layers and original_of(layers[-1].__code__) is code and not refusal_of(target, layers):
                name = name_of(layers[-1])
                if "<locals>" not in name:
                    self.targets[name] = target
                    self._installer.time_if_replaced(name, target)
                    return name
        return ""

    def _index(self, name: str, file: str, line: int, origin: str, timeable: bool) -> int:
        if (name, file, line) not in self.frames and len(self.rows) < FRAMES_MAX:
            self.frames[name, file, line] = len(self.rows)
            self.rows.append([name, file, line, origin, timeable, name in self._installer.shared])
        return self.frames.get((name, file, line), -1)
