"""Counts, from samples, the functions and loops that could be the cycle. `core/observe/program/choice.py` chooses
one."""

from __future__ import annotations

import sys
from types import FunctionType, MethodType

from .hooks import COROUTINE, GENERATORS, original_of
from .lookup import ABSENT, layers_of, member_of, refusal_of, timed_layer
from .loops import NEXT_ITEM, LoopSource, Site, loops_around
from .recording import Recorder
from .rewriting import has_moved, line_of
from .scouts import Scouts
from .spans import now_ns

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from types import CodeType
    from typing import Any

    from .lookup import Namespace
    from .points import Place

CANDIDATES_SENT = 40
PLACES_MAX = 20_000
LIBRARY_AFTER_NS = 2_000_000_000
"""Calls of a library's function are counted only once it has been seen for this long without any cycle."""
NEXT_ITEM_NS = 2_000_000_000
"""How long to look for the wait of an `async for` loop, which may not be a coroutine at all."""
WAITING_WEIGHT = 0.05
"""How much waiting counts, compared with computing. The pause of a loop counts the square of this."""
FORWARDS = 0.85
"""A loop that spends this share of its work in the only user function that it calls is a mere driver of it."""


class Candidate:
    """A function. The fields that are sent are described by `core.observe.program.messages.Candidate`."""

    def __init__(self, name: str, file: str, line: int, is_own: bool, target: Any = None) -> None:
        self.name, self.file, self.line, self.is_own, self.target = name, file, line, is_own, target
        self.first_seen_ns = now_ns()
        self.work_ns = 0
        self.weight = 0.0
        self.above: list[Candidate] = []


class Loop(Candidate):
    """A loop in the user's code, named `MODULE:FUNCTION@LINE`."""

    def __init__(self, name: str, source: LoopSource, code: CodeType, namespace: Namespace) -> None:
        super().__init__(name, code.co_filename, source.lines[0], True)
        self.source, self.code, self.namespace = source, code, namespace
        self.stand_in = code.replace(co_firstlineno=self.line)
        """Represents the loop in samples, so that it has a name of its own there."""
        self.callees: dict[tuple[int, str], Candidate] = {}
        """The functions that the loop was seen to call, by line and bare name."""
        self.beat: tuple[Site, Any] | None = None
        self.pauses_seen = 0
        self.was_paused = False

    @property
    def awaits_sample(self) -> bool:
        """Whether this is a new `async for` loop, and no sample has shown yet in which coroutine it waits."""
        is_new = now_ns() - self.first_seen_ns < NEXT_ITEM_NS
        return is_new and any(site.path[-1] == NEXT_ITEM and not self.function_at(site) for site in self.source.pauses)

    def called_at(self, site: Site) -> Any:
        """Return what the loop calls at `site`, from its globals or else from samples; `ABSENT` if that is unknown."""
        head, *rest = site.path
        if head in self.code.co_varnames + self.code.co_cellvars + self.code.co_freevars:
            target = sys.modules.get(head, ABSENT) if head in self.code.co_names else ABSENT  # a local import
        else:
            target = self.namespace.get(head, ABSENT)
        for name in rest:
            target = target if target is ABSENT else member_of(target, name)
        seen = (self.callees.get((line, _bare(site.path[-1]))) for line in site.lines)
        return next((each.target for each in seen if each), ABSENT) if target is ABSENT else target

    def function_at(self, site: Site) -> Any:
        """Return what `site` calls if that is a Python function which runs directly below the loop; else None."""
        target = self.called_at(site)
        layers = layers_of(target) if type(target) in (FunctionType, MethodType, staticmethod, classmethod) else []
        if refusal_of(target, layers) or bool(timed_layer(layers).__code__.co_flags & COROUTINE) != site.is_awaited:
            return None
        return target


def _bare(name: str) -> str:
    return name.replace("_", "").lower()  # ccxt offers `watch_ticker` as `watchTicker` too.


