"""Finds the functions that are to be timed, as soon as the program defines them, and installs their hooks."""

from __future__ import annotations

import gc
import os
import sys
from collections import deque
from importlib.machinery import SourceFileLoader
from types import CodeType, FrameType, FunctionType

from . import lookup
from .carriers import CARRIERS, carry_greenlets
from .hooking.files import OWN_FILES, hide_frames
from .hooking.monitoring import MONITOR
from .hooks import Hook, original_of
from .lanes import WAIT_WRAPPERS
from .lookup import ABSENT, STDLIB, is_installed, layers_of, module_names, name_of, refusal_of, vars_of
from .recording import Recorder
from .spans import Role, Span, State, now_ns
from .wrappers import CycleBlock, StageBlock, wrapper_for

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from typing import Any

    from .lookup import Namespace

SEEDS_MAX = 24
"""Maximum number of stages that the probe chooses by itself, before the collector has seen any samples."""
IMPORT_WAIT_NS = (30_000_000_000, 10_000_000_000)
"""How long to wait for a module before reporting that it is not imported: (from the start, from the first cycle)."""
WATCH_NS = 60_000_000_000
NO_SOURCE = "its source is missing or does not match its code"


class Installer:
    def __init__(self, recorder: Recorder, config: dict[str, Any]) -> None:
        self._recorder = recorder
        self._config = config
        self.finds_stages: bool = config["find"]
        self._frameworks: set[str] = set()
        self._patient_until = now_ns() + IMPORT_WAIT_NS[0]
        self.names_by_code: dict[int, str] = {}
        self.shared: set[str] = set()
        """The names of the helpers that several stages call."""
        self.modules: deque[Namespace] = deque(maxlen=64)
        self.loading: dict[int, CodeType] = {}
        """The code of each module that is being imported, by the id of its namespace."""
        self.traced: set[int] = set()
        """The ids of the namespaces whose import is being traced."""
        self.undo: list[Any] = []
        """Functions that remove the callbacks which the probe has given to libraries."""
        self._pinned: dict[Span, Callable[[Hook, Recorder], StageBlock]] = {}
        self._hooked_modules: set[str] = set()
        tried = [old for old, _ in config["tries"]]
        internal = [*CARRIERS, *WAIT_WRAPPERS]
        roles = ((Role.CYCLE, config["cycles"]), (Role.NAMED, config["spans"] + tried), (Role.INTERNAL, internal))
        for role, names in roles:
            for name in names:
                recorder.span(name, role)
        self._requested = list(recorder.spans.values())
        for index, name in enumerate(tried):
            recorder.spans[name].trials.append(index)
            recorder.switch_names.append(name)

    def replace(self, owner: object, name: str, wrapper: object) -> None:
        """Replace an attribute of a module or class until `undo_all`."""
        original = getattr(owner, name)

        def restore() -> None:
            if getattr(owner, name, None) is wrapper:  # The program may have added a wrapper of its own.
                setattr(owner, name, original)

        setattr(owner, name, wrapper)
        self.undo.append(restore)

    def undo_all(self) -> None:
        while self.undo:
            self.undo.pop()()

    def release(self) -> None:
        """Remove the probe's callbacks, and drop all references to the program's globals."""
        _Watcher.stop_current()
        self.modules.clear()
        self.undo_all()

    def own_namespaces(self) -> Iterator[Namespace]:
        """Yield the globals of the user's own modules, some of them twice."""
        for namespace in (*self.modules, *map(vars_of, list(sys.modules.values()))):
            if type(namespace) is dict and self.origin(str(namespace.get("__file__", "<")), namespace) == "own":
                yield namespace

    def watch_imports(self, main_module: str) -> None:
        modules, get_code = {span.name.partition(":")[0] for span in self._requested}, SourceFileLoader.get_code

        # Programs that load files past `sys.meta_path` still come through here. Unlike a wrapper of `exec_module`,
        # this one has returned before the module runs, so it shows in no traceback and misleads no warning.
        def watched_get_code(loader: Any, name: Any) -> Any:
            try:
                code = get_code(loader, name)
            except BaseException:
                hide_frames()
                raise
            has_spans = name in modules or name in self._hooked_modules
            is_watched = has_spans and self._recorder.pid == os.getpid()
            if is_watched and sys._getframe(1).f_globals.get("__name__") != "runpy":
                _Watcher.expect(name, self, self._recorder)
            return code

        self.replace(SourceFileLoader, "get_code", watched_get_code)
        if main_module:
            _Watcher.expect(main_module, self, self._recorder)

    def before_first_cycle(self, hook: Hook | None, args: tuple[Any, ...]) -> None:
        self._patient_until = now_ns() + IMPORT_WAIT_NS[1]
        self.resolve_all()
        _Watcher.stop_current()
        if hook is not None and self.finds_stages:
            self._time_callees(hook.function, args)
        if "gevent" in sys.modules and not self._recorder.begun:
            self.undo.append(carry_greenlets(sys.modules["gevent"], self._recorder))

    # Functions that are requested by name

    def spans_in(self, namespace: Namespace) -> list[Span]:
        names = module_names(namespace)
        return [span for span in self._requested if span.name.partition(":")[0] in names]

    def resolve_all(self) -> None:
        for span in self._requested:
            self.resolve(span)
        self.time_cycle_overrides()
        for name in self._config["overrides"]:
            for target in lookup.overrides_of(name):
                self.time(target, Role.NAMED)

    def time_cycle_overrides(self) -> None:
        for name in self._config["cycle_overrides"]:
            for target in lookup.overrides_of(name):
                if span := self.time(target, Role.CYCLE):
                    span.base = name

    def resolve_waiting(self) -> None:
        loaded = {name for each in (*self.modules, vars_of(sys.modules.get("__main__"))) for name in module_names(each)}
        for span in self._requested:
            module = span.name.partition(":")[0]
            if (module in loaded or module in sys.modules) and span.state not in (State.TIMED, State.REMOVED):
                self.resolve(span)
        self.time_cycle_overrides()
        self.time_replaced()
        if now_ns() > self._patient_until:
            self.give_up_waiting()

    def _namespaces_of(self, module: str) -> list[Namespace]:
        places = [*self.modules, vars_of(sys.modules.get("__main__"))]
        places = [each for each in places if module in module_names(each)]
        if module in sys.modules and module != "__main__":
            places.append(vars_of(sys.modules[module]))
        return places

    def resolve(self, span: Span) -> None:
        """Look up the function that `span` names and instrument it. If it cannot appear later, mark it as missing."""
        module, _, path = span.name.partition(":")
        head = path.partition(".")[0]
        places = self._namespaces_of(module)
        settled = bool(places)
        for namespace in places:
            target = lookup.at_path(namespace, path)
            if target is not ABSENT and target is not None:
                if span.role is Role.INTERNAL:
                    self._install_carrier(span, target, namespace)
                else:
                    self._install(span, target)
            code = self.loading.get(id(namespace))
            if code is None:
                settled &= not getattr(namespace.get("__spec__"), "_initializing", False) and "__file__" in namespace
                settled &= not self._is_launched(namespace)
            elif namespace.get(head) is None:
                settled &= head not in code.co_names and ("*",) not in code.co_consts
        if settled and span.state is State.WAITING:
            self._miss(span, places, f"the module {module} has no such function")

    def _is_launched(self, namespace: Namespace) -> bool:
        """Return whether a launcher, such as `coverage run`, may still be starting the script with these globals."""
        if namespace.get("__name__") != "__main__" or now_ns() > self._patient_until:
            return False
        return any(each.get("__name__") == "__main__" and id(each) in self.loading for each in list(self.modules))

    def give_up_waiting(self, at_exit: bool = False) -> None:
        for span in self._requested:
            module = span.name.partition(":")[0]
            if span.state is not State.WAITING or span.role is Role.INTERNAL:
                continue
            if at_exit or not self._namespaces_of(module):
                span.never_imported = at_exit and "<locals>" not in span.name
                # Before the first cycle the program may still be starting, so the function is not yet missing.
                state = State.MISSING if at_exit or self._recorder.begun else State.WAITING
                if state is State.MISSING or not span.reason:
                    self._miss(
                        span, [], f"the program {'never' if at_exit else 'has not yet'} imported {module}", state
                    )

    def _miss(self, span: Span, places: list[Namespace], reason: str, state: State = State.MISSING) -> None:
        """Record why `span` is not timed, with the names that the user may have meant."""
        if "<locals>" in span.name:
            reason = "a function inside another function cannot be named; mark it with tradetui.probe instead"
        known: list[str] = []
        if not places:  # The module's name is wrong, so look for the function in the others.
            path = span.name.partition(":")[2]
            head = path.partition(".")[0]
            others = [vars_of(each) for name, each in list(sys.modules.items()) if "_tradetui_" not in str(name)]
            others = [each for each in (*self.modules, *others) if type(each) is dict and head in each]
            homes = [each for each in others if each.get("__name__") == lookup.home_of(each[head])]
            known += [f"{module_names(each)[-1]}:{path}" for each in homes]
            places = [vars_of(sys.modules.get("__main__"))]
        for namespace in places:
            prefix = module_names(namespace)[-1]
            code = self.loading.get(id(namespace))
            known += [f"{prefix}:{name}" for name in (lookup.defined_in(code) if code else ())]
            known += [f"{prefix}:{name}" for name, value in lookup.members_of(namespace) if layers_of(value)]
        span.known, span.reason, span.state = list(dict.fromkeys(known))[:3_000], reason, state

    # Hooks

    def _install_carrier(self, span: Span, target: Any, namespace: Namespace) -> None:
        """Hook the library's own function, below any wrappers.

        A wrapper may take other arguments, and must see the program's functions instead of the probe's.
        """
        function = lookup.definition_among(layers_of(target), span.name)
        if function is None and span.state not in (State.TIMED, State.REMOVED):
            # A wrapper that came before the probe hides the function, which still refers to its globals.
            function = lookup.definition_among(gc.get_referrers(namespace), span.name)
            if function is None:
                span.state = State.REMOVED
                self._recorder.notice(f"the program has replaced {span.name}, so work started there is not followed")
        if function is not None:
            self._install(span, function)

    def _install(self, span: Span, target: Any) -> None:
        recorder, layers = self._recorder, layers_of(target)
        refusal = refusal_of(target, layers)
        if refusal:
            if span.state is not State.TIMED:
                span.reason, span.state = refusal, State.REFUSED
            return
        function = lookup.timed_layer(layers)
        hook = recorder.hooks.get(function)
        if hook is not None and not hook.is_current and span.role is not Role.INTERNAL:
            self._forget(hook)
            hook = None
        if hook is None:
            inner = original_of(layers[-1].__code__)
            hook = self._new_hook(function, span)
            if hook is None:
                return
            # Meanwhile another thread may have hooked the function, or the probe may have left.
            if recorder.hooks.setdefault(function, hook) is not hook or not recorder.pid:
                hook.release()
                if recorder.pid:
                    self._install(span, target)
                return
            self._hooked_modules.add(span.name.partition(":")[0])
            self.names_by_code[id(inner)] = span.name
            span.file, span.line = inner.co_filename, inner.co_firstlineno
            self._forget_old_hooks(span)
            if span.role is Role.CYCLE:
                self.note_framework(span)
        elif hook.span is not span:
            if not set(span.trials) <= set(hook.span.trials):
                hook.span.trials += span.trials
                hook.use_stub(wrapper_for(hook, recorder))
                hook.exchange(recorder.wants(hook.span))
            span.reason, span.state = f"it is timed as {hook.span.name}", State.REMOVED
            return
        if span.state is not State.TIMED:
            span.first_cycle, span.reason, span.known, span.state = recorder.begun + 1, "", [], State.TIMED
            hook.exchange(recorder.wants(span))
        elif not span.recursion:
            hook.exchange(recorder.wants(span))

    def _new_hook(self, function: FunctionType, span: Span) -> Hook | None:
        """Return a hook that is ready to be installed; None if the function cannot be timed, which the user is told."""
        recorder = self._recorder
        hook = Hook(function, span)
        needs_stub = span.role is Role.INTERNAL or bool(span.trials)
        may_have_block = self.may_rewrite or (MONITOR.is_on and span.role is not Role.FOUND)
        if not needs_stub and may_have_block and hook.prepare_block(has_lines=self.is_own(function)):
            hook.is_fixed = span.role is Role.CYCLE and span not in self._pinned
            block = CycleBlock if hook.is_fixed else self._pinned.get(span, StageBlock)
            hook.use_block(block(hook, recorder))
        elif span.role is not Role.FOUND:
            hook.use_stub(wrapper_for(hook, recorder))
        else:  # Nobody has asked for the frames of a stub.
            span.reason = NO_SOURCE if self.may_rewrite else "PyTorch's compiler is loaded"
            span.state = State.REMOVED
            if self.may_rewrite:
                recorder.notice(f"{span.name} is not timed: {NO_SOURCE}; name it with --span")
            return None
        return hook

    def note_framework(self, cycle: Span) -> None:
        """Mark the cycle function's package as a framework if it is an installed package, or has configured stages."""
        package = cycle.name.partition(":")[0].partition(".")[0]
        named = self._config["spans"] + self._config["overrides"]
        is_foreign = cycle.file.startswith(STDLIB) or is_installed(cycle.file, cycle.name.partition(":")[0])
        if is_foreign or any(name.startswith(package + ".") for name in named):
            self._frameworks.add(package)

    def _forget_old_hooks(self, span: Span) -> None:
        """Keep only the span's newest eight hooks, because its module may be reloaded any number of times."""
        for hook in [hook for hook in list(self._recorder.hooks.values()) if hook.span is span][:-8]:
            self._forget(hook)

    def _forget(self, hook: Hook) -> None:
        self._recorder.hooks.pop(hook.function, None)
        self.names_by_code.pop(id(hook.code), None)
        hook.release()

    # Functions that the program defines again

    def found_in(self, namespace: Namespace) -> list[Span]:
        """Return a module's timed functions that were not requested by name."""
        names = module_names(namespace)
        spans = dict.fromkeys(hook.span for hook in list(self._recorder.hooks.values()))
        timed = [span for span in spans if span.state is State.TIMED and span not in self._requested]
        return [span for span in timed if span.name.partition(":")[0] in names]

    def _is_timed(self, layers: list[FunctionType]) -> bool:
        hooks = filter(None, map(self._recorder.hooks.get, layers))
        return any(hook.span.state is State.TIMED and hook.is_current for hook in hooks)

    def _time_again(self, span: Span, target: Any) -> bool:
        """Time `target` if it is a new version of the span's function, and return whether it is timed only now."""
        layers = layers_of(target)
        if target is ABSENT or target is None or self._is_timed(layers):
            return False
        if refusal := refusal_of(target, layers):
            self._recorder.notice(f"the program has replaced {span.name}, and the new one is not timed: {refusal}")
            return False
        if span not in self._requested and name_of(layers[-1]) != span.name:
            return False  # Samples find that function under its own name.
        if (hook := self._recorder.hooks.get(lookup.timed_layer(layers))) and hook.span is not span:
            self._forget(hook)  # It was dropped as a stage.
        self._install(span, target)
        return self._is_timed(layers)

    def time_reloaded(self, namespace: Namespace) -> None:
        """Time the new versions of the found functions of a module that has just been imported again."""
        for span in self.found_in(namespace):
            self._time_again(span, lookup.at_path(namespace, span.name.partition(":")[2]))

    def time_replaced(self) -> None:
        """Time the functions that the program has replaced without an import that the probe could watch."""
        newest = {hook.span: hook for hook in list(self._recorder.hooks.values())}
        for span, hook in newest.items():
            if span.state is not State.TIMED or span.role is Role.INTERNAL:
                continue
            module, _, path = span.name.partition(":")
            namespace = vars_of(sys.modules.get(module))
            if not namespace:  # The script, or a file that the program loads by itself.
                namespace = (layers_of(hook.function) or [hook.function])[-1].__globals__
            target = lookup.at_path(namespace, path)
            is_unchanged = target is hook.function and hook.is_current
            if not is_unchanged and id(namespace) not in self.traced:
                self.time_if_replaced(span.name, target)

    def time_if_replaced(self, name: str, target: Any) -> None:
        """Time `target` if an earlier function of this name is timed, and report the gap."""
        span = self._recorder.spans.get(name)
        if span is None or span.state is not State.TIMED or span.role not in (Role.CYCLE, Role.NAMED, Role.FOUND):
            return
        if self._time_again(span, target):
            self._recorder.notice(f"the program has replaced {name}; it is timed again, but some calls may be missing")

    # Functions that nobody has named

    @property
    def may_rewrite(self) -> bool:
        """False once PyTorch's compiler is loaded, which reads the code of running frames instead of `__code__`."""
        return "torch._dynamo" not in sys.modules

    def time(self, target: Any, role: Role) -> Span | None:
        """Start timing the function `target`, unless it is already timed or was dropped as a stage earlier."""
        layers = layers_of(target)
        if self._is_timed(layers):
            return None
        span = self._recorder.span(name_of(layers[-1]), role)
        if span is not None and span.state is not State.REMOVED:
            self._install(span, target)
        return span

    def pin(self, target: Any, block: Callable[[Hook, Recorder], StageBlock]) -> Hook | None:
        """Give a function another block until `unpin`. The block stays in place between bursts, and after a reload."""
        self.time(target, Role.FOUND)
        hook = self._recorder.hooks.get(lookup.timed_layer(layers_of(target)))
        if hook is not None and not hook.is_fixed:
            self._pinned[hook.span] = block
            self._renew_blocks(hook.span)
        return hook

    def unpin(self, span: Span) -> None:
        if self._pinned.pop(span, None):
            self._renew_blocks(span)

    def _renew_blocks(self, span: Span) -> None:
        span.is_pinned = span in self._pinned
        for hook in list(self._recorder.hooks.values()):
            if hook.span is span and not hook.is_fixed:
                hook.use_block(self._pinned.get(span, StageBlock)(hook, self._recorder))
                hook.exchange(self._recorder.wants(span))

    def is_own(self, target: Any) -> bool:
        function = layers_of(target)[-1]
        return self.origin(function.__code__.co_filename, function.__globals__) == "own"

    def _time_callees(self, function: FunctionType, args: tuple[Any, ...]) -> None:
        """Guess from its code which functions the cycle calls, and time them, so that the first cycle has stages."""

        def own_callees(caller: Any, arguments: tuple[Any, ...]) -> dict[str, tuple[Any, Any]]:
            inner, found = layers_of(caller)[-1], {}
            for target, owner in lookup.callees_of(inner, arguments):
                layers = layers_of(target)
                last = layers[-1]
                is_own = self.is_own(target) and last is not inner
                is_plain = "<" not in last.__qualname__ and not last.__name__.endswith("__")
                if is_own and is_plain and not refusal_of(target, layers):
                    found[name_of(last)] = (target, owner)
            return found

        stages = own_callees(function, args)
        order, direct = list(stages), len(stages)
        below: dict[str, list[str]] = {}
        near = direct
        for name in order:
            if len(below) < 2 * SEEDS_MAX:
                target, owner = stages[name]
                callees = own_callees(target, (owner,))
                below[name] = list(callees)
                order += [each for each in callees if each not in stages]
                stages.update(callees)
                near = len(order) if len(below) <= direct else near
        # A helper shared by several stages, or anything it calls, is not a stage: it would absorb all their time.
        called = [name for callees in below.values() for name in callees]
        helpers = [name for name in order if called.count(name) > 1]
        for name in helpers:
            helpers += [each for each in below.get(name, ()) if each not in helpers]
        self.shared.update(helpers)
        # Beyond the second level, a large program has mostly small helpers; there the samples choose better.
        for name in [each for each in order[: max(near, SEEDS_MAX // 2)] if each not in self.shared][:SEEDS_MAX]:
            self.time(stages[name][0], Role.FOUND)

    def origin(self, file: str, namespace: Namespace) -> str:
        """Return whose code this is: "own", "framework" (the package that runs the cycle), "library" or "stdlib"."""
        module = str(namespace.get("__name__"))
        if module in lookup.MAIN_MODULES:
            return "own"
        if module.partition(".")[0] in self._frameworks:
            return "framework"
        if module == "tradetui.probe" or file.startswith(OWN_FILES) or is_installed(file, module):
            return "library"
        return "stdlib" if file.startswith((STDLIB, "<")) else "own"


class _Watcher:
    """Traces a module during its import, to instrument its functions as soon as they are defined.

    This times even a call that the module's top-level code makes.
    """

    def __init__(self, installer: Installer, recorder: Recorder) -> None:
        self._installer = installer
        self._recorder = recorder
        self.expected: set[str] = set()
        self.last_lines: dict[FrameType, int] = {}
        self.deadline = now_ns() + WATCH_NS

    @staticmethod
    def expect(module: str, installer: Installer, recorder: Recorder) -> None:
        tracer = sys.gettrace()
        watcher = _Watcher(installer, recorder) if tracer is None else getattr(tracer, "__self__", None)
        # A debugger's or coverage's tracer is left in place; polling then finds the functions.
        if isinstance(watcher, _Watcher):
            watcher.expected.add(module)
            sys.settrace(watcher.on_call)

    @staticmethod
    def stop_current() -> None:
        watcher = getattr(sys.gettrace(), "__self__", None)
        if isinstance(watcher, _Watcher):
            watcher.stop()

    def on_call(self, frame: FrameType, event: str, argument: Any) -> Any:
        if frame.f_code.co_name != "<module>" or frame.f_globals.get("__name__") not in self.expected:
            # A spawned process begins its work in `_bootstrap`, possibly without having imported the script.
            if now_ns() > self.deadline or (frame.f_code.co_name == "_bootstrap" and "__mp_main__" in self.expected):
                self.stop()
            return None
        self.expected.discard(frame.f_globals["__name__"])
        for span in self._installer.spans_in(frame.f_globals):
            span.state = State.WAITING if span.state is State.MISSING else span.state
        heads = {span.name.partition(":")[2].partition(".")[0] for span in self._installer.spans_in(frame.f_globals)}
        definitions = [each for each in frame.f_code.co_consts if isinstance(each, CodeType) and each.co_name in heads]
        self.last_lines[frame] = max((each.co_firstlineno for each in definitions), default=0)
        if self._installer.found_in(frame.f_globals):  # A reload is watched to its end.
            self.last_lines[frame] = sys.maxsize
        self._installer.traced.add(id(frame.f_globals))
        if heads or frame.f_globals["__name__"] in lookup.MAIN_MODULES:
            self._installer.modules.append(frame.f_globals)
        self._installer.loading[id(frame.f_globals)] = frame.f_code
        return self.on_line

    def on_line(self, frame: FrameType, event: str, argument: Any) -> Any:
        if frame not in self.last_lines:
            return None
        if event == "return":
            self._recorder.guarded(self._installer.time_reloaded, frame.f_globals)
            self._installer.loading.pop(id(frame.f_globals), None)
        spans = self._installer.spans_in(frame.f_globals)
        for span in spans:
            self._recorder.guarded(self._installer.resolve, span)
        is_early = (frame.f_lineno or 0) <= self.last_lines[frame]
        if event != "return" and (is_early or any(span.state is State.WAITING for span in spans)):
            return self.on_line
        self._installer.traced.discard(id(frame.f_globals))
        del self.last_lines[frame]
        frame.f_trace = None
        if not self.last_lines and not self.expected:
            self.stop()
        return None

    def stop(self) -> None:
        for frame in self.last_lines:
            frame.f_trace = None
            self._installer.traced.discard(id(frame.f_globals))
        self.last_lines.clear()
        if getattr(sys.gettrace(), "__self__", None) is self:
            sys.settrace(None)
