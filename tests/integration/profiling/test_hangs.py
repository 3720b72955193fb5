"""Real bots that hang are named with their cause and line, and bots that only wait for their turn are not."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from core.model.hangs import HangState
from core.observe.client.alerts import alerts
from core.observe.client.hangs.description import hang_text
from core.observe.program.messages import Sightings
from core.observe.program.monitors.source import ProgramSource
from core.session.process.waiting import wait_until
from core.session.store import Session
from tests.support.profiling.command import TRADETUI, result_in
from tests.support.profiling.hanging import TIMEOUT_S, WatchedBot, hanging_bot, place_of, watched_bot

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="the causes come from /proc")]

RECEIVE = "ours.recv(1)"
RUNAWAY = "re.match('(a+)+$', 'a' * 60 + 'b')"
STOP = "os.kill(os.getpid(), signal.SIGSTOP)"
NEVER = "await asyncio.Event().wait()"
IN_POOL = "ThreadPoolExecutor().submit(stuck).result()"
HANGS = {
    "socket": (RECEIVE, "stuck()", "network"),
    "deadlock": ("with lock: pass", "with lock: stuck()", "lock_or_sleep"),
    "queue": ("queue.Queue().get()", "stuck()", "lock_or_sleep"),
    "future": (RECEIVE, IN_POOL, "network"),
    "endless loop": ("while True: helper()", "stuck()", "computing"),
    "child": ("subprocess.run(['sleep', '100'])", "stuck()", "child_process"),
    "stopped": (STOP, "stuck()", "stopped"),
    "regex": (RUNAWAY, "stuck()", "computing"),
    "regex in a thread": (RUNAWAY, IN_POOL, "gil"),
    "gather": (NEVER, "await asyncio.gather(asyncio.sleep(0.3), stuck())", "lock_or_sleep"),
    "shield": (NEVER, "await asyncio.shield(stuck())", "lock_or_sleep"),
    "as_completed": (NEVER, "for each in asyncio.as_completed([stuck()]): await each", "lock_or_sleep"),
    "other task": (RECEIVE, "task = asyncio.create_task(stuck()); await asyncio.sleep(0.1)", "event_loop"),
}


def follow_until_named(bot: WatchedBot, source: str, cause: str) -> None:
    bot.follow_until(lambda: [(each.where, each.cause) for each in bot.log.open] == [(place_of(source), cause)])


def assert_named_and_kept(source: str, cause: str, cycle: str) -> None:
    with watched_bot(source, cycle) as bot:
        follow_until_named(bot, source, cause)
        os.kill(bot.pid, signal.SIGKILL)
        bot.follow_until(lambda: not bot.log.open)
    assert (bot.log.hangs[-1].where, bot.log.hangs[-1].state) == (place_of(source), HangState.UNFINISHED)


@pytest.mark.parametrize("kind", HANGS)
@pytest.mark.ci_cases("socket", "deadlock", "endless loop", "child", "stopped", "regex", "gather", "other task")
def test_a_hung_cycle_is_named_while_it_lasts_and_after_a_kill(kind: str) -> None:
    body, call, cause = HANGS[kind]
    assert_named_and_kept(hanging_bot(body, call), cause, "bot:step")


@pytest.mark.parametrize("kind", ["socket", "future", "regex", "gather"])
@pytest.mark.ci_cases("socket", "gather")
def test_a_first_pass_that_hangs_is_named_although_no_cycle_can_be_chosen(kind: str) -> None:
    body, call, cause = HANGS[kind]
    assert_named_and_kept(hanging_bot(body, call, at=1), cause, "")


def test_a_call_that_keeps_the_next_cycle_from_beginning_is_named() -> None:
    assert_named_and_kept(hanging_bot(RECEIVE), "network", "bot:helper")


@pytest.mark.parametrize(("body", "call"), [(RECEIVE, "stuck()"), (NEVER, "await stuck()")])
def test_a_dead_feed_between_cycles_is_named(body: str, call: str) -> None:
    source = hanging_bot(body, call, at=0)
    source = source.replace("sleep(0.02)", f"sleep(0.02) if number < 120 else {call}")
    with watched_bot(source) as bot:
        bot.follow_until(lambda: any(each.where == place_of(source) for each in bot.log.open))
        os.kill(bot.pid, signal.SIGKILL)
        bot.follow_until(lambda: not bot.log.open)
    assert hang_text(bot.log.hangs[-1]).startswith("no cycle for the last ")


def test_a_full_pipe_is_named() -> None:
    with watched_bot(hanging_bot("os.write(os.pipe()[1], bytes(10**7))")) as bot:
        bot.follow_until(lambda: any("waiting for a pipe in stuck" in hang_text(each) for each in bot.log.open))
        assert bot.log.open[-1].cycle == 5


def test_a_hung_first_job_is_suggested_as_the_cycle_instead_of_its_scheduler() -> None:
    source = hanging_bot(RECEIVE, at=1).removesuffix("main()\n")
    source += "def start():\n    threading.Thread(target=step, args=[1]).start()\n    queue.Queue().get()\nstart()\n"
    with watched_bot(source, "") as bot:
        follow_until_named(bot, source, "network")
        bot.follow_until(lambda: {"bot:start", "bot:step"} <= {each.name for each in bot.seen.chooser.listed()})
        assert {line.split()[1] for line in bot.seen.suggestions()[1:]} <= {"bot:step", "bot:stuck"}


def test_a_freeze_that_ends_is_attributed_to_its_cycle() -> None:
    source = hanging_bot(STOP)
    with watched_bot(source) as bot:
        follow_until_named(bot, source, "stopped")
        os.kill(bot.pid, signal.SIGCONT)
        bot.follow_until(lambda: bot.seen.cycles_total > 20)
    (hang,) = (each for each in bot.log.hangs if each.where == place_of(source))
    assert (hang.cycle, hang.state) == (5, HangState.ENDED)
    assert hang.ms == pytest.approx(bot.seen.cycles[4].wall_ms)


@pytest.mark.parametrize(("call", "cycle"), [("pass", "bot:step"), ("pass", ""), ("await stuck()", "")])
def test_a_bot_that_sleeps_for_an_hour_between_cycles_does_not_hang(call: str, cycle: str) -> None:
    with watched_bot(hanging_bot("pass", call).replace("0.02", "3_600"), cycle) as bot:
        bot.follow_until(lambda: sum(isinstance(each, Sightings) for each in bot.messages) > 10)
        assert not bot.log.hangs


def test_a_bot_that_is_killed_in_its_first_cycle_has_the_hang_in_every_result(tmp_path: Path) -> None:
    source = hanging_bot(RECEIVE, at=1)
    (tmp_path / "bot.py").write_text(source, encoding="utf-8")
    session = tmp_path / "session"
    flags = ("--cycle", "bot:step", "--json", "result.json", "--session", str(session))
    command = (TRADETUI, "profile", *flags, "--", sys.executable, "bot.py")
    with subprocess.Popen(command, cwd=tmp_path, stderr=subprocess.PIPE, text=True) as profile:
        try:
            asyncio.run(kill_once_the_monitor_warns(Session(session)))
        except BaseException:
            profile.terminate()
            raise
        printed = profile.communicate()[1]
    (hang,) = result_in(tmp_path)["hangs"]
    assert (hang["cycle"], hang["state"], hang["cause"], hang["where"]) == (
        1,
        "unfinished",
        "network",
        place_of(source),
    )
    assert "cycle 1 was still unfinished after" in printed
    report = (TRADETUI, "report", str(session), "--json", "report.json", "--html", "report.html")
    subprocess.run(report, cwd=tmp_path, check=True)
    assert json.loads((tmp_path / "report.json").read_bytes())["hangs"] == [hang]
    assert "network in stuck (bot, line" in (tmp_path / "report.html").read_text(encoding="utf-8")


async def kill_once_the_monitor_warns(session: Session) -> None:
    assert await wait_until(lambda: session.read_swarm() is not None, TIMEOUT_S)
    monitor = ProgramSource(session)
    await monitor.connect()
    assert await wait_until(lambda: "network in stuck" in str(alerts(monitor.snapshot(), 0)), TIMEOUT_S)
    os.kill(monitor.program.pid, signal.SIGKILL)
    await monitor.close()
