"""Whatever Python flushes or finalises at exit, it also does under the probe."""

from __future__ import annotations

import zlib
from collections.abc import Sequence
from pathlib import Path

import pytest

from core.observe.program.messages import Candidates, Notice
from core.observe.program.wire import Config
from tests.support.profiling.probed import MARKS_FILE, PYTHON, Probed, run_plain, started, write

pytestmark = pytest.mark.slow

# The script and an imported module both begin with this. Nothing is flushed or closed explicitly.
LOGS = """
import csv, gzip, os, select, signal, sys, time, typing

def log(name):
    return open(f"{__name__}-{name}.log", "w")

class Book:
    def __init__(self):
        self.file = log("attribute")
    def __del__(self, write=os.write, line=f"finalised {__name__}\\n".encode()):
        write(1, line)

def closure():
    file = log("closure")
    return lambda text: file.write(text)

plain, enclosed, table = log("global"), closure(), csv.writer(log("csv"))
book: typing.Optional[Book] = Book()
packed = gzip.open(f"{__name__}-gzip.log", "wt")

def record(default=log("default")):
    for write in (plain.write, book.file.write, enclosed, packed.write, default.write):
        write("fill")
    table.writerow(["fill"])

def price(): return sum(range(20_000))
"""
BOT = f"""{LOGS}
import ledger
signal.signal(signal.SIGINT, signal.default_int_handler)

def stage(action):
    ledger.price()
    action()
def step(action=int):
    price()
    stage(action)
def interrupt(): signal.raise_signal(signal.SIGINT)
def fail(): raise ValueError("no price")
def trade():
    while not select.select([0], [], [], 0)[0]:
        step()
        time.sleep(0.005)
    record()
    ledger.record()
"""
MARKS = "from copied import cycle, span\nstep, stage = cycle()(step), span('stage')(stage)\n"
NAMED = Config(cycles=("bot:step",), spans=("bot:stage", "ledger:price"))
ENDINGS = {"return": "", "exit": "step(sys.exit)", "exception": "step(fail)", "ctrl-c": "step(interrupt)"}
KEPT_ERROR = "try: step(fail)\nexcept ValueError as error: kept = error"
SCRIPT = (PYTHON, "bot.py")


def take_logs(folder: Path) -> dict[str, bytes]:
    """Return the contents of the program's logs, and delete them."""
    logs = {}
    for path in folder.glob("*.log"):
        data = path.read_bytes()
        if path.stem.endswith("gzip"):  # The header has a timestamp, and Python itself may leave the stream unfinished.
            stream = zlib.decompressobj(wbits=31)
            data = stream.decompress(data) + f" complete: {stream.eof}".encode()
        logs[path.stem] = data
        path.unlink()
    return logs


def assert_ends_as_usual(probed: Probed, argv: Sequence[str] = SCRIPT) -> None:
    """End the program after a few more cycles, and compare what it leaves with a run without the probe."""
    seen = len(probed.cycles)
    probed.until(lambda: len(probed.cycles) > seen + 10)
    probed.release()
    probed.finish()
    logs = take_logs(probed.folder)
    stdout, stderr, code = run_plain(probed.folder, argv)
    assert logs == take_logs(probed.folder)
    assert logs["__main__-global"] == logs["ledger-closure"] == b"fill"
    assert sorted(probed.stdout.splitlines()) == sorted(stdout.splitlines())
    assert (probed.stderr.splitlines()[-1:], probed.process.returncode) == (stderr.splitlines()[-1:], code)
    assert probed.of(Notice) == []


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    write(tmp_path, ledger=LOGS, copied=MARKS_FILE.read_text(encoding="utf-8"))
    return tmp_path


@pytest.mark.parametrize("ending", ENDINGS)
@pytest.mark.parametrize("argv", [SCRIPT, (PYTHON, "-m", "bot")], ids=["script", "module"])
@pytest.mark.ci_cases("script-return", "script-ctrl-c", "module-exit", "module-exception")
def test_named_functions(folder: Path, argv: Sequence[str], ending: str) -> None:
    with started(folder, f"{BOT}trade()\n{ENDINGS[ending]}", NAMED, argv) as probed:
        assert_ends_as_usual(probed, argv)


@pytest.mark.parametrize("ending", ENDINGS)
@pytest.mark.ci_cases("exception")
def test_marks(folder: Path, ending: str) -> None:
    with started(folder, f"{BOT}{MARKS}trade()\n{ENDINGS[ending]}", Config(chooses=True)) as probed:
        assert_ends_as_usual(probed)


