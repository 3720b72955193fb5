"""The probe changes nothing that a program does, whatever happens to its listener and however the program ends."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from core.observe.program.messages import Cycles, Hello, Notice
from core.observe.program.wire import Config, Listener
from tests.support.paths import REPOSITORY
from tests.support.profiling.probed import (
    MARKS_FILE,
    PYTHON,
    environment,
    python_version,
    run,
    run_plain,
    started,
    write,
)

pytestmark = pytest.mark.slow

STEP = Config(cycles=("bot:step",), spans=("bot:stage",), find=False)


@pytest.fixture(autouse=True)
def touched_module(tmp_path: Path) -> None:
    """Let programs ask whether a function runs its own code, without any events."""
    source = """
        import gc, sys
        class Untouched:
            def __call__(self, function):
                tools = range(6) if hasattr(sys, "monitoring") else ()
                has_events = any(sys.monitoring.get_local_events(tool, function.__code__) for tool in tools)
                return function.__code__ in gc.get_referents(function) and not has_events
        is_untouched = Untouched()  # A function would be timed as a stage.
    """
    write(tmp_path, touched=source)


def has_exact_tracebacks() -> bool:
    """Before Python 3.11, a traceback has one more entry for each timed function."""
    return python_version() >= (3, 11)


@pytest.mark.parametrize(
    ("ending", "finished"),
    [
        ("pass", 5),
        ("sys.exit(3)", 5),
        ("raise ValueError('no price')", 5),
        ("os.kill(os.getpid(), signal.SIGINT); signal.pause()", 5),
        ("os._exit(4)", 4),
    ],
)
def test_a_program_that_ends_at_once_loses_no_cycle(tmp_path: Path, ending: str, finished: int) -> None:
    source = f"""
        import os, signal, sys
        signal.signal(signal.SIGINT, signal.default_int_handler)
        def stage(i):
            if i == 4: {ending}
        def step(i): stage(i)
        for i in range(5): step(i)
    """
    probed = run(tmp_path, source, "bot:stage")
    assert [probed.calls(cycle) for cycle in probed.cycles] == [{">stage": 1}] * finished
    assert probed.cycles[-1].failed == (finished == 5 and ending != "pass")
    assert probed.ended_cleanly
    _, stderr, code = run_plain(tmp_path)
    assert probed.process.returncode == code
    assert probed.stderr == stderr or not has_exact_tracebacks()


def test_the_program_and_its_children_see_their_usual_environment(tmp_path: Path) -> None:
    (tmp_path / "site").mkdir()
    write(tmp_path / "site", sitecustomize="print('customised'); OWN = 1")
    # A .pth file, such as that of numba-cuda, may import one of these modules even without the probe.
    command = (PYTHON, "-c", "import sys; print(*sys.modules)")
    preloaded = subprocess.run(command, capture_output=True, check=True, text=True).stdout.split()
    names = [name for name in ("token", "queue", "signal") if name not in preloaded]
    assert names
    write(tmp_path, **dict.fromkeys(names, "MINE = True"))
    source = f"""
        import os, sys, threading, sitecustomize, {", ".join(names)}
        def step():
            print(os.environ["PYTHONPATH"], sys.path[1], sitecustomize.OWN, threading.active_count(), sys.gettrace())
            print(all(sys.modules[name].MINE for name in {names}), flush=True)
            os.system(sys.executable + " -c 1")
        step()
    """
    site = str(tmp_path / "site")
    with started(tmp_path, source, STEP, PYTHONPATH=site) as probed:
        probed.finish()
    assert probed.stdout == f"customised\n{site} {site} 1 1 None\nTrue\ncustomised\n"
    assert len(probed.of(Hello)) == 1


def test_the_probe_follows_a_launcher_that_replaces_itself(tmp_path: Path) -> None:
    write(tmp_path, launcher="import os, sys\nos.execvp(sys.executable, [sys.executable, 'bot.py'])")
    source = "import os\ndef step(): print(os.environ.get('PYTHONPATH'))\nstep()"
    probed = run(tmp_path, source, argv=[PYTHON, "launcher.py"])
    assert (probed.stdout, len(probed.cycles)) == ("None\n", 1)


def test_forked_children_run_the_original_code_and_report_nothing(tmp_path: Path) -> None:
    source = """
        import os, sys
        from touched import is_untouched
        def stage(): return "the original"
        def step():
            child = os.fork()
            if not child:
                print(is_untouched(stage), stage())
                sys.exit()
            os.waitpid(child, 0)
            stage()
        step(); step()
    """
    probed = run(tmp_path, source, "bot:stage")
    assert [probed.calls(cycle) for cycle in probed.cycles] == [{">stage": 1}] * 2
    assert (probed.stdout, probed.stderr) == ("True the original\n" * 2, "")


def test_timed_functions_can_be_sent_to_other_processes(tmp_path: Path) -> None:
    source = """
        import cloudpickle, subprocess, sys
        def stage(n, k=2): return n * k
        def step():
            code = "import pickle, sys; print(pickle.load(sys.stdin.buffer)(21))"
            subprocess.run([sys.executable, "-c", code], input=cloudpickle.dumps(stage))
        step()
    """
    assert run(tmp_path, source, "bot:stage", argv=[sys.executable, "bot.py"]).stdout == "42\n"


INSPECTING = """
    import ast, dis, hashlib, inspect, io, marshal, os, sys, time, traceback, warnings
    from touched import is_untouched
    def stage(price, *, limit=3):
        "Return what the function can see of itself and its caller."
        warnings.warn("stale price", stacklevel=2)
        return sorted(locals()), sys._getframe(1).f_lineno, [each.name for each in traceback.extract_stack()][-2:]
    def found(): return stage(1), "\\d" is "", (lambda: 0).__code__ in found.__code__.co_consts
    def unrelated(): pass
    def step():
        print(found(), sys.getswitchinterval(), sys.gettrace(), sys.getprofile(), len(warnings.filters))
        for function in (step, stage, found, unrelated):
            listing = io.StringIO()
            dis.dis(function, file=listing, depth=0)
            code = function.__code__
            print(code is originals[function], len(listing.getvalue()), inspect.getsourcelines(function))
            print(marshal.loads(marshal.dumps(code)) == code, inspect.signature(function), function.__doc__)
        print({node.lineno for node in ast.walk(ast.parse("\\n\\nprice + 1")) if hasattr(node, "lineno")})
    originals = {each: each.__code__ for each in (step, stage, found, unrelated)}
    while "_tradetui_probe" in sys.modules and is_untouched(unrelated):
        time.sleep(0.01)
    step()
