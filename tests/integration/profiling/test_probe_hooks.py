"""The probe's hooks beside threads without locks, debuggers, coverage tools and reloaded code.

Not covered are sentry-sdk, `coverage run --branch`, and CPython's own tests of threading, asyncio tasks, generators,
`inspect` and `pickle`. After a change of the hooks, run those with and without timed functions. With recompiling, pdb's
`step`, and `next` after a return, enter the probe, and a `breakpoint()` that ends a function stops at its `def`.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from core.observe.program.messages import Notice
from core.observe.program.wire import Config
from tests.support.profiling.probed import PYTHON, python_version, run, run_plain, started, write

pytestmark = pytest.mark.slow

FINDING = Config(cycles=("bot:step",))


# Python runs a signal handler exactly where it could switch threads. `alarm[...]` makes a signal and a sample due
# without being such a place itself, so the handler shows where the next one is.
BOOKING = """
    import _thread, asyncio, signal, sys, types
    probe = sys.modules.get("_tradetui_probe")
    points = probe.marks.recorder.points if probe else types.SimpleNamespace()
    alarm = type("Alarm", (), {"__getitem__": staticmethod(_thread.interrupt_main)})()
    cash = position = 0
    seen = []
    signal.signal(signal.SIGUSR1, lambda *_: seen.append(cash + position))

    def pay(error=None, depth=0):
        global cash
        if depth: return pay(error, depth - 1)
        alarm[signal.SIGUSR1]
        cash = cash - 1
        points.due_ns = points.next_ns = 0 * cash
        if error: raise error
        points.due_ns = points.next_ns = 0
    async def pay_later(): pay()

    def book(error=None, depth=0):
        global position
        points.due_ns = 0  # So that `pay` checks its lines.
        try:
            try: pay(error, depth)
            finally: position += 1
        except ValueError: pass
    async def book_later():
        global position
        await pay_later()
        position += 1

    def step():
        for _ in range(20):
            book(); book(ValueError()); book(None, 3); asyncio.run(book_later())
    book()
    step()
    print(len(seen), set(seen))
