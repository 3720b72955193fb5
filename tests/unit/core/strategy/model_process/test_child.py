"""A real model process. Starting one costs about a second, so each test checks several things."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import subprocess
import sys
from functools import partial
from pathlib import Path

import psutil
import pytest

from core.model.node_status import FitState
from core.model.records import Severity
from core.session.exit_problems import read_exit_problems
from core.session.process.module_command import KEY_VARIABLE, with_one_thread
from core.session.store import Session
from core.strategy.user import process_exit
from core.timing.thread_sampling import running_profiles
from tests.support.state.model_desk import model, model_desk
from tests.support.waiting import block_until, until

pytestmark = pytest.mark.slow

OPEN_FILE = """
file = open(__file__ + ".out", "w")
file.write("written")
atexit.register(file.write, " and finished")
def started():
    with open(__file__ + ".new", "w") as note:
        note.write(str(os.getpid()))
    os.rename(note.name, __file__ + ".pid")
"""
NODE = """
import asyncio, pathlib, sys
from tests.support.state.model_desk import model_desk
async def run():
    async with model_desk(pathlib.Path(sys.argv[1]), sys.argv[2]) as desk:
        await desk.trader.models.wait(0)
asyncio.run(run())
"""


def has_ended(process: psutil.Process) -> bool:
    with contextlib.suppress(psutil.NoSuchProcess):
        return process.status() == psutil.STATUS_ZOMBIE
    return True


def test_fifty_fits_keep_no_model_and_a_stop_in_mid_fit_is_a_normal_exit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    code = model("""
        def start(self, market):
            self.net = [np.ones(1_000_000)]
            self.net.append(self.net)
            if os.path.exists(__file__ + ".hang"):
                crashes_when_freed = type("HalfChanged", (), {"__del__": lambda _, end=os._exit: end(1)})()
                started()
                time.sleep(600)
        def signals(self, market):
            import json
            with multiprocessing.get_context("fork").Pool(1) as pool:
                names = ["OMP_NUM_THREADS", "MKL_NUM_THREADS", "TRADETUI_VENUE_API_KEY"]
                print(json.dumps([os.getpid(), *pool.map(os.getenv, names)]))
            return np.ones(len(market))
    """)
    for name, value in with_one_thread({"OMP_NUM_THREADS": "3", KEY_VARIABLE: "made up"}).items():
        monkeypatch.setenv(name, value)

    async def run() -> psutil.Process:
        async with model_desk(tmp_path, code + OPEN_FILE, strategy_time_max_ms=10_000) as desk:
            running_profiles.append([])
            try:
                await desk.fit_and_consult(0)
            finally:
                samples = running_profiles.pop()
            assert any("model.py" in frame for stack, *_ in samples for frame in stack)
            pid, *variables = json.loads(desk.events[-1].removeprefix("model.py prints: "))
            assert variables == ["3", None, None]
            child = psutil.Process(pid)
            assert child.nice() >= min(os.nice(0) + 10, 19)
            assert os.getpgid(pid) != os.getpgid(0)
            child.send_signal(signal.SIGINT)
            before = child.memory_info().rss
            for period in range(1, 51):
                assert await desk.trader.models.wait(10 * period) is FitState.READY
                assert child.memory_info().rss - before < 3 * 8_000_000
            (tmp_path / "model.py.hang").touch()
            desk.trader.models.begin(1_000)
            await until((tmp_path / "model.py.pid").exists)
            monkeypatch.setattr("core.strategy.model_process.link.STOP_MAX_S", 0.0)  # A working process gets longer.
            return child

    assert has_ended(asyncio.run(run()))
    assert (tmp_path / "model.py.out").read_text() == "written and finished"


def test_a_slow_call_is_interrupted_and_a_killed_process_is_replaced(tmp_path: Path) -> None:
    code = model("""
        refit_every = 0
        def signals(self, market):
            time.sleep(600 if market.step == 0 else 0)
            if market.step == 2:
                os.kill(os.getpid(), 9)
            return np.ones(len(market))
    """)

    async def run() -> None:
        async with model_desk(tmp_path, code, strategy_time_max_ms=100) as desk:
            await desk.fit_and_consult(0)
            assert "signals took more than 0.1 s and was stopped" in desk.status.fault
            client = desk.trader._ensemble.only._client
            assert (await client._response).line == 10
            client._limit_s = 60.0
            assert (await desk.consult(1)).said.votes.all()
            assert desk.fit.fits == 1
            await desk.consult(2)
            assert desk.fit.problem == "model.py: the model process was killed (SIGKILL), possibly for lack of memory"
            assert not (await desk.fit_and_consult(3)).said.is_silent

    asyncio.run(run())


def test_neither_a_process_that_holds_the_gil_nor_its_worker_outlives_a_killed_node(tmp_path: Path) -> None:
    code = model("""
        def start(self, market):
            multiprocessing.get_context("fork").Process(target=time.sleep, args=(600,)).start()
            started()
            ctypes.PyDLL(None).sleep(600)
    """)
    with subprocess.Popen([sys.executable, "-c", NODE, str(tmp_path), code + OPEN_FILE]) as node:
        try:
            block_until((tmp_path / "model.py.pid").exists)
            family = psutil.Process(node.pid).children(recursive=True)
        finally:
            node.kill()
    assert len(family) == 3
    block_until(lambda: all(map(has_ended, family)))


@pytest.mark.full
@pytest.mark.parametrize("holds_gil", [False, True])
def test_a_stop_is_bounded_during_a_fit_in_compiled_code(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, holds_gil: bool
) -> None:
    monkeypatch.setattr("core.strategy.model_process.link.STOP_AT_WORK_S", 2.0)
    work = "sum(range(10**12))" if holds_gil else "hashlib.pbkdf2_hmac('sha256', b'', b'', 10**9)"
    code = model(f"def start(self, market): import hashlib; started(); {work}")

    async def run() -> list[str]:
        async with model_desk(tmp_path, code + OPEN_FILE) as desk:
            desk.trader.models.begin(0)
            await until((tmp_path / "model.py.pid").exists)
            child = psutil.Process(int((tmp_path / "model.py.pid").read_text()))
            began_s = child.cpu_times().user
            await until(lambda: child.cpu_times().user > began_s + 0.05)
        assert has_ended(child)
        return desk.events

    events = asyncio.run(run())
    if holds_gil:
        assert "did not stop in time and was killed" in events[-1]
    else:
        assert (tmp_path / "model.py.out").read_text() == "written and finished"


def test_a_death_during_the_exit_reaches_the_stopping_command(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(process_exit, "_start_time_limits", lambda report: None)
    session = Session(tmp_path)

    async def run() -> None:
        async with model_desk(tmp_path, model("def start(self, market): atexit.register(os._exit, 3)")) as desk:
            await desk.fit_and_consult(0)

    with process_exit.limited_exit(partial(session.add_event, Severity.WARNING, "node-2")):
        asyncio.run(run())
    assert read_exit_problems(session, 0) == [
        "node-2: the files that model.py had open may be incomplete: its process ended with exit code 3"
    ]
