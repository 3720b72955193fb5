"""The probe in real programs: which functions it reaches, and where their calls land in the tree."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from core.observe.program.explanations import name_delays
from core.observe.program.messages import Cycles, Notice, Progress, Samples, Span, Switches
from core.observe.program.plan import Plan
from core.observe.program.wire import Config
from tests.support.profiling.probed import MARKS_FILE, PYTHON, run, run_plain, started, write

pytestmark = pytest.mark.slow


def test_every_kind_of_function_is_timed_from_its_first_call(tmp_path: Path) -> None:
    write(tmp_path, helpers="def imported(): return 1", late="def late(): return 2", plugin="def loaded(): return 3")
    source = """
        import functools, importlib.util, inspect, typing
        from helpers import imported

        def decorator(function):
            @functools.wraps(function)
            def wrapper(*args): return function(*args)
            return wrapper

        def careless(function):
            def wrapper(*args): return function(*args)
            return wrapper

        class Base:
            def method(self): return 4
            def inherited(self): return 5

        class Bot(Base):
            def method(self): return super().method() + self.__private()
            def __private(self): return 6
            @staticmethod
            def static(): return 7
            @classmethod
            def of_class(cls): return cls.__name__
            @property
            def value(self): return 8

        @decorator
        def decorated(): return 9
        @decorator
        def not_named(): return 10
        @careless
        def hidden(): return 11
        @functools.lru_cache(None)
        def cached(n): return n
        @typing.overload
        def signature(a: int): ...
        def signature(a, /, b=2, *rest, c, d=[4], **more): return a, b, rest, c, d, more

        bot = Bot()
        stored = bot.method

        def step():
            import late
            spec = importlib.util.spec_from_file_location("plugin", "plugin.py")
            plugin = importlib.util.module_from_spec(spec)
            spec.loader.exec_module(plugin)
            print(imported(), late.late(), plugin.loaded(), stored(), bot.inherited(), bot.static(), bot.of_class())
            print(bot.value, decorated(), not_named(), hidden(), cached(object), signature(1, c=3, a=5))
            print(inspect.signature(signature), inspect.getsource(signature))

        step(); step()
    """
    methods = ["Bot.method", "Bot.inherited", "Bot.static", "Bot.of_class", "Bot.value"]
    own = [*methods, "decorated", "hidden", "signature"]
    names = [f"bot:{name}" for name in (*own, "Base.method", "Bot.__private", "cached")]
    probed = run(tmp_path, source, *names, "helpers:imported", "late:late", "plugin:loaded", cycle="__main__:step")
    expected = {f">{name}": 1 for name in (*own, "imported", "late", "loaded")}
    expected |= {"Bot.method>Base.method": 1, "Bot.method>Bot.__private": 1}
    assert [probed.calls(cycle) for cycle in probed.cycles] == [expected | {">cached": 1}, expected]
    assert (probed.stdout, probed.stderr, 0) == run_plain(tmp_path)
    decorated = probed.spans["bot:decorated"]
    assert Path(decorated.file) == tmp_path / "bot.py"
    assert source.splitlines()[decorated.line - 1].strip() == "@decorator"
    assert probed.of(Notice) == []


def test_a_module_run_with_dash_m_answers_to_its_dotted_name(tmp_path: Path) -> None:
    (tmp_path / "package").mkdir()
    write(tmp_path / "package", __init__="", loop="def step(): pass\nfor _ in range(3): step()")
    assert len(run(tmp_path, "", cycle="package.loop:step", argv=[PYTHON, "-m", "package.loop"]).cycles) == 3


def test_names_that_cannot_be_timed_are_explained(tmp_path: Path) -> None:
    source = """
        import contextlib, math
        class Bot:
            def score(self): pass
        def prices(): yield 1
        @contextlib.contextmanager
        def session(): yield
        def step(): pass
        step()
    """
    names = ["bot:Bot.scroe", "bot:score", "bto:prices", "bot:prices", "bot:session", "math:sqrt", "bot:Bot"]
    spans = run(tmp_path, source, *names, "__main__:step").spans
    assert [spans[name].state for name in names] == ["missing"] * 3 + ["refused"] * 4
    assert [spans[name].near[0] for name in names[:3]] == ["bot:Bot.score", "bot:Bot.score", "bot:prices"]
    words = ["no such function", "no such function", "never imported", "generator", "generator", "compiled", "class"]
    assert [word in spans[name].reason for name, word in zip(names, words, strict=True)] == [True] * 7
    assert [name for name in names if spans[name].never_imported] == [names[2]]
    assert spans["__main__:step"].reason == "it is timed as bot:step"


def test_a_misspelt_cycle_is_reported_while_the_script_still_runs(tmp_path: Path) -> None:
    with started(tmp_path, "def step(): input()\nstep()", Config(cycles=("bot:stpe",))) as probed:
        probed.until(lambda: probed.programs and probed.spans)
        probed.until(lambda: probed.spans["bot:stpe"].state == "missing")
        assert probed.spans["bot:stpe"].near == ("bot:step",)


def test_a_module_that_is_not_imported_for_long_is_reported_until_it_is(tmp_path: Path) -> None:
    write(tmp_path, signals="def score(): pass", late="def score(): pass")
    source = """
        import signals, sys
        sys.modules["_tradetui_probe.installer"].IMPORT_WAIT_NS = (0, 0)
        def step():
            input()
            import late
            late.score()
        step()
    """
    with started(tmp_path, source, Config(cycles=("bot:step",), spans=("late:score",), find=False)) as probed:
        probed.until(lambda: probed.programs and "late:score" in probed.spans and probed.spans["late:score"].near)
        span = probed.spans["late:score"]
        assert (span.state, span.near) == ("missing", ("signals:score",))
        assert span.reason == "the program has not yet imported late"
        probed.release()
        assert probed.calls(probed.finish().cycles[0]) == {">score": 1}
    assert probed.spans["late:score"].state == "timed"


def test_nothing_is_missing_while_the_program_is_still_starting(tmp_path: Path) -> None:
    write(tmp_path, late="def score(): pass")
    source = """
        import gc, sys
        installer = sys.modules["_tradetui_probe.installer"].Installer
        next(each for each in gc.get_objects() if type(each) is installer)._patient_until = 0
        input()
        import late
        def step(): late.score()
        step()
    """
    with started(tmp_path, source, Config(cycles=("bot:step",), spans=("late:score",), find=False)) as probed:
        probed.until(lambda: probed.programs and "late:score" in probed.spans and probed.spans["late:score"].reason)
        assert name_delays(Plan(("bot",), "bot:step", ("late:score",)), probed.spans.values()) == [
            "still waiting for late:score: the program has not yet imported late"
        ]
        probed.release()
        assert probed.calls(probed.finish().cycles[0]) == {">score": 1}
    assert "missing" not in {span.state for span in probed.of(Span)}


def test_overlapping_cycles_in_tasks_and_threads_each_get_their_own_tree(tmp_path: Path) -> None:
    source = """
        import asyncio, threading
        def leaf(): pass
        def in_pool(): leaf()
        async def fetch():
            await asyncio.sleep(0)
            leaf()
        async def step(n):
            await asyncio.gather(*[fetch() for _ in range(n)])
            await asyncio.get_running_loop().run_in_executor(None, lambda: [in_pool() for _ in range(n)])
        async def main():
            await asyncio.gather(*[step(1 + i % 5) for i in range(50)])
        threads = [threading.Thread(target=asyncio.run, args=(main(),)) for _ in range(4)]
        for thread in threads: thread.start()
        for thread in threads: thread.join()
    """
    probed = run(tmp_path, source, "bot:leaf", "bot:in_pool", "bot:fetch")
    trees = sorted((probed.calls(cycle) for cycle in probed.cycles), key=lambda calls: calls[">fetch"])
    edges = (">fetch", "fetch>leaf", ">in_pool", "in_pool>leaf")
    assert trees == [dict.fromkeys(edges, n) for n in range(1, 6) for _ in range(40)]
    assert {cycle.cpu_ns for cycle in probed.cycles} == {None}


def test_work_belongs_to_the_cycle_that_started_it_until_that_cycle_ends(tmp_path: Path) -> None:
    source = """
        import threading
        from concurrent.futures import ThreadPoolExecutor
        pool, began, ended = ThreadPoolExecutor(2), threading.Event(), threading.Event()
        def work(n=0): pass
        def outlives():
            began.set()
            ended.wait()
            work()
        def fan_out():
            list(pool.map(work, range(3)))
            thread = threading.Thread(target=work)
            thread.start()
            thread.join()
        def step():
            fan_out()
            future = pool.submit(outlives)
            began.wait()
            return future
        future = step()
        ended.set()
        future.result()
        pool.submit(work).result()
    """
    probed = run(tmp_path, source, "bot:work", "bot:fan_out", "bot:outlives")
    assert probed.calls(probed.cycles[0]) == {">fan_out": 1, "fan_out>work": 4, ">outlives": 1}
    rows = [row for message in probed.of(Progress) for row in message.background]
    counts = {name: sum(n for span, n, _ in rows if span == probed.spans[name].id) for name in probed.spans}
    assert counts == {"bot:step": 0, "bot:work": 2, "bot:fan_out": 0, "bot:outlives": 0}


def test_a_greenlet_belongs_to_the_cycle_that_started_it(tmp_path: Path) -> None:
    """gevent is not among the test's dependencies, so this imitates the part of it that the probe uses."""
    gevent = """
        import contextvars
        class Greenlet:
            gr_context, callbacks = None, []
            add_spawn_callback = callbacks.append
            def __init__(self, function):
                for callback in self.callbacks: callback(self)
                self.join = lambda: (self.gr_context or contextvars.Context()).run(function)
    """
    write(tmp_path, gevent=gevent)
    source = """
        from gevent import Greenlet
        def fetch(): pass
        earlier = Greenlet(fetch)
        def step(): Greenlet(fetch).join(); earlier.join()
        step()
    """
    probed = run(tmp_path, source, "bot:fetch")
    assert probed.calls(probed.cycles[0]) == {">fetch": 1}


