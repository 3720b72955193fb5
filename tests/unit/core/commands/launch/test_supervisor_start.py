"""How a swarm comes up, or says why it does not; small shell scripts stand in for its processes."""

from __future__ import annotations

import asyncio
import itertools
import re
import subprocess
import time
from pathlib import Path
from unittest.mock import Mock

import pytest

from core.commands.launch.start import why_it_stopped
from core.commands.launch.supervisor import StartError, Supervisor
from core.model.phase import RunState
from core.session.process.module_command import module_command
from core.session.settings.editing import write_changes
from core.session.store import Session, SupervisorStatus
from net.storage.log import MAGIC
from tests.support.processes.supervised import OBEYS, states_of, supervised, told
from tests.support.waiting import until


def starting(
    folder: Path, monkeypatch: pytest.MonkeyPatch, script: str, names: str = "node-1"
) -> tuple[Session, Supervisor]:
    """A swarm that is not up yet. The processes that match `names` run `script`; the others are ready at once."""
    session, supervisor = supervised(folder, monkeypatch, f'case "$*" in *\\ {names}\\ *) {script};; *) {OBEYS};; esac')
    supervisor._ready = False
    monkeypatch.setattr("core.commands.launch.supervisor.PROGRESS_INTERVAL_S", 0.01)
    return session, supervisor


async def status_after_start(session: Session, supervisor: Supervisor) -> SupervisorStatus:
    running = asyncio.create_task(supervisor.run())
    await until(lambda: running.done() or (supervisor._ready and states_of(session, "recorder") == ["running"]))
    status = told(session)
    supervisor.stop()
    await running
    return status


@pytest.mark.parametrize("name", ["gateway", "node-1"])
def test_a_process_that_does_nothing_towards_its_start_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    session, supervisor = starting(tmp_path, monkeypatch, "exec cat", name)
    (idle,) = (child for child in supervisor._children if child.name == name)
    readings: list[int] = []

    def only_others_work(pid: int) -> float:
        readings.append(pid)
        if idle.process is not None and pid == idle.process.pid:
            return 1.0
        return float(len(readings))

    # Time passes only between two readings, so that no stall makes a working process look idle.
    clock = Mock(wraps=time, monotonic=lambda: 0.02 * len(readings))
    monkeypatch.setattr("core.commands.launch.supervisor.time", clock)
    monkeypatch.setattr("core.commands.launch.supervisor.processor_s", only_others_work)
    monkeypatch.setattr("core.commands.launch.supervisor.STUCK_S", 0.1)
    if name == "node-1":
        status = asyncio.run(status_after_start(session, supervisor))
        assert [each.name for each in status.processes if "it was stuck" in each.failure] == [name]
        return
    with pytest.raises(StartError, match="gateway is stuck"):
        asyncio.run(supervisor.run())
    assert why_it_stopped(session).startswith("failed: gateway is stuck: not ready, and idle for 0.1 s; see ")


