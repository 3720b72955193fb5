"""The probe changes nothing that a program does, whatever happens to its listener and however the program ends."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from core.profiling.messages import Cycles, Hello
from core.profiling.wire import Config, Listener
from tests.support.profiling.probed import MARKS_FILE, PYTHON, environment, run, run_plain, started, write

pytestmark = pytest.mark.slow

STEP = Config(cycles=("bot:step",), spans=("bot:stage",), find=False)


def has_exact_tracebacks() -> bool:
    """Before Python 3.11, a traceback has one more entry for each timed function."""
    return subprocess.run([PYTHON, "-c", "import sys; sys.exit(sys.version_info < (3, 11))"]).returncode == 0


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
    write(tmp_path, token="MINE = True", queue="MINE = True", signal="MINE = True")
    source = """
        import os, sys, threading, sitecustomize, token, queue, signal
        def step():
            print(os.environ["PYTHONPATH"], sys.path[1], sitecustomize.OWN, threading.active_count(), sys.gettrace())
            print(token.MINE, queue.MINE, signal.MINE, flush=True)
            os.system(sys.executable + " -c 1")
        step()
    """
    site = str(tmp_path / "site")
    with started(tmp_path, source, STEP, PYTHONPATH=site) as probed:
        probed.finish()
    assert probed.stdout == f"customised\n{site} {site} 1 1 None\nTrue True True\ncustomised\n"
    assert len(probed.of(Hello)) == 1


def test_the_probe_follows_a_launcher_that_replaces_itself(tmp_path: Path) -> None:
    write(tmp_path, launcher="import os, sys\nos.execvp(sys.executable, [sys.executable, 'bot.py'])")
    source = "import os\ndef step(): print(os.environ.get('PYTHONPATH'))\nstep()"
    probed = run(tmp_path, source, argv=[PYTHON, "launcher.py"])
    assert (probed.stdout, len(probed.cycles)) == ("None\n", 1)


def test_forked_children_run_the_original_code_and_report_nothing(tmp_path: Path) -> None:
    source = """
        import os, sys
        def stage(): return "the original"
        def step():
            child = os.fork()
            if not child:
                print("the original" in stage.__code__.co_consts, stage())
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
from core.profiling.messages import Cycles
from core.profiling.wire import Config, Listener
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
                with open("next", "w") as file: file.write(f"{'price' in stage.__code__.co_consts} {bool(fast)}")
                os.replace("next", "state")
            os.read(0, 1)
    """
    state = tmp_path / "state"
    (tmp_path / "copied.py").write_bytes(MARKS_FILE.read_bytes())
    with started(tmp_path, source, STEP) as probed:
        probed.until(lambda: probed.cycles)
        probed.listener.close()
        command = [sys.executable, "-c", LISTENER, probed.listener.folder]
        with subprocess.Popen(command, cwd=tmp_path, env=environment()) as listener:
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
