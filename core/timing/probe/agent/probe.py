"""Starts the probe in a program, runs the probe's thread, and follows the program's forks and exit."""

from __future__ import annotations

import _thread
import atexit
import json
import os
import sys
from _thread import allocate_lock, get_ident, get_native_id  # Bound now: gevent replaces them.
from functools import partial
from time import thread_time_ns

from . import marks
from .candidates import Candidates
from .carriers import with_probe
from .children.deferred import CHILD_WAIT_S, HELPERS, block_signals, is_helper
from .chosen import ChosenCycle
from .hangs.lookout import Lookout
from .hooking.monitoring import MONITOR
from .hooks import FOLDER, Hook, begin_hooks, end_hooks
from .installer import Installer
from .lifetime import OwnThreads, empty_at_shutdown, has_child, watch_forks, weaken_imports
from .link import Link, Reporter
from .overdue import OverdueSampler
from .pacing.wakes import Wakes
from .points import NEVER_NS
from .recording import Recorder
from .sampler import FINE_SAMPLE_S, Sampler
from .scouts import Scouts
from .spans import Role, Span, now_ns
from .stacks import stack_from

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

SEND_NS = 50_000_000
BUSY_SEND_NS = 400_000_000
"""The longest interval for cycles that only compute. After half of it, a wake for a sample is also used to send."""
RETRY_NS = 500_000_000
"""How often the probe retries the socket, and looks again for functions that it has not found."""
FORK_WARNING = r"This process \(pid=\d+\) is multi-threaded"
FREE_THREADED = (
    "the program was not started: its stacks cannot be sampled safely without the interpreter lock; "
    "use a regular build of Python, or set PYTHON_GIL=1"
)


