"""`tradetui profile --pid`. Attaching needs a program on Python 3.14 or later; set TRADETUI_TEST_PYTHON to one."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from functools import partial
from pathlib import Path

import psutil
import pytest

from core.observe.program import attaching
from core.session.store import Session, SessionError
from tests.support.profiling.command import CYCLE, TRADETUI, result_in, write_bot
from tests.support.profiling.probed import PYTHON, environment
from tests.support.tui.terminal import Terminal
from tests.support.waiting import block_until

pytestmark = pytest.mark.slow

CAN_ATTACH = subprocess.run([PYTHON, "-c", "import sys; sys.remote_exec"], capture_output=True).returncode == 0
needs_remote_exec = pytest.mark.skipif(not CAN_ATTACH, reason="TRADETUI_TEST_PYTHON is not Python 3.14 or later")
WAIT_S = 120

# The bot writes whether it is unchanged to the file `state`, and prints a sequence that any lost call would alter.
WATCHFUL = """
import atexit, ctypes, gc, importlib.machinery, random, subprocess, threading, types, warnings, _thread

if sys.platform == "linux":
    ctypes.CDLL(None).prctl(0x59616D61, os.getppid(), 0, 0, 0)  # PR_SET_PTRACER: under Yama, admit the test's children.
for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
    signal.signal(number, lambda *_: print("signalled"))
CODE = vars(types.FunctionType)["__code__"]

def state():
    functions = (fetch, score, unused, Bot.step, threading.Thread.start, subprocess.Popen._execute_child)
    return [
        [id(CODE.__get__(each)) for each in functions], vars(types.FunctionType)["__code__"], fetch.__code__,
        os._exit, os.execve, importlib.machinery.SourceFileLoader.get_code, sys.gettrace(), _thread._count(),
        sys.path[:], sys.meta_path[:], gc.callbacks[:], warnings.filters[:], dict(os.environ), atexit._ncallbacks(),
        hasattr(sys, "monitoring") and [sys.monitoring.get_tool(4), sys.monitoring.get_local_events(4, fetch.__code__)],
        os.listdir("/dev/fd"), [name for name in (*sys.modules, *sys.path_importer_cache) if "_tradetui_" in name],
    ]

def report(name, text):
    with open("new", "w") as file:
        file.write(text)
    os.replace("new", name)

before, numbers, count = state(), random.Random(1), 0
while not os.path.exists("end") and count != int(os.environ.get("CYCLES", -1)):
    count += 1
    print(count, Bot().step() + score(numbers.randrange(99)), score.__code__.co_consts[-1].__class__)
    report("state", "same" if state() == before else "changed")
    if os.path.exists("fork"):
        os.remove("fork")
        if not os.fork():
            report("child", "same" if state()[:7] == before[:7] else "changed")
            os._exit(0)
        os.wait()
    if os.path.exists("count"):
        gc.collect()
        report("counted", str(sum(type(each).__name__ == "Recorder" for each in gc.get_objects())))
        os.remove("count")
    if os.path.exists("block"):
        report("blocked", "")
        input()
    time.sleep(0.005)
"""


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Start processes in the working folder, and kill them after the test."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    processes = []

    def started(*words, **options):
        processes.append(subprocess.Popen(words, stdin=subprocess.PIPE, text=True, **options))
        return processes[-1]

    yield started
    for process in processes:
        process.kill()
        process.wait()
        for pipe in filter(None, (process.stdin, process.stderr)):
            pipe.close()


def start_bot(start, *options, first=""):
    write_bot(Path(), first + WATCHFUL)
    with open("output", "w", encoding="utf-8") as output:
        bot = start(PYTHON, *options, "bot.py", stdout=output, stderr=output, env=environment())
    wait_for("same")
    return bot


def wait_for(state):
    block_until(lambda: Path("state").exists() and Path("state").read_text(encoding="utf-8") == state, 120)


def attach(start, pid, *words):
    words = (TRADETUI, "profile", "--pid", str(pid), "--json", "result.json", *words)
    return start(*words, stderr=subprocess.PIPE, preexec_fn=partial(signal.signal, signal.SIGINT, signal.SIG_DFL))


def outcome(command):
    errors = " ".join(command.communicate(timeout=WAIT_S)[1].split())
    return command.returncode, errors


def assert_unharmed(bot):
    """Check that the bot's state is restored, and that its output equals that of a run without tradetui."""
    wait_for("same")
    Path("end").touch()
    assert bot.wait(WAIT_S) == 0
    Path("end").unlink()
    output = Path("output").read_text(encoding="utf-8")
    plain = "import time; time.sleep = id; import bot"
    env = environment(CYCLES=str(output.count("\n")))
    assert output == subprocess.check_output([PYTHON, "-c", plain], env=env, text=True)


@needs_remote_exec
def test_a_bot_that_ends_while_attached_flushes_its_files(start):
    bot = start_bot(start, first="trades = open('trades', 'w')\ntrades.write('fill')")
    attach(start, bot.pid, *CYCLE)
    wait_for("changed")
    size_bytes = Path("output").stat().st_size
    block_until(lambda: Path("output").stat().st_size > size_bytes + 8_192, 120)
    Path("end").touch()
    assert bot.wait(WAIT_S) == 0
    assert Path("trades").read_text(encoding="utf-8") == "fill"