@pytest.mark.parametrize("ending", ENDINGS)
@pytest.mark.ci_cases("ctrl-c")
def test_a_try_that_is_switched_on(folder: Path, ending: str) -> None:
    config = Config(cycles=("bot:step",), tries=(("bot:price", "ledger:price"),))
    # `--try` imports `inspect`, and with that Python 3.12 and 3.13 finalise in another order.
    with started(folder, f"import inspect{BOT}trade()\n{ENDINGS[ending]}", config) as probed:
        probed.until(lambda: probed.cycles)
        probed.program.set_switches(1)
        probed.until(lambda: probed.cycles[-1].switches)
        assert_ends_as_usual(probed)


@pytest.mark.parametrize("prefix", ["bot:step", "bot:trade@"], ids=["function", "loop"])
def test_a_chosen_cycle(folder: Path, prefix: str) -> None:
    def names() -> list[str]:
        rows = [row for message in probed.of(Candidates) for row in message.rows]
        return [row.name for row in rows if row.name.startswith(prefix)]

    with started(folder, f"{BOT}trade()\n{KEPT_ERROR}", Config(chooses=True)) as probed:
        probed.until(names)
        probed.program.set_cycle(names()[0])
        assert_ends_as_usual(probed)


HABITS = {
    "kept error": KEPT_ERROR,
    "library thread": "import threading\nstep(threading.Thread(target=time.sleep, args=(600,), daemon=True).start)",
    "patched library": "import json\njson.JSONEncoder.default = lambda self, value: str(value)",
    "wrapped exit": "os._exit = lambda status, plain=os._exit: plain(status)",
    "exit handler": "import atexit\natexit.register(step, lambda: book.file.write('last'))",
    "finaliser": "class Last:\n    def __del__(self): step(lambda: os.write(1, b'last step\\n'))\nlast = Last()",
}


@pytest.mark.parametrize("habit", HABITS)
def test_other_references_between_program_and_probe(folder: Path, habit: str) -> None:
    with started(folder, f"{BOT}trade()\n{HABITS[habit]}", NAMED) as probed:
        assert_ends_as_usual(probed)


def test_a_coroutine_that_is_left_inside_its_cycle(folder: Path) -> None:
    source = f"""{BOT}
import asyncio
async def wait():
    try: await asyncio.sleep(0)
    finally: os.write(1, b"closed\\n")
async def poll(): await wait()
trade()
suspended = poll()
suspended.send(None)
"""
    with started(folder, source, Config(cycles=("bot:step", "bot:poll"), spans=("bot:wait",))) as probed:
        assert_ends_as_usual(probed)


STALLED_SAMPLE = """
inside = []
def stall(*_):
    inside.append(True)
    time.sleep(600)
sys.modules["_tradetui_probe"].sampler.Sampler.sample = stall
while not inside: time.sleep(0.01)
"""
FORK = "if os.fork():\n    os.wait()\n    os._exit(0)"


@pytest.mark.parametrize("ending", [FORK, STALLED_SAMPLE + FORK, STALLED_SAMPLE], ids=["fork", "busy fork", "stuck"])
def test_a_thread_of_the_probe_that_cannot_be_ended(folder: Path, ending: str) -> None:
    with started(folder, f"{BOT}trade()\n{ending}", NAMED) as probed:
        probed.until(lambda: probed.cycles)
        probed.release()
        probed.finish()
    logs = take_logs(folder)
    write(folder, bot=f"{BOT}trade()")
    run_plain(folder)
    # The order of finalisation may differ here, which can save a gzip file that Python itself loses.
    usual = {name: data for name, data in take_logs(folder).items() if b"fill" in data}
    assert len(usual) >= 10
    assert {name: logs[name] for name in usual} == usual
    assert sorted(probed.stdout.splitlines()) == ["finalised __main__", "finalised ledger"]


def test_a_program_that_outlives_its_listener(folder: Path) -> None:
    wait = "while sys.modules['_tradetui_probe'].marks.recorder.active: time.sleep(0.01)"
    with started(folder, f"{BOT}trade()\n{wait}", NAMED) as probed:
        probed.until(lambda: probed.cycles)
        probed.listener.close()
        probed.release()
        assert probed.process.wait(120) == 0
    assert take_logs(folder)["__main__-global"] == b"fill"