class Probe:
    def __init__(self, recorder: Recorder, config: dict[str, Any]) -> None:
        """`config` has the fields of `core.observe.program.wire.Config`, and the paths `socket` and `trial_file`."""
        self.recorder = recorder
        self.config = config
        self.installer = Installer(recorder, config)
        self.sampler = Sampler(recorder, self.installer)
        self.overdue = OverdueSampler(recorder, self.installer)
        self.lookout = Lookout(recorder, self.installer)
        self.scouts = Scouts(recorder, self.installer)
        self.chosen = ChosenCycle(recorder, self.installer)
        self.wakes = Wakes(recorder, self.overdue)
        self.reporter: Reporter | None = None
        self.lock = allocate_lock()
        """Held while sending. The program's threads take it only at exit."""
        self.trial_module: Any = None
        self.threads = OwnThreads()
        self.has_forked = False
        self.has_stranded_thread = False
        """Whether a thread of the probe was cut off while it inspected the program. Its references are never freed."""

    def start(self, is_child: bool, main_module: str) -> None:
        if not getattr(sys, "_is_gil_enabled", lambda: True)():
            if is_child:
                return
            link = Link(self.config["socket"])
            link.put("notice", text=FREE_THREADED)
            link.put("exit")
            link.exchange()
            os._exit(2)
        begin_hooks(has_tries=bool(self.config["tries"]))
        self.recorder.pid, self.recorder.on_first_cycle = os.getpid(), self.before_first_cycle
        self.recorder.is_dormant = is_child
        if not is_child:
            self.wake()
        self.wake_child_later()
        self.installer.resolve_all()
        self.installer.watch_imports(main_module)
        self.watch_exits()
        if self.config["has_limit"]:
            self.hide_own_interrupt()

    def wake_child_later(self) -> None:
        def wait(thread: int) -> None:
            block_signals()
            while self.recorder.is_dormant:
                self.threads.pause(CHILD_WAIT_S)
                verdict = is_helper(thread)
                if verdict:
                    return
                if verdict is not None:
                    self.wake_if_dormant()

        modules = {each.f_globals.get("__name__") for each in stack_from(sys._getframe())}
        if self.recorder.is_dormant and self.config["chooses"] and not HELPERS & modules:
            self.recorder.watch.thread()
            self.threads.start(partial(self.recorder.guarded, wait, get_ident()))

    def wake_if_dormant(self) -> None:
        was_dormant, self.recorder.is_dormant = self.recorder.is_dormant, False
        if was_dormant and self.recorder.pid:
            self.wake()

    def wake(self) -> None:
        self.recorder.watch.thread()  # Samples need the thread's clock, even if `threading` is never imported.
        if self.config["tries"] and self.trial_module is None:
            self.trial_module = _load_package("_tradetui_trial", self.config["trial_file"])
        self.connect()
        self.threads.start(self.run)

    def before_first_cycle(self, span: Span, hook: Hook | None, args: tuple[Any, ...]) -> None:
        self.wake_if_dormant()
        if self.chosen.span not in (None, span):  # A recipe or a mark is better than a guess.
            self.choose("", False)
        if (hook is not None or self.chosen.passes) and self.config["find"]:
            self.sampler.begin_seeding()
        self.scouts.search_soon()
        self.sampler.note_loop()
        self.installer.before_first_cycle(hook, args)

    def choose(self, name: str, is_only: bool) -> None:
        self.sampler.outside.start_over()
        self.recorder.start_over()
        self.chosen.choose(self.sampler.candidates.by_name.get(name) if self.sampler.candidates else None, is_only)

    def watch_exits(self) -> None:
        exit_now, execve = os._exit, os.execve

        def flushing_exit(status: int) -> None:
            self.finish()
            exit_now(status)

        # Launchers such as `poetry run` replace themselves with the real program, which needs the probe too.
        def probed_execve(path: Any, argv: Any, env: Any) -> None:
            if (
                self.recorder.pid == os.getpid()
                and not self.recorder.is_dormant
                and all(isinstance(name, str) for name in env)
            ):
                env = with_probe(env)
                with self.lock:
                    self.recorder.guarded(self.send)
            execve(path, argv, env)

        os.supports_fd.add(probed_execve)
        self.installer.undo.append(partial(os.supports_fd.discard, probed_execve))
        self.installer.replace(os, "_exit", flushing_exit)
        self.installer.replace(os, "execve", probed_execve)
        self.installer.replace(os, "execv", lambda path, argv: probed_execve(path, argv, os.environ))
        self.installer.undo.append(watch_forks(self.before_fork, self.after_fork))
        atexit.register(self.at_exit)

    def hide_own_interrupt(self) -> None:
        """Print no traceback for the interrupt with which the collector ends the program at its limit of cycles."""
        print_error = sys.excepthook

        def print_unless_announced(kind: type[BaseException], error: BaseException, traceback: Any) -> None:
            if kind is not KeyboardInterrupt or not os.path.exists(os.path.join(FOLDER, "interrupted")):
                print_error(kind, error, traceback)

        self.installer.replace(sys, "excepthook", print_unless_announced)

    def before_fork(self) -> None:
        self.has_forked = True
        # Python 3.12 warns of forking with threads, and would count the probe's.
        if (
            sys.version_info >= (3, 12)
            and self.recorder.pid
            and _thread._count() <= 1
            and (self.config["chooses"] or not self.recorder.is_dormant)
        ):
            import warnings

            warnings.filterwarnings("ignore", FORK_WARNING, DeprecationWarning)

    def after_fork(self) -> None:
        """A child that is forked before a named cycle has begun may be the bot. Any later one is only a worker."""
        recorder, modules = self.recorder, (each.f_globals.get("__name__") for each in stack_from(sys._getframe()))
        recorder.is_dormant = bool(recorder.pid) and recorder.follows_children() and "_tradetui_trial" not in modules
        recorder.pid = os.getpid() if recorder.is_dormant else 0
        self.forget_threads()
        self.disconnect()
        if recorder.is_dormant:
            recorder.forget_cycles()
        recorder.guarded(self.wake_child_later)

    def forget_threads(self) -> None:
        """Discard the state of the parent's threads in a forked child."""
        if self.lock.locked() or self.recorder.watch.is_sampling:
            self.has_stranded_thread = True
        self.lock = allocate_lock()
        self.threads = OwnThreads()
        self.recorder.watch.forget_watchdog()

    def connect(self) -> None:
        try:
            link = Link(self.config["socket"])
        except OSError:
            return
        options = [self.config[name] for name in ("tolerance", "try_calls")]
        self.recorder.trials = [self.trial_module.Trial(*names, *options) for names in self.config["tries"]]
        if self.config["chooses"]:
            self.sampler.candidates = Candidates(self.recorder, self.scouts, self.sampler.function_at)
        self.reporter = Reporter(link, self.recorder, self.sampler)
        self.recorder.active, self.recorder.rest = True, 0
        self.recorder.set_timing(True)
        self.recorder.watch.time_collections(True)

    def disconnect(self) -> None:
        """Restore the program's code and turn all switches off."""
        reporter, self.reporter, self.recorder.active, self.recorder.switches = self.reporter, None, False, 0
        if self.chosen.span is not None:
            self.chosen.choose(None)
        self.recorder.set_timing(False)
        self.recorder.watch.time_collections(False)
        self.wakes.close()
        self.recorder.points.next_ns = self.recorder.points.due_ns = NEVER_NS
        self.scouts.remove()
        MONITOR.rest()
        if reporter is not None:
            reporter.link.close()

    def finish(self) -> None:
        """Send the last cycles at exit. Bytes that do not fit into the socket go to a file, so the exit never waits."""
        if self.recorder.pid != os.getpid() or not self.lock.acquire(timeout=1):
            return
        try:
            if self.reporter is not None:
                self.recorder.guarded(self.send_last, self.reporter)
        except KeyboardInterrupt:
            pass
        finally:
            self.recorder.pid = 0
            self.disconnect()
            self.lock.release()

    def at_exit(self) -> None:
        """Leave the program, so that Python flushes its files and finalises its objects as without the probe."""
        try:
            self.finish()
        finally:
            self.recorder.pid = 0
            self.recorder.is_dormant = False
            if not self.threads.end() or self.has_stranded_thread:
                empty_at_shutdown(list(self.installer.own_namespaces()))
            self.leave()
            self.release()
            sys.meta_path[:] = [
                each for each in sys.meta_path if not type(each).__module__.startswith(f"{__package__}.")
            ]
            weaken_imports()

    def leave(self) -> None:
        """Restore the program's code for good."""
        end_hooks(self.disconnect)

    def release(self) -> None:
        """Drop every reference to the program. Call this after `leave`."""
        self.scouts.release()
        self.sampler.release()
        self.recorder.release()
        self.installer.release()
        if self.trial_module is not None:
            self.trial_module.release()
            self.trial_module = None

    def send_last(self, reporter: Reporter) -> None:
        recorder, link = self.recorder, reporter.link
        if recorder.trials:
            self.send()
            recorder.guarded(self.trial_module.finish, recorder.trials)
        self.installer.loading.clear()
        recorder.guarded(self.installer.resolve_all)
        recorder.guarded(self.installer.give_up_waiting, True)
        reporter.report(last=True)
        link.put("exit", left_fork=self.has_forked and has_child())
        link.exchange()
        if link.unsent:
            with open(os.path.join(FOLDER, f"unsent-{recorder.pid}"), "wb") as file:
                file.write(link.unsent)

    # The probe's thread

    def run(self) -> None:
        recorder = self.recorder
        block_signals()
        recorder.watched.probe_thread = get_native_id()
        sent_at = retried_at = now_ns()
        pause_s = FINE_SAMPLE_S
        while recorder.pid:
            if recorder.active:
                is_searching = now_ns() < self.sampler.fine_until
                self.wakes.sleep(pause_s, 0 if is_searching else sent_at + BUSY_SEND_NS)
            else:
                self.threads.pause(RETRY_NS / 1e9)
            with self.lock:
                now, cpu_start_ns = now_ns(), thread_time_ns()
                if not recorder.pid:
                    return
                if recorder.active:
                    try:  # noqa: SIM105
                        self.sampler.sample(self.wakes.is_forced)
                    except Exception:  # The program changed the data being read; skip this sample.
                        pass
                cost_ns = thread_time_ns() - cpu_start_ns
                if now - retried_at >= RETRY_NS:
                    retried_at = now
                    recorder.guarded(self.installer.resolve_waiting if recorder.active else self.connect)
                    recorder.guarded(recorder.limit_open_calls)
                    recorder.guarded(recorder.limit_waits)
                is_busy = self.wakes.is_costly
                if now - sent_at >= (BUSY_SEND_NS // 2 if is_busy and now > self.sampler.fine_until else SEND_NS):
                    sent_at = now
                    if not recorder.begun:
                        recorder.guarded(self.installer.time_cycle_overrides)
                    if passes := self.chosen.passes:
                        recorder.guarded(passes.drop_left)
                    recorder.guarded(self.send)
                recorder.end_overdue_rest(now)
                if recorder.active:
                    recorder.guarded(self.rewrite)
                    pause_s = self.sampler.plan(cost_ns, self.wakes.is_computing, is_busy)

    def rewrite(self) -> None:
        """Let further functions take samples, or restore all that nobody has named if they must not be rewritten."""
        if not self.config["find"]:
            return
        if self.installer.may_rewrite:
            self.scouts.advance()
            return
        self.recorder.notice("PyTorch's compiler is loaded, so only the functions named with --span are timed")
        self.scouts.remove()
        for span in list(self.recorder.spans.values()):
            self.recorder.untime(span, "PyTorch's compiler is loaded")

    def send(self) -> None:
        recorder, reporter = self.recorder, self.reporter
        if reporter is None:
            return
        sightings = self.lookout.report(is_guess=self.chosen.span is not None)
        if sightings and not reporter.link.unsent:  # Behind a backlog, they would arrive outdated.
            reporter.link.put("sightings", None, **sightings)
        reporter.report()
        try:
            commands = reporter.link.exchange()
        except OSError:
            self.disconnect()
            recorder.dropped += len(recorder.finished)
            recorder.finished.clear()
            for trial in recorder.trials:
                trial.close()
            return
        for command in commands:
            self.apply(command)

    def apply(self, command: dict[str, Any]) -> None:
        recorder, targets, kind = self.recorder, self.sampler.targets, command["type"]
        if kind == "switches":
            recorder.switches = int(command["mask"])
        elif kind == "sample":
            earliest = self.sampler.fine_until if command.get("extend") else 0
            self.sampler.fine_until = max(now_ns() + int(command["seconds"] * 1e9), earliest)
        elif kind == "cycle" and command["name"]:
            self.choose(command["name"], command["is_only"])
        elif kind == "cycle":
            self.chosen.choose(None)
        for name in command.get("names", ()):
            if kind == "untime" and name in recorder.spans:
                recorder.untime(recorder.spans[name], command["reason"])
            elif kind == "time" and name in targets:
                self.installer.time(targets[name], Role.FOUND)


def _load_package(name: str, path: str) -> Any:
    from importlib.util import module_from_spec, spec_from_file_location

    spec: Any = spec_from_file_location(name, path, submodule_search_locations=[os.path.dirname(path)])
    module = sys.modules[name] = module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def read_config() -> Any:
    with open(os.path.join(FOLDER, "probe.json"), encoding="utf-8") as file:
        return json.load(file)


def start_probe(is_child: bool, main_module: str) -> Probe:
    """Start this process's probe. `main_module` is the name of the script's module, or empty if that has begun."""
    probe = Probe(marks.recorder, read_config())
    marks.recorder.guarded(probe.start, is_child, main_module)
    return probe