def test_a_cycle_that_schedules_the_next_one_does_not_contain_it(tmp_path: Path) -> None:
    source = """
        import asyncio
        async def main():
            global done
            done = asyncio.Event()
            await step(50)
            await done.wait()
        async def schedule(n):
            asyncio.ensure_future(step(n - 1)) if n > 1 else done.set()
            await asyncio.sleep(0)
        async def step(n): await schedule(n)
        asyncio.run(main())
    """
    probed = run(tmp_path, source, "bot:schedule")
    assert [probed.calls(cycle) for cycle in probed.cycles] == [{">schedule": 1}] * 50


def test_recursion_is_timed_once_and_reaches_the_same_depth(tmp_path: Path) -> None:
    source = """
        def down(n): return n and 1 + down(n - 1)
        def step(n): return step(n - 1) if n else down(900) + down(1)
        print(step(3), step(0), down(900))
    """
    probed = run(tmp_path, source, "bot:down")
    assert probed.stdout == "901 901 900\n"
    assert [probed.calls(cycle) for cycle in probed.cycles] == [{">down": 2}] * 2


def test_calls_beyond_the_limit_of_intervals_are_still_counted(tmp_path: Path) -> None:
    probed = run(tmp_path, "def tiny(): pass\ndef step(): [tiny() for _ in range(25_000)]\nstep()", "bot:tiny")
    assert probed.calls(probed.cycles[0]) == {">tiny": 25_000}
    assert len(probed.cycles[0].intervals) == 10_000


