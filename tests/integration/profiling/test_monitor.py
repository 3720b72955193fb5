"""The monitor on a real program: through the collector's socket, and in a real terminal."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess

import psutil
import pytest
from pyinstrument.session import Session as ProfileSession

from core.model.program import ProgramState
from core.model.toggles import Toggles
from core.observe.program.collector import Collector
from core.observe.program.monitors.source import ProgramSource
from core.observe.program.plan import Plan
from core.observe.program.session import ProgramFile, create_program_session, log_file
from core.observe.report.program.findings import make_program_report
from core.session.store import Session, SessionError, find_session, running_sessions
from net.storage.rotation import LOG_BYTES_MAX, older
from tests.support.profiling.command import CYCLE, TRADETUI, write_bot
from tests.support.tiers import sized
from tests.support.tui.terminal import Terminal
from tests.support.waiting import block_until, until

pytestmark = pytest.mark.slow

WAIT_S = 60


@pytest.fixture
def folder(tmp_path, monkeypatch):
    """The working folder. A bot in it runs until the file `end` exists."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    yield tmp_path
    (tmp_path / "end").touch()


async def connected(session, **options):
    source = ProgramSource(session, **options)
    await source.connect()
    return source


def test_monitors_switch_export_and_stop_a_program(folder):
    ending = "from tradetui.probe import switch\nfast = switch('fast')\nrun_until('end')"
    plan = Plan(write_bot(folder, ending), "bot:Bot.step")
    session = create_program_session("bot", None, 0)
    collector = Collector(plan, session, 0)

    async def use():
        async with collector.running(os.environ, detached=True):
            following = asyncio.create_task(collector.follow())
            watcher, operator = await connected(session, read_only=True), await connected(session)
            await until(lambda: all(each.cycles and each.program.loop.switches for each in (watcher, operator)))
            assert (running_sessions(), running_sessions(programs=True)) == ([], [session])
            with pytest.raises(SessionError, match="no swarm is running"):
                find_session(None)
            assert "read-only" in await watcher.press("t")

            await operator.press("t")
            await until(lambda: watcher.cycles and watcher.cycles[-1].toggles.switch_t)
            await until(lambda: collector.observation.samples.inside)
            exported = await operator.export_profile(folder / "profiles", 0.1)
            assert "Bot.step" in (exported / "profile.html").read_text(encoding="utf-8")
            assert ProfileSession.load(exported / "profile.pyisession").root_frame().time > 0
            assert "bot:fetch" in (exported / "trace.json").read_text(encoding="utf-8")
            await operator.close()
            await until(lambda: watcher.cycles[-1].toggles == Toggles())

            stopper = await connected(session)
            await stopper.stop_swarm()
            assert stopper.program.state is ProgramState.ENDED
            await following
            for source in (watcher, stopper):
                await source.close()

    asyncio.run(use())
    assert session.running() is None
    assert ProgramFile.read(session).exit_code in (-signal.SIGINT, -signal.SIGTERM)


def test_a_full_log_of_the_program_is_rotated_and_stays_private(folder):
    ending = f"print('x' * {LOG_BYTES_MAX}, flush=True); run_until('end'); print('finished')"
    session = create_program_session("bot", None, 0)
    collector = Collector(Plan(write_bot(folder, ending), "bot:Bot.step"), session, 0)
    log = log_file(session)

    async def follow():
        async with collector.running(os.environ, detached=True):
            following = asyncio.create_task(collector.follow())
            await until(lambda: older(log).exists() and 0 < log.stat().st_size < LOG_BYTES_MAX, WAIT_S)
            (folder / "end").touch()
            await following

    asyncio.run(follow())
    note, last = log.read_text(encoding="utf-8").splitlines()
    assert older(log).name in note
    assert last == "finished"
    assert older(log).read_bytes() == b"x" * LOG_BYTES_MAX + b"\n"
    assert older(log).stat().st_mode & 0o777 == 0o600


def terminal(*words):
    return Terminal([TRADETUI, *words], 200, 40)


def shows(screen, text):
    assert screen.pump(WAIT_S, lambda shown: text in shown) is not None, screen.text()


def test_a_program_that_fails_at_start_shows_its_error_and_exit_code(folder):
    with terminal("profile", *CYCLE, "--", *write_bot(folder, "print('no configuration'); sys.exit(7)")) as screen:
        assert screen.wait(WAIT_S) == 7
        shows(screen, "the program ended with code 7")
        shows(screen, "no configuration")


def test_the_program_outlives_its_monitors_and_passes_on_its_exit_code(folder):
    bot = write_bot(folder, "run_until('end'); print('finished'); sys.exit(5)")
    session = Session(folder / "session")
    with terminal("profile", *CYCLE, "--session", "session", "--", *bot) as screen:
        shows(screen, "bot:fetch")
        screen.send(b"q")
        shows(screen, "keeps running")
        screen.send(b"l")
        assert screen.wait(WAIT_S) == 0
        shows(screen, str(log_file(session)))
    for number in sized([signal.SIGHUP], full=[signal.SIGKILL, signal.SIGHUP]):
        with terminal("attach", "session") as screen:
            shows(screen, "bot:fetch")
            os.killpg(screen.pid, number)
            assert screen.wait(WAIT_S) is not None
    with terminal("attach", "session") as screen:
        shows(screen, "bot:fetch")
        (folder / "end").touch()
        shows(screen, "ended with code 5")
        screen.send(b"q")
        shows(screen, "close the monitor")
        screen.send(b"l")
        assert screen.wait(WAIT_S) == 5
    assert log_file(session).read_text(encoding="utf-8") == "finished\n"
    with terminal("replay", "session") as screen:
        shows(screen, "bot:fetch")


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM])
@pytest.mark.ci_cases("9")
def test_the_program_outlives_its_collector(folder, number):
    bot = write_bot(folder, "run_until('end'); print('finished')")
    session = Session(folder / "session")
    with terminal("profile", *CYCLE, "--session", "session", "--", *bot) as screen:
        shows(screen, "bot:fetch")
        os.kill(session.running().supervisor_pid, number)
        shows(screen, "the program was not stopped")
    pid = ProgramFile.read(session).pid
    stop = subprocess.run([TRADETUI, "stop", "session"], capture_output=True, text=True, check=True)
    assert f"runs on as process {pid}" in stop.stdout
    assert psutil.pid_exists(pid)
    (folder / "end").touch()
    block_until(lambda: log_file(session).read_text(encoding="utf-8") == "finished\n", 120)


def test_another_cycle_is_chosen_in_the_monitor_and_the_report_covers_only_that(folder):
    with terminal("profile", "--session", "session", "--", *write_bot(folder, "run_until('end')")) as screen:
        shows(screen, "an automatically chosen cycle")
        screen.send(b"L")
        shows(screen, "Choose the cycle")
        screen.send(b"\x1b[B\r")
        assert screen.pump(WAIT_S, lambda shown: "│ cycle  " in shown) is not None, screen.text()
        (folder / "end").touch()
        block_until(lambda: Session(folder / "session").running() is None, 120)
    report = make_program_report(Session(folder / "session"))
    assert report.cycles[0].cycle > report.run.program.former_cycles > 0
    assert not report.run.program.is_guess