"""


def test_no_thread_can_run_between_statements_or_at_the_end_of_a_stage(tmp_path: Path) -> None:
    if python_version() < (3, 11):
        pytest.skip("an older Python switches threads at every return by itself")
    probed = run(tmp_path, BOOKING, "bot:pay", "bot:pay_later", "bot:book")
    assert probed.stdout == run_plain(tmp_path)[0] == "81 {0}\n"
    assert probed.calls(probed.cycles[0]) == {">book": 60, "book>pay": 60, ">pay_later": 20, "pay_later>pay": 20}


@pytest.mark.parametrize("ending", ["return price + 1", ""])
def test_a_breakpoint_stops_in_the_timed_function(tmp_path: Path, ending: str) -> None:
    source = f"""
        import io, sys
        sys.stdin = io.StringIO("p price * 2\\nup\\nup\\np __name__\\nc\\n")
        def stage():
            price = 21
            breakpoint()
            {ending}
        def step(): stage()
        step()
    """
    probed = run(tmp_path, source, "bot:stage")
    assert "(Pdb) 42\n" in probed.stdout
    if ending or python_version() >= (3, 12):
        assert probed.stdout == run_plain(tmp_path)[0]
    assert "<module>()\n-> step()\n(Pdb) '__main__'" in probed.stdout
    assert probed.calls(probed.cycles[0]) == {">stage": 1}


def test_a_tracer_sees_no_file_of_the_probe(tmp_path: Path) -> None:
    source = """
        import sys, threading
        from tradetui.probe import span
        files = set()
        def stage():
            import colorsys
            with span("thread"): threading.Thread().start()
        def step(): stage()
        sys.settrace(lambda frame, *_: files.add(frame.f_code.co_filename))
        step()
        print(*files, sep="\\n")
    """
    with started(tmp_path, source, FINDING) as probed:
        files = probed.finish().stdout.splitlines()
    assert str(tmp_path / "bot.py") in files
    assert [file for file in files if not file.startswith("<") and not Path(file).exists()] == []


def test_with_monitoring_a_timed_function_keeps_its_code(tmp_path: Path) -> None:
    source = """
        import sys, types
        def stage(): return sys._getframe().f_code is stage.__code__
        def step(): print(stage(), type(vars(types.FunctionType)["__code__"]).__name__, sys._getframe(1).f_code.co_name)
        step()
    """
    probed = run(tmp_path, source, "bot:stage")
    expected = "True getset_descriptor" if python_version() >= (3, 12) else "False property"
    assert (probed.stdout, probed.calls(probed.cycles[0])) == (f"{expected} <module>\n", {">stage": 1})


def test_functions_are_recompiled_if_other_tools_have_the_monitoring_ids(tmp_path: Path) -> None:
    start = """if True:
        import site, sys
        for tool in range(6) if hasattr(sys, "monitoring") else (): sys.monitoring.use_tool_id(tool, "other")
        site.main()
        import bot
    """
    source = "def stage(): return abs(-1)\ndef step(): print(stage())\nstep()"
    probed = run(tmp_path, source, "bot:stage", argv=[PYTHON, "-S", "-c", start])
    assert (probed.stdout, probed.calls(probed.cycles[0])) == ("1\n", {">stage": 1})


def test_a_reloaded_function_is_timed_from_its_first_call(tmp_path: Path) -> None:
    write(tmp_path, strategy="def signal(): return 0")
    source = """
        import importlib, pathlib, strategy
        def step(): print(strategy.signal(), end=" ")
        for version in range(1, 13):
            step()
            pathlib.Path("strategy.py").write_text("\\n" * version + f"def signal(): return {version}")
            importlib.reload(strategy)
    """
    with started(tmp_path, source, FINDING) as probed:
        assert [probed.calls(cycle)[">signal"] for cycle in probed.finish().cycles] == [1] * 12
    assert probed.stdout.split() == [str(version) for version in range(12)]
    assert probed.of(Notice) == []


@pytest.mark.parametrize(
    ("change", "words", "calls"),
    [
        ("signal = edited.signal", "it is timed again", 1),
        ("signal.__code__ = edited.signal.__code__", "it is timed again", 1),
        ("signal = (1).__int__", "the new one is not timed: it is compiled", 0),
    ],
)
def test_a_replaced_function_is_reported(tmp_path: Path, change: str, words: str, calls: int) -> None:
    write(tmp_path, edited="def signal(): return 1")
    source = f"""
        import edited
        def signal(): return 0
        def step(): print(signal())
        step()
        {change}
        input()
        step()
    """
    with started(tmp_path, source, Config(cycles=("bot:step",), spans=("bot:signal",), find=False)) as probed:
        probed.until(lambda: probed.of(Notice))
        probed.release()
        assert [probed.calls(cycle)[">signal"] for cycle in probed.finish().cycles] == [1, calls]
    assert probed.stdout == "0\n1\n"
    assert ["bot:signal" in notice.text and words in notice.text for notice in probed.of(Notice)] == [True]


def test_bursts_do_not_use_up_the_changes_of_global_events(tmp_path: Path) -> None:
    if python_version() < (3, 12):
        pytest.skip("this Python has no sys.monitoring")
    source = """
        import os, sys
        from tradetui.probe import cycle
        recorder = sys.modules["_tradetui_probe"].marks.recorder
        def stage(): pass
        with cycle(): stage()
        recorder.set_timing(False)
        print(sys.monitoring.get_events(4) > 0, sys.monitoring.get_local_events(4, stage.__code__), flush=True)
        if os.fork(): os.wait()
        else: print(sys.monitoring.get_events(4))
    """
    assert run(tmp_path, source, "bot:stage").stdout == "True 0\n0\n"


def test_coroutines_that_never_end_are_forgotten_but_their_cycle_is_not(tmp_path: Path) -> None:
    if python_version() < (3, 12):
        pytest.skip("this Python has no sys.monitoring")
    source = """
        import asyncio, contextvars, sys, time
        recording = sys.modules["_tradetui_probe.recording"]
        recording.OPEN_CALLS_MAX = 100
        async def stage(): await asyncio.sleep(0)
        async def step():
            suspended = [stage() for _ in range(300)]
            for each in suspended: contextvars.Context().run(each.send, None)
            while len(recording.MONITOR._calls) > 110 or len(recording.OUTSIDE.cycle.running) > 100: time.sleep(0.01)
        asyncio.run(step())
    """
    probed = run(tmp_path, source, "bot:stage")
    assert len(probed.cycles) == 1
    assert any("the oldest are no longer timed" in notice.text for notice in probed.of(Notice))


# The handler makes its signal due again, so it runs at every possible place. Each pass times out at a later one.
TIMEOUTS = """
    import _thread, itertools, os, signal, sys
    probe = sys.modules["_tradetui_probe"]
    recorder = probe.marks.recorder
    alarm = type("Alarm", (), {"__getitem__": staticmethod(_thread.interrupt_main)})()
    def on_alarm(*_):
        global left
        left -= 1
        if left == 0: raise TimeoutError
        if left > 0: alarm[signal.SIGUSR1]
    signal.signal(signal.SIGUSR1, on_alarm)
    def stage(): pass
    def step(): stage()
    def read(): probe.waits.read_task_file(_thread.get_native_id(), "stat")
    def read_at_once(): probe.watch.read_keeping_lock("/proc/self/stat", 96)

    stage(); step()
    descriptors = len(os.listdir("/dev/fd"))
    for function, rest in [(step, 0), (stage, 0), (step, 1)] + [(read, 0), (read_at_once, 0)] * 20:
        for left in itertools.count(1):
            recorder.rest = rest
            try:
                alarm[signal.SIGUSR1]
                function()
                unused = left
                left = -1
            except TimeoutError:
                assert not recorder.open and not recorder.resting_thread and not probe.spans.get_call().previous
            else:
                assert unused > 0, "the exception is lost"
                break
    print(len(os.listdir("/dev/fd")) - descriptors < 10)
"""


def test_a_timeout_inside_the_probe_reaches_the_program_and_leaves_nothing_open(tmp_path: Path) -> None:
    if python_version() < (3, 11):
        pytest.skip("an older Python runs signal handlers between any two instructions")
    probed = run(tmp_path, TIMEOUTS, "bot:stage")
    assert (probed.stderr, probed.stdout) == ("", "True\n")