def test_a_fast_loop_is_timed_in_bursts_and_counted_exactly(tmp_path: Path) -> None:
    probed = run(tmp_path, "def a(): pass\ndef step(): a()\nfor _ in range(100_000): step()", "bot:a")
    last = probed.of(Cycles)[-1]
    assert (last.total, last.skipped + len(probed.cycles), last.dropped) == (100_000, 100_000, 0)
    assert 3_000 < len(probed.cycles) < 50_000
    assert all(len(cycle.intervals) == 1 for cycle in probed.cycles)


def test_a_loop_that_slows_down_is_timed_completely_again(tmp_path: Path) -> None:
    source = """
        import time
        def step(): pass
        for _ in range(100_000): step()
        for _ in range(100):
            time.sleep(0.008)
            step()
    """
    assert [cycle.number for cycle in run(tmp_path, source).cycles[-5:]] == list(range(100_096, 100_101))


def test_a_long_cycle_shows_its_open_spans_and_its_stack(tmp_path: Path) -> None:
    source = "def inner(): input()\ndef wait(): inner()\ndef step(): wait()\nstep()"
    with started(tmp_path, source, Config(cycles=("bot:step",), spans=("bot:wait",), find=False)) as probed:
        probed.until(lambda: any(len(message.open) == 2 for message in probed.of(Progress)))
        names = [probed.program.spans[span].name for span, _ in probed.of(Progress)[-1].open]
        assert names == ["bot:step", "bot:wait"]
        expected = [("bot:step", 3), ("bot:wait", 2), ("bot:inner", 1)]
        probed.until(
            lambda: any(
                stack.inside and [(frame.name, frame.line) for frame in stack.frames] == expected
                for message in probed.of(Samples)
                for stack in message.stacks
            )
        )
        probed.release()
        (cycle,) = probed.finish().cycles
    assert probed.of(Progress)[-1].open == ()
    assert cycle.cpu_ns is not None
    assert cycle.cpu_ns < cycle.wall_ns
    assert (cycle.run_queue_ns is not None) == Path("/proc/thread-self/schedstat").exists()