"""


def test_timed_functions_look_the_same_from_outside_and_from_inside(tmp_path: Path) -> None:
    with started(tmp_path, INSPECTING, Config(cycles=("bot:step",), spans=("bot:stage",))) as probed:
        (cycle,) = probed.finish().cycles
    assert probed.calls(cycle).keys() >= {">found", "found>stage"}
    assert (probed.stdout, probed.stderr, 0) == run_plain(tmp_path)


def test_numba_compiles_a_function_that_is_being_timed(tmp_path: Path) -> None:
    source = """
        import numba
        def double(price): return 2 * price
        compiled = numba.njit(double)
        def step(): print(double(1), compiled(2), double(3))
        step()
    """
    probed = run(tmp_path, source, "bot:double", argv=[sys.executable, "bot.py"])
    assert (probed.stdout, probed.calls(probed.cycles[0])) == ("2 4 6\n", {">double": 2})


@pytest.mark.parametrize("spans", [(), ("bot:stage",)], ids=["found", "named"])
def test_a_function_whose_source_has_changed_keeps_its_behaviour(tmp_path: Path, spans) -> None:
    source = """
        text = open(__file__).read()
        open(__file__, "w").write(text.replace("a + b", "a - b"))
        def stage(a, b): return a + b
        def step(): print(stage(3, 2))
        step()
    """
    with started(tmp_path, source, Config(cycles=("bot:step",), spans=spans)) as probed:
        (cycle,) = probed.finish().cycles
    is_timed = bool(spans) or python_version() >= (3, 12)
    assert (probed.stdout, probed.calls(cycle)) == ("5\n", {">stage": 1} if is_timed else {})
    assert ["bot:stage is not timed" in notice.text for notice in probed.of(Notice)] == ([] if is_timed else [True])


def test_only_named_functions_stay_timed_once_pytorchs_compiler_is_loaded(tmp_path: Path) -> None:
    source = """
        import sys, time
        from touched import is_untouched
        def stage(): pass
        def step(): stage()
        step()
        sys.modules["torch._dynamo"] = sys
        while not is_untouched(stage): time.sleep(0.01)
        step()
    """
    with started(tmp_path, source, Config(cycles=("bot:step",))) as probed:
        assert [probed.calls(cycle) for cycle in probed.finish().cycles] == [{">stage": 1}, {}]
    assert ["PyTorch" in notice.text for notice in probed.of(Notice)] == [True]


def test_a_python_without_the_interpreter_lock_is_refused_before_the_program_starts(tmp_path: Path) -> None:
    start = "import sys; sys._is_gil_enabled = bool; import site; site.main(); print('trading')"
    probed = run(tmp_path, "", argv=[PYTHON, "-S", "-c", start])
    assert (probed.stdout, probed.process.returncode) == ("", 2)
    assert ["PYTHON_GIL=1" in notice.text for notice in probed.of(Notice)] == [True]


def test_a_spawned_worker_is_not_traced_and_does_not_connect(tmp_path: Path) -> None:
    source = "import multiprocessing, sys\nwith multiprocessing.get_context('spawn').Pool(1) as pool:\n"
    probed = run(tmp_path, "", argv=[PYTHON, "-c", source + "    print(pool.apply(sys.gettrace))"])
    assert (probed.stdout, probed.stderr, len(probed.of(Hello))) == ("None\n", "", 1)


def test_a_subinterpreter_starts_no_second_probe(tmp_path: Path) -> None:
    source = """
        try: import _interpreters as interpreters
        except ImportError: import _xxsubinterpreters as interpreters
        def step():
            other = interpreters.create()
            interpreters.run_string(other, "import time; time.sleep(0.1); print('inside', flush=True)")
            interpreters.destroy(other)
        step()
    """
    probed = run(tmp_path, source)
    assert (probed.stdout, probed.stderr, len(probed.of(Hello)), len(probed.cycles)) == ("inside\n", "", 1, 1)
    assert "<string>" not in [frame.file for frame in probed.program.frames]


def test_a_signal_that_the_program_blocks_waits_for_it(tmp_path: Path) -> None:
    """The system gives such a signal to any thread that accepts it, where SIGTERM would end the process."""
    source = """
        import os, signal
        def step(): pass
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
        step()
        input()
        os.kill(os.getpid(), signal.SIGTERM)
        print(signal.Signals(signal.sigwait({signal.SIGTERM})).name)
    """
    with started(tmp_path, source, Config(cycles=("bot:step",), find=False)) as probed:
        probed.until(lambda: probed.cycles)  # The probe's thread has sent the cycle, so it is running.
        probed.release()
        assert (probed.finish().process.returncode, probed.stdout) == (0, "SIGTERM\n")


def test_a_program_that_closes_all_descriptors_gets_no_bytes_in_its_files(tmp_path: Path) -> None:
    source = """
        import os, socket, time
        def step(): pass
        os.closerange(3, 100)
        pairs = [socket.socketpair() for _ in range(3)]
        for _ in range(20):
            step()
            time.sleep(0.01)
        import select
        print(select.select([each for pair in pairs for each in pair], [], [], 0)[0])
    """
    assert run(tmp_path, source).stdout == "[]\n"


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has this protection")
def test_installed_packages_are_recognised_without_a_descriptor_that_the_program_could_reuse(tmp_path: Path) -> None:
    (tmp_path / "libraries [1]*" / "a-1.dist-info").mkdir(parents=True)
    source = """
        import os, sys
        def step(): pass
        listed = []
        sys.addaudithook(lambda event, args: event == "os.listdir" and listed.append(args[0]))
        folders = ("libraries [1]*", ".")
        print(*map(sys.modules["_tradetui_probe.lookup"]._has_distributions, folders), set(folders) & set(listed))
    """
    assert run(tmp_path, source).stdout == "True False set()\n"


def test_a_program_that_forbids_ctypes_later_runs_on_and_leaks_no_descriptor(tmp_path: Path) -> None:
    # Only Python 3.14 audits each call, so on earlier versions the program breaks the probe's functions itself.
    source = """
        import os, sys, time
        def refuse(*arguments): raise RuntimeError("ctypes is forbidden")
        def step():
            sum(range(50_000))
            time.sleep(0.002)
        sys.addaudithook(lambda event, arguments: event.startswith("ctypes.") and refuse())
        if sys.version_info < (3, 14):
            for name, module in list(sys.modules.items()):
                if name.startswith("_tradetui_probe.system."):
                    functions = [key for key, value in vars(module).items() if hasattr(value, "argtypes")]
                    vars(module).update(dict.fromkeys(functions, refuse))
        before = len(os.listdir("/dev/fd"))
        for _ in range(100): step()
        print(len(os.listdir("/dev/fd")) - before < 5)
    """
    probed = run(tmp_path, source)
    assert probed.stdout == "True\n"
    assert probed.cycles


def test_a_socket_with_the_number_of_the_probes_connection_is_neither_written_nor_closed(tmp_path: Path) -> None:
    source = """
        import gc, os, select, socket, time
        def step(): pass
        probe = next(each for each in gc.get_objects() if type(each).__name__ == "Probe")
        near, far = socket.socketpair()
        with probe.lock:
            connection = probe.reporter.link.socket
            os.dup2(near.fileno(), connection.fileno())
        near.close()
        while connection.fileno() >= 0:
            step()
            time.sleep(0.01)
        print(select.select([far], [], [], 0)[0])
    """
    assert run(tmp_path, source).stdout == "[]\n"


def test_a_listener_that_reads_nothing_blocks_nothing_and_drops_are_counted(tmp_path: Path) -> None:
    source = """
        import sys
        probe = sys.modules["_tradetui_probe"]
        probe.link.UNSENT_BYTES_MAX = 100_000
        def stage(): pass
        def step():
            for _ in range(5_000): stage()
        count = 0
        while not probe.marks.recorder.dropped:
            step()
            count += 1
        print(count)
    """
    with started(tmp_path, source, STEP) as probed:
        assert probed.process.wait(120) == 0
        probed.finish()
    last = probed.of(Cycles)[-1]
    assert last.dropped > 0
    assert (last.total, len(probed.cycles) + last.dropped + last.skipped) == (int(probed.stdout),) * 2
    assert probed.ended_cleanly


LISTENER = f"""
import pathlib, sys, time
from core.observe.program.messages import Cycles
from core.observe.program.wire import Config, Listener
listener = Listener(pathlib.Path(sys.argv[1]), {STEP})
while not any(isinstance(message, Cycles) for _, message in listener.poll()):
    time.sleep(0.01)