@pytest.mark.slow
def test_a_slow_process_is_waited_for_as_long_as_it_works(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    go = tmp_path / "go"
    session, supervisor = starting(tmp_path, monkeypatch, f"until [ -e {go} ]; do sleep 0.01; done; {OBEYS}")
    ticks = itertools.count()

    def works(pid: int) -> float:
        if next(ticks) == 50:  # of 10 ms at least: five times as long as an idle one has
            go.touch()
        return float(next(ticks))

    monkeypatch.setattr("core.commands.launch.supervisor.processor_s", works)
    monkeypatch.setattr("core.commands.launch.supervisor.STUCK_S", 0.1)

    async def work() -> None:
        running = asyncio.create_task(supervisor.run())
        await until(lambda: supervisor._ready or running.done())
        supervisor.stop()
        await running

    asyncio.run(work())
    assert why_it_stopped(session) == "stopped"
    times = r"started: imports \d+\.\d\d s, venue \d+\.\d\d s, gateway \d+\.\d\d s, nodes \d+\.\d\d s"
    assert any(re.fullmatch(times, event.text) for event in session.read_events()[0])


@pytest.mark.parametrize(
    ("changed", "is_spread", "expected"),
    [
        ({}, False, {"venue", "gateway"}),
        ({"market": "binance:BTCUSDT"}, False, {"venue"}),
        ({}, True, {"venue"}),
    ],
)
def test_the_gateway_starts_with_the_venue_unless_it_could_connect_too_early(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, changed: dict[str, object], is_spread: bool, expected: set[str]
) -> None:
    _, supervisor = supervised(tmp_path, monkeypatch, "exec cat")
    supervisor._ready = False
    supervisor._settings = supervisor._settings.model_copy(update=changed)
    supervisor._is_spread = is_spread

    async def work() -> None:
        running = asyncio.create_task(supervisor.run())
        await until(lambda: all(child.process for child in supervisor._children if child.name in expected))
        supervisor.stop()
        await running

    asyncio.run(work())
    assert set(supervisor._watchers) == expected


def test_a_process_that_cannot_run_ends_the_start_with_its_cause(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("core.commands.launch.supervisor.QUICK_DEATH_S", 0.0)  # however long each attempt takes
    dies = "echo 'ended by OSError: disk is full'; echo 'leaked 47 types' >&2; exit 1"
    session, supervisor = starting(tmp_path, monkeypatch, dies, "node-[12]")
    with pytest.raises(StartError):
        asyncio.run(supervisor.run())
    cause = "ended with code 1: OSError: disk is full"
    assert re.match(rf"failed: node-[12] keeps dying \({cause}\); see ", why_it_stopped(session))
    assert {event.text for event in session.read_events()[0] if event.source == "node-1"} == {cause}


@pytest.mark.slow
def test_processes_name_the_exception_that_ends_them(tmp_path: Path) -> None:
    (tmp_path / "session.toml").write_text("no settings", encoding="utf-8")
    command = module_command("core.commands.launch.process", "venue", str(tmp_path))
    ended = subprocess.run(command, stdin=subprocess.PIPE, capture_output=True, text=True, encoding="utf-8")
    assert ended.returncode == 1
    assert ended.stdout.startswith("ended by ConfigError: ")
    assert "Traceback" in ended.stderr
    ended = subprocess.run(module_command("core.commands.launch.supervisor", str(tmp_path)), capture_output=True)
    assert ended.returncode == 1
    assert why_it_stopped(Session(tmp_path)).startswith("failed: ConfigError: ")


DAMAGED = "echo 'ended by LogDamaged: log is damaged'; exit 78"


def test_the_other_nodes_and_the_recorder_start_without_a_damaged_node(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    session, supervisor = starting(tmp_path, monkeypatch, DAMAGED)
    log = session.folder("node-1") / "log"
    log.write_bytes(MAGIC)
    status = asyncio.run(status_after_start(session, supervisor))
    (left_out,) = (each for each in status.processes if each.state != "running")
    assert left_out.failure.startswith("node-1 cannot run (ended with code 78: LogDamaged")
    assert status.run_state is RunState.RUNNING
    assert sum(event.source == "node-1" for event in session.read_events()[0]) == 1, "it is not restarted"
    assert log.exists(), "another file is damaged"


def test_no_damaged_log_is_set_aside_without_a_quorum(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    session, supervisor = starting(tmp_path, monkeypatch, DAMAGED, "node-[12]")
    logs = [session.folder(name) / "log" for name in ("node-1", "node-2")]
    for log in logs:
        log.write_bytes(b"not a log")
    with pytest.raises(StartError, match="cannot run"):
        asyncio.run(supervisor.run())
    assert all(log.exists() for log in logs)


@pytest.mark.slow
def test_a_start_that_fails_raises_an_alert(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    seen = tmp_path / "seen"
    session, supervisor = supervised(tmp_path, monkeypatch, DAMAGED)
    write_changes(session.settings_file, {"on_alert": f"tee {seen}"})
    supervisor._ready = False
    with pytest.raises(StartError):
        asyncio.run(supervisor.run())
    assert "failed: venue cannot run" in seen.read_text(encoding="utf-8")
