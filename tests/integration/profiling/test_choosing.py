"""Programs whose cycle nobody names. Each runs until the test has seen enough."""

import textwrap
import time
from contextlib import contextmanager

import pytest

from core.observe.program.choice import SETTLE_S
from core.observe.program.cycles import load_kernel
from core.observe.program.messages import Candidate, Candidates
from core.observe.program.observation import Observation
from core.observe.program.plan import Plan
from tests.support.profiling.probed import started

pytestmark = pytest.mark.slow

STAGES = """
import asyncio, multiprocessing, os, pickle, queue, threading, time
from time import sleep
def fetch(): time.sleep(0.002)
def send(): time.sleep(0.001)
def step(): fetch(); send()
async def poll(): await asyncio.sleep(0.002)
async def watch_ticker(): await asyncio.sleep(0.004)
async def tick(): await poll(); send()
"""
"""With this beginning, a program's own first line is line 11."""


@contextmanager
def observed(folder, source, **options):
    load_kernel()
    plan = Plan(("python", "bot.py"), **options)
    seen = Observation(plan)
    with started(folder, STAGES + textwrap.dedent(source), plan.probe_config()) as probed:
        probed.on_message = lambda program, message: (seen.take(program, message), seen.steer(time.monotonic()))
        yield probed, seen
        assert probed.stderr == ""
        assert not [each for each in seen.notices if "failed" in each]


def calls(record):
    counts = zip(record.tree.names[1:], record.count[1:].tolist(), strict=False)
    return {name.partition(":")[2]: count for name, count in counts if count}


PROGRAMS = {
    "function": ("def run():\n while True: step()\ndef main(): run()\nmain()", "step", {"fetch": 1, "send": 1}),
    "coroutine": ("async def main():\n while True: await tick()\nasyncio.run(main())", "tick", {"poll": 1, "send": 1}),
    "beat": ("def main():\n while True:\n  fetch()\n  fetch()\n  send()\nmain()", "main@12", {"fetch": 2, "send": 1}),
    "inner loop": ("while True:\n for _ in 'abc':\n  send()\n time.sleep(0.005)", "<module>@11", {"send": 3}),
    "no function": ("while True:\n total = sum(range(9_000))\n sleep(0.005)", "<module>@11", {}),
    "overrun": ("while True:\n fetch()\n send()\n if not os:\n  sleep(1)", "<module>@11", {"fetch": 1, "send": 1}),
    "stream": (
        "async def main():\n while True:\n  await watch_ticker()\n  fetch()\n  send()\n  await asyncio.sleep(0)\n"
        "asyncio.run(main())",
        "main@12",
        {"fetch": 1, "send": 1},
    ),
    "generator": (
        "async def feed():\n while True: yield await poll()\n"
        "async def main():\n async for _ in feed():\n  fetch()\n  send()\nasyncio.run(main())",
        "main@14",
        {"fetch": 1, "send": 1},
    ),
    "child": (
        "def trade():\n while multiprocessing.parent_process().is_alive(): step()\n"
        "if __name__ == '__main__': multiprocessing.Process(target=trade).start()",
        "step",
        {"fetch": 1, "send": 1},
    ),
}


@pytest.mark.parametrize("kind", PROGRAMS)
def test_one_pass_becomes_the_cycle(tmp_path, kind):
    source, name, stages = PROGRAMS[kind]
    with observed(tmp_path, "\n" + source) as (probed, seen):
        probed.until(lambda: len(seen.cycles) > 10)
        assert (seen.tree.root, seen.is_guess) == (f"bot:{name}", True)
        assert [calls(each) for each in list(seen.cycles)[-5:]] == [stages] * 5


def test_a_loop_may_become_the_cycle_during_its_pause(tmp_path):
    source = """
        import sys
        chosen = sys.modules["_tradetui_probe"].chosen.ChosenCycle
        def promote_during_pause(self, span, promote=chosen._promote):
            while sys._current_frames()[threading.main_thread().ident].f_code.co_name != "__call__":
                time.sleep(0.001)
            promote(self, span)
        chosen._promote = promote_during_pause
        while True:
            total = sum(range(9_000))
            sleep(0.005)
    """
    with observed(tmp_path, source) as (probed, seen):
        probed.until(lambda: len(seen.cycles) > 10)


def test_a_pause_is_outside_the_cycle_and_only_the_loop_gets_another_sleep(tmp_path):
    source = """
        while not os.path.exists("rest"):
            assert time.sleep is sleep is pickle.loads(pickle.dumps(sleep))
            exec("from time import *; sleep", {})
            time.sleep(0.01)
        while "sleep" not in vars(time) or "__getattr__" in vars(time): sleep(0.01)
    """
    with observed(tmp_path, source) as (probed, seen):
        probed.until(lambda: len(seen.cycles) > 5)
        first, second = list(seen.cycles)[-2:]
        assert (second.started_ns - first.started_ns) / 1e6 - first.wall_ms > 9
        (tmp_path / "rest").touch()
        probed.listener.close()
        assert probed.finish().process.returncode == 0