class Candidates:
    def __init__(self, recorder: Recorder, scouts: Scouts, describe: Callable[[Place], tuple[str, str, Any]]) -> None:
        """`describe` returns a frame's name, its origin ("" for the probe), and its function if that can be timed."""
        self._recorder, self._scouts, self._describe = recorder, scouts, describe
        self.by_name: dict[str, Candidate] = {}
        self._places: dict[tuple[int, int], tuple[Any, ...]] = {}
        self._compared: set[tuple[str, str, int]] = set()
        """The file, name and first line of each function that has been compared with its source."""
        self._sampled_ns = 0

    def _at(self, place: Place) -> tuple[Any, ...]:
        """Return a frame's origin, its function, the loops that it is in, whether it is at a sleep, and its code."""
        running, namespace, line = place
        code, (name, origin, target) = original_of(running), self._describe(place)
        is_own, function, loops = origin == "own" and not code.co_name.endswith(("comp>", "expr>", "bda>")), None, []
        if target is not None:
            function = Candidate(name, code.co_filename, code.co_firstlineno, is_own, target)
            function = function if origin == "stdlib" else self.by_name.setdefault(name, function)
        if is_own and not self._recorder.begun:
            self._warn_if_edited(code)
        for source in loops_around(code, line) if is_own and line and not code.co_flags & GENERATORS else ():
            loop = Loop(f"{name}@{source.lines[0]}", source, code, namespace)
            loops.append(self.by_name.setdefault(loop.name, loop))
        known = origin, function, loops, is_own and "sleep(" in line_of(code, line), running
        self._places[id(running), line] = known
        return known

    def _warn_if_edited(self, code: CodeType) -> None:
        """Warn if the source no longer matches `code`, because loops and their pauses are found by line."""
        key = code.co_filename, code.co_name, code.co_firstlineno
        if key in self._compared:
            return
        self._compared.add(key)
        if has_moved(code):
            self._recorder.notice(
                f"{code.co_filename} has changed since the program loaded it, so its loops may be missed or timed "
                "wrongly; restart the program, or name a function with --cycle"
            )

    def add(self, stacks: list[tuple[list[Place], float]], ns: int) -> None:
        """Count one sample: the stack of each thread and task, with the share of a processor that works for it."""
        self._sampled_ns += ns
        weights: dict[Candidate, float] = {}
        for places, share in stacks:
            path, weight = self._follow(places, share)
            for depth, each in enumerate(path):
                each.above, weights[each] = path[:depth], max(weights.get(each, 0.0), weight)
        for each, weight in weights.items():
            each.weight += weight * ns
            each.work_ns += ns * (weight >= WAITING_WEIGHT)

    def _follow(self, places: list[Place], share: float) -> tuple[list[Candidate], float]:
        """Return the candidates on a stack, outermost first, and the weight of the sample."""
        path: list[Candidate] = []
        callers: list[Loop] = []
        is_import = is_paused = is_asleep = False
        line = 0
        for place in places:
            known = self._places.get((id(place[0]), place[2]))
            if known is None and len(self._places) >= PLACES_MAX:
                break
            origin, function, loops, sleeps, code = known or self._at(place)
            is_import = origin != "own" and (is_import or code.co_name == "_find_and_load")
            is_asleep = is_asleep or sleeps
            if function is not None and not is_import:
                for loop in callers:
                    loop.callees[line, _bare(code.co_name)] = function
                    if is_paused and code.co_flags & COROUTINE:
                        loop.callees[line, NEXT_ITEM] = function
                if is_paused:
                    break
                callers = []
                path += [function] * (origin != "stdlib" and function not in path)
            if loops and not is_paused:
                callers, line = loops, place[2]
                path += [loop for loop in loops if loop not in path]
                for loop in loops:
                    is_paused = line in loop.source.pause_lines
                    loop.pauses_seen, loop.was_paused = loop.pauses_seen + (is_paused > loop.was_paused), is_paused
        return path, WAITING_WEIGHT**2 if is_paused else WAITING_WEIGHT + share * (not is_asleep)

    def report(self) -> dict[str, Any]:
        """Return the fields of `core.observe.program.messages.Candidates`."""
        ranked = sorted(self.by_name.values(), key=lambda each: (not each.is_own, -each.weight))
        rows = []
        for each in [each for each in ranked if each.weight][:CANDIDATES_SENT]:
            calls, drives = self._passes(each) if isinstance(each, Loop) else (self._calls(each), "")
            above = [other.name for other in each.above]
            rows.append([each.name, each.is_own, each.work_ns, int(each.weight), calls, above, drives])
        return {"rows": rows, "sampled_ns": self._sampled_ns}

    def _calls(self, function: Candidate) -> int:
        is_due = not self._recorder.begun and now_ns() - function.first_seen_ns > LIBRARY_AFTER_NS
        return self._scouts.calls_of(function.target, function.is_own or is_due) or 0

    def _passes(self, loop: Loop) -> tuple[int, str]:
        """Return a lower bound of a loop's passes, 0 if it cannot be timed, and the function that it merely drives."""
        source, calls_of = loop.source, self._scouts.calls_of
        functions = {site: target for site in source.calls + source.beats if (target := loop.function_at(site))}
        own = {site: target for site, target in functions.items() if self._scouts.is_own(target)}
        sites = sorted((site for site in source.beats if site in functions), key=lambda site: site not in own)
        fixed = {hook.function for hook in list(self._recorder.hooks.values()) if hook.is_fixed}
        blocks = (site for site in sites if fixed.isdisjoint(layers_of(functions[site])))
        beats = ((site, functions[site]) for site in blocks if calls_of(functions[site], True) is not None)
        loop.beat = next(beats, None)
        can_pause = any(site.path[-1] == "sleep" or loop.function_at(site) for site in source.pauses)
        passes = loop.pauses_seen + 1 if loop.pauses_seen and can_pause and not source.only_waits else 0
        if loop.beat is None:
            return passes, ""
        # Other callers may add to the count of a helper, so the least called function is the best witness.
        counts = [calls_of(own[site], True) for site in sites if site in own] or [calls_of(loop.beat[1], True)]
        passes = max(passes, min((count for count in counts if count is not None), default=0))
        if loop.awaits_sample:  # If it were chosen now, its wait would count as a part of every cycle.
            passes = min(passes, 1)
        driven = [each for each in loop.callees.values() if each.is_own and each.weight]
        is_driver = len({*driven}) == len([site for site in own if site in source.calls]) == 1 and loop.beat[0] in own
        is_driver = is_driver and (len(source.calls) == 1 or driven[0].work_ns >= FORWARDS * loop.work_ns)
        return passes, driven[0].name if is_driver else ""