listener.programs[0].set_switches(1)
print(flush=True)
time.sleep(120)
"""


def test_output_is_identical_when_the_listener_is_killed_and_another_takes_over(tmp_path: Path) -> None:
    source = """
        import os, random, select, signal, sys
        from touched import is_untouched
        from copied import switch
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
        random.seed(1)
        fast = switch("fast")
        def stage(): return "price", random.random()
        def step(report):
            if report: print(stage())
        for _ in range(3):
            for _ in range(100): step(True)
            while not select.select([0], [], [], 0.01)[0]:
                step(False)
                is_restored = is_untouched(stage)
                with open("next", "w") as file: file.write(f"{is_restored} {bool(fast)}")
                os.replace("next", "state")
            os.read(0, 1)
    """
    state = tmp_path / "state"
    (tmp_path / "copied.py").write_bytes(MARKS_FILE.read_bytes())
    with started(tmp_path, source, STEP) as probed:
        probed.until(lambda: probed.cycles)
        probed.listener.close()
        command = [sys.executable, "-c", LISTENER, probed.listener.folder]
        with subprocess.Popen(command, cwd=REPOSITORY, env=environment()) as listener:
            try:
                probed.until(lambda: state.exists() and state.read_text() == "False True")
                probed.release()
            finally:
                os.kill(listener.pid, signal.SIGKILL)
        probed.until(lambda: state.read_text() == "True False")
        probed.listener = Listener(probed.listener.folder, STEP)
        probed.until(lambda: len(probed.of(Hello)) == 2)
        probed.release()
        probed.release()
        probed.finish()
    assert sum(probed.calls(cycle)[">stage"] for cycle in probed.cycles[-250:]) >= 100
    assert (probed.stdout, probed.stderr, probed.process.returncode) == run_plain(tmp_path, stdin="\n\n\n")