def test_the_user_chooses_another_cycle_and_returns_to_the_first(tmp_path):
    with observed(tmp_path, "\nwhile True: step()") as (probed, seen):
        probed.until(lambda: seen.cycles)
        for name, stages in (("fetch", {}), ("step", {"fetch": 1, "send": 1})):
            before, seen.chooser.wanted = seen.cycles_total, f"bot:{name}"
            probed.until(lambda: seen.chosen == seen.chooser.wanted and len(seen.cycles) > 3)
            assert seen.cycles[0].cycle > seen.former_cycles >= before
            assert calls(seen.cycles[-1]) == {name: 1, **stages}
            assert seen.summary().spans.keys() == {"cycle", *(f"bot:{each}" for each in (name, *stages))}
            assert seen.summary().spans["cycle"]["count"] == seen.cycles_counted == len(seen.cycles)


def test_marks_replace_a_warm_up_loop_whose_last_pass_is_dropped(tmp_path):
    source = """
        while not os.path.exists("warm"):
            fetch()
            send()
        input()
        from tradetui.probe import cycle
        for _ in range(7):
            with cycle(): pass
    """
    with observed(tmp_path, source) as (probed, seen):
        probed.until(lambda: seen.cycles and seen.open_spans)
        (tmp_path / "warm").touch()
        probed.until(lambda: not seen.open_spans)
        probed.release()
        probed.finish()
        assert (seen.chosen, seen.cycles_counted, seen.summary().spans["cycle"]["count"]) == ("", 7, 7)


def test_a_guess_from_the_start_up_is_withdrawn_once_the_marks_are_loaded(tmp_path):
    """Otherwise the guess's calls would count towards `--cycles`, and end the run before its first real cycle."""
    with observed(tmp_path, "input()\nimport tradetui.probe\ninput()", cycles=7) as (probed, seen):
        probed.until(lambda: probed.of(Candidates))
        logger = Candidate("logging:Logger.info", is_own=False, work_ns=1_000, weight=1_000, calls=2)
        seen.take(probed.program, Candidates((logger,), sampled_ns=1_000))
        seen.steer(time.monotonic() + 2 * SETTLE_S)
        assert seen.chooser.current.row is logger
        probed.release()
        probed.until(lambda: any(each.has_marks for each in probed.of(Candidates)))
        assert seen.chooser.current is None


def test_jobs_of_pools_and_their_callbacks_are_stages(tmp_path):
    source = """
        from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
        def mapped(x): return x
        def lazy(x): return x
        def submitted(x): return x
        def work():
            assert pool.map(mapped, "ab") == list(pool.imap(lazy, "ab", 2)) == list(processes.map(submitted, "ab"))
            go, done = threading.Event(), threading.Event()
            threads.submit(go.wait).add_done_callback(lambda _: (send(), done.set()))
            go.set()
            done.wait()
            pool.apply(int)
            fetch()
        if __name__ == "__main__":
            with multiprocessing.Pool(1) as pool, ProcessPoolExecutor(1) as processes, ThreadPoolExecutor() as threads:
                work()
                work()
    """
    with observed(tmp_path, source, cycle="bot:work") as (probed, seen):
        probed.finish()
        assert calls(seen.cycles[-1]) == {"mapped": 1, "lazy": 1, "submitted": 2, "": 1, "send": 1, "fetch": 1}
        times = {probed.program.spans[row[0]].name: row[3:] for row in probed.cycles[-1].intervals.tolist()}
        assert times["bot:mapped"][1] <= times["bot:lazy"][1] <= times["bot:fetch"][0]


def test_sampling_delays_no_destructor_and_survives_replaced_clocks(tmp_path):
    source = """
        import sys, weakref
        for module in [each for each in sys.modules.values() if type(each) is type(os) and each is not time]:
            vars(module).update({name: int for name, value in vars(module).items() if value is time.perf_counter_ns})
        def hold():
            value = set()
            time.sleep(0.015)
            return weakref.ref(value)
        while True:
            assert hold()() is None
    """
    with observed(tmp_path, source) as (probed, seen):
        probed.until(lambda: len(seen.cycles) > 20 or probed.stderr)
        assert min(each.wall_ms for each in seen.cycles) > 0


def test_a_file_that_was_edited_after_it_was_loaded_is_named(tmp_path):
    source = """
        import pathlib
        def main():
            while True:
                fetch()
                sleep(0.005)
        file = pathlib.Path(__file__)
        file.write_text("# A comment.\\n" + file.read_text())
        main()
    """
    with observed(tmp_path, source) as (probed, seen):
        probed.until(lambda: seen.notices)
        assert "bot.py has changed since the program loaded it" in seen.notices[0]