@pytest.mark.skipif(not Path("/proc/thread-self/schedstat").exists(), reason="only Linux reports the wait for a core")
@pytest.mark.parametrize("cycle_s", [0.0, 0.02])
def test_only_the_wait_for_a_core_inside_a_cycle_counts(tmp_path: Path, cycle_s: float) -> None:
    source = f"""
        import os, time
        os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
        def spin(seconds):
            end = time.thread_time() + seconds
            while time.thread_time() < end: pass
        def step(): spin({cycle_s})
        parent, rival = os.getpid(), os.fork()
        while not rival:
            if os.getppid() != parent: os._exit(0)
        for _ in range(5):
            spin(0.02)
            step()
        os.kill(rival, 9)
        os.waitpid(rival, 0)
    """
    cycles = run(tmp_path, source).cycles
    assert [0 <= cycle.run_queue_ns <= max(cycle.wall_ns - cycle.cpu_ns, 0) for cycle in cycles] == [True] * 5
    assert sum(cycle.run_queue_ns for cycle in cycles) >= 0.1 * cycle_s * 1e9


def test_overrides_are_timed_under_the_names_of_their_classes(tmp_path: Path) -> None:
    write(tmp_path, engine="class Strategy:\n    def next(self): pass\ndef step(each): each.next()")
    source = "import engine\nclass Mine(engine.Strategy):\n    def next(self): pass\nengine.step(Mine())"
    config = Config(cycles=("other:step", "engine:step"), overrides=("engine:Strategy.next",), find=False)
    with started(tmp_path, source, config) as probed:
        assert probed.calls(probed.finish().cycles[0]) == {">Mine.next": 1}