@needs_remote_exec
def test_a_bot_is_unchanged_after_twenty_attachments(start, tmp_path):
    bot = start_bot(start)
    for _ in range(20):
        assert outcome(attach(start, bot.pid, *CYCLE, "--cycles", "20")) == (0, "")
        result = result_in(tmp_path)
        assert (result["cycles"], result["spans"]["bot:score"]["count"]) == (20, 40)
        wait_for("same")
    block_until(lambda: probes_in_memory() == 0, 120)
    assert_unharmed(bot)


def probes_in_memory():
    Path("count").touch()
    block_until(lambda: not Path("count").exists(), 120)
    return int(Path("counted").read_text(encoding="utf-8"))


@needs_remote_exec
@pytest.mark.parametrize(("number", "code"), [(signal.SIGINT, 0), (signal.SIGKILL, -signal.SIGKILL)])
def test_a_signal_to_the_command_only_detaches(start, number, code):
    bot = start_bot(start)
    command = attach(start, bot.pid, *CYCLE, "--session", "session")
    block_until(lambda: list(Path("session").glob("recording*")), 120)
    wait_for("changed")
    code_of_second, errors = outcome(attach(start, bot.pid, *CYCLE))
    assert (code_of_second, "it has a probe already" in errors) == (2, True)
    Path("fork").touch()
    block_until(Path("child").exists, 120)
    assert Path("child").read_text(encoding="utf-8") == "same"
    command.send_signal(number)
    assert outcome(command) == (code, "")
    assert_unharmed(bot)


@needs_remote_exec
@pytest.mark.parametrize("is_killed", [False, True])
def test_the_end_of_the_monitor_detaches(start, tmp_path, is_killed):
    bot = start_bot(start)
    with Terminal([TRADETUI, "profile", "--pid", str(bot.pid), *CYCLE, "--session", "session"], 200, 40) as screen:

        def shows(text):
            assert screen.pump(WAIT_S, lambda shown: text in shown) is not None, screen.text()

        shows("bot:fetch")
        if is_killed:
            os.kill(screen.pid, signal.SIGKILL)
        else:
            screen.send(b"q")
            shows("keeps running")
            assert "stop the program" not in screen.text()
            screen.send(b"l")
            shows("the program runs on without the probe")
            assert screen.wait(WAIT_S) == 0
        block_until(lambda: Session(tmp_path / "session").running() is None, 120)
    assert_unharmed(bot)


@needs_remote_exec
def test_the_result_is_written_when_the_bot_ends(start, tmp_path):
    bot = start_bot(start)
    command = attach(start, bot.pid, *CYCLE)
    wait_for("changed")
    size = Path("output").stat().st_size
    block_until(lambda: Path("output").stat().st_size > size + 10_000, 120)
    Path("end").touch()
    assert (outcome(command), bot.wait(WAIT_S)) == ((0, ""), 0)
    assert result_in(tmp_path)["cycles"] > 0


@needs_remote_exec
def test_a_bot_that_wakes_after_the_command_has_ended_notices_nothing(start):
    bot = start_bot(start)
    Path("block").touch()
    block_until(lambda: Path("blocked").exists() and psutil.Process(bot.pid).status() == psutil.STATUS_SLEEPING, 120)
    command = attach(start, bot.pid, *CYCLE)
    assert "the probe has not entered the program" in command.stderr.readline()
    command.terminate()
    assert command.wait(WAIT_S) == 2
    Path("block").unlink()
    print(file=bot.stdin, flush=True)
    assert_unharmed(bot)


@needs_remote_exec
@pytest.mark.parametrize(
    ("options", "first", "reason"),
    [
        (("-X", "disable-remote-debug"), "", "not enabled"),
        ((), "time.sleep = lambda seconds, sleep=time.sleep: sleep(seconds)", "as gevent does"),
    ],
)
def test_a_bot_that_cannot_take_the_probe_is_left_alone(start, options, first, reason):
    bot = start_bot(start, *options, first=first)
    code, errors = outcome(attach(start, bot.pid))
    assert (code, reason in errors) == (2, True), errors
    assert_unharmed(bot)


@pytest.mark.skipif(sys.version_info >= (3, 14), reason="this Python can be attached to")
def test_an_older_python_is_explained(start, tmp_path):
    process = start(sys.executable, "-c", "input()")
    code, errors = outcome(attach(start, process.pid))
    assert code == 2
    assert f"it runs Python 3.{sys.version_info.minor}, and --pid needs CPython 3.14 or later; start the" in errors
    assert (process.poll(), list(tmp_path.iterdir())) == (None, [])


def test_another_program_and_an_ended_one_are_explained(start):
    process = start("cat")
    with pytest.raises(SessionError, match="it runs cat, not Python"):
        attaching.command_of(process.pid)
    process.communicate()
    for pid in (process.pid, 10**30):
        with pytest.raises(SessionError, match="no such process"):
            attaching.command_of(pid)


def test_the_process_of_another_user_is_refused(start, monkeypatch):
    process = start(sys.executable, "-c", "input()")
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    with pytest.raises(SessionError, match="run tradetui as that user"):
        attaching.command_of(process.pid)


def test_a_missing_permission_is_explained(start, tmp_path, monkeypatch):
    process = start(sys.executable, "-c", "input()")
    denial = "import sys\ndef deny(*_): raise RuntimeError from PermissionError()\nsys.remote_exec = deny\n"
    monkeypatch.setattr(attaching, "_HELPER", denial + attaching._HELPER)
    with pytest.raises(SessionError, match=r"does not permit it.*ptrace_scope.*tradetui profile -- COMMAND"):
        attaching.enter(process.pid, tmp_path, tmp_path / "entry.py")