MARKED = """
    import asyncio, sys
    from {module} import cycle, span, switch
    fast = switch("fast")

    @span("decorated")
    async def decorated(): await asyncio.sleep(0)

    @cycle()
    async def step():
        with span("outer"):
            before = bool(fast)
            await asyncio.gather(decorated(), decorated())
            input()
            with span("outer"), span("inner"): pass
        print(before, bool(fast), "numpy" in sys.modules)

    for _ in range(2): asyncio.run(step())
"""


RELEASE_0_3_COPY = """
    import sys
    _SHARED_NAME, __all__ = "_tradetui_probe", ["cycle", "span", "switch"]
    if _SHARED_NAME in sys.modules:
        globals().update({name: getattr(sys.modules[_SHARED_NAME], name) for name in __all__})
"""
"""The part of release 0.3's `probe.py` through which a copy of that file reaches the running probe."""


@pytest.mark.parametrize("module", ["tradetui.probe", "copied", "copied_earlier"])
def test_marks_and_switches(tmp_path: Path, module: str) -> None:
    write(tmp_path, copied_earlier=RELEASE_0_3_COPY)
    shutil.copy(MARKS_FILE, tmp_path / "copied.py")
    with started(tmp_path, MARKED.format(module=module), Config()) as probed:
        probed.until(lambda: any(len(message.open) == 2 for message in probed.of(Progress)))
        probed.program.set_switches(1)
        # The probe reads commands after each report, so the third report from now follows the change.
        reports = len(probed.of(Progress))
        probed.until(lambda: len(probed.of(Progress)) > reports + 3)
        probed.release()
        probed.release()
        probed.finish()
    assert probed.of(Switches) == [Switches(("fast",))]
    assert probed.stdout == "False False False\nTrue True False\n"
    assert [cycle.switches for cycle in probed.cycles] == [0, 1]
    assert probed.calls(probed.cycles[1]) == {">outer": 1, "outer>decorated": 2, "outer>inner": 1}
    assert (Path(probed.spans["outer"].file).name, probed.spans["outer"].line) == ("bot.py", 11)


def test_marks_do_nothing_without_a_monitor(tmp_path: Path) -> None:
    shutil.copy(MARKS_FILE, tmp_path / "copied.py")
    write(tmp_path, bot=MARKED.format(module="copied"))
    assert run_plain(tmp_path, stdin="\n\n") == ("False False False\n" * 2, "", 0)


def test_a_call_outside_cycles_is_reported_while_it_runs(tmp_path: Path) -> None:
    source = """
        def stage(): input()
        stage()
    """
    with started(tmp_path, source, Config(spans=("bot:stage",))) as probed:
        probed.until(lambda: any(message.open for message in probed.of(Progress)))
        names = [probed.program.spans[span].name for span, _ in probed.of(Progress)[-1].open]
        probed.release()
        probed.finish()
    assert names == ["bot:stage"]


def test_samples_show_no_code_of_the_probe(tmp_path: Path) -> None:
    source = """
        import threading
        from tradetui.probe import span
        @span("marked")
        def marked(): input()
        def stage(): marked()
        def step():
            worker = threading.Thread(target=stage)
            worker.start()
            worker.join()
        step()
    """
    with started(tmp_path, source, Config(cycles=("bot:step",), spans=("bot:stage",), find=False)) as probed:
        probed.until(lambda: probed.programs and "bot:marked" in [frame.name for frame in probed.program.frames])
        probed.release()
        frames = probed.finish().program.frames
    assert [frame for frame in frames if Path(frame.file).is_relative_to(probed.listener.folder)] == []


def test_marks_with_ever_new_names_are_bounded(tmp_path: Path) -> None:
    source = """
        from tradetui.probe import cycle, span
        for order in range(500):
            with cycle(), span(f"order {order}"): pass
    """
    with started(tmp_path, source, Config()) as probed:
        assert len(probed.finish().cycles) == 500
    assert ["more than 400 span names" in notice.text for notice in probed.of(Notice)] == [True]
