"""The supervisor's order of business at a stop, and what it does about a full disk."""

from __future__ import annotations

import asyncio
import errno
import signal
from pathlib import Path

import pytest

from core.commands.launch import supervisor as supervisor_module
from core.commands.launch.supervisor import QUICK_DEATHS_MAX, Child, Supervisor
from core.model.records import Fault, Severity
from core.observe.client.place import LocalPlace
from core.session.process import disk_trouble
from core.session.settings import load_settings, write_settings
from core.session.store import Session


def stopped_supervisor(folder: Path, **flags: object) -> Supervisor:
    session, settings = Session(folder), load_settings(**flags)
    write_settings(settings, session.settings_file)
    return Supervisor(session, settings)


def test_the_recorder_outlives_the_gateway_whose_last_orders_it_records(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    stages: list[list[str]] = []

    async def note(self: Supervisor, children: list[Child], more_s: float = 0.0) -> None:
        stages.append([child.name for child in children])

    monkeypatch.setattr(Supervisor, "_stop_stage", note)
    supervisor = stopped_supervisor(tmp_path)
    asyncio.run(supervisor._stop_children())
    assert stages == [[f"node-{k}" for k in range(4)], ["gateway"], ["recorder", "venue"]]
    stages.clear()
    supervisor = stopped_supervisor(tmp_path, recording_mb_max=0, venue_address="wss://127.0.0.1:1/")
    asyncio.run(supervisor._stop_children())
    assert [name for stage in stages for name in stage] == [*(f"node-{k}" for k in range(4)), "gateway"]


def test_a_pause_does_not_outlive_the_swarm_whose_process_was_paused(tmp_path: Path) -> None:
    supervisor = stopped_supervisor(tmp_path)
    session = Session(tmp_path)
    session.set_fault(1, Fault.PAUSED)
    session.set_fault(2, Fault.SILENT)
    supervisor.stop()
    asyncio.run(supervisor.run())
    assert session.read_faults() == {2: Fault.SILENT}, "a node that starts is silent again, and never paused"


class DeadOnArrival:
    """A process that ends as soon as somebody waits for it."""

    pid = 1

    async def wait(self) -> int:
        return -signal.SIGKILL


def test_what_dies_while_the_disk_is_full_is_started_again_until_there_is_room(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    supervisor, session = stopped_supervisor(tmp_path, restart_delay_ms=0), Session(tmp_path)
    monkeypatch.setattr(supervisor_module, "DISK_AGAIN_S", 0.0)
    no_room = OSError(errno.ENOSPC, "No space left on device", str(session.events_file))
    write_swarm, starts = Session.write_swarm, 0

    def refuse(*_: object) -> None:
        raise no_room

    async def start(self: Supervisor, child: Child) -> None:
        nonlocal starts
        starts += 1
        if starts == 1:
            monkeypatch.setattr(Session, "write_swarm", refuse)
        if starts % 2:
            raise no_room
        child.process, child.cause = DeadOnArrival(), f"OSError: {no_room}"  # type: ignore[assignment]
        if starts == 4 * QUICK_DEATHS_MAX:
            monkeypatch.setattr(Session, "write_swarm", write_swarm)
            child.is_stopping = True

    async def work() -> None:
        supervisor._ready = True
        child = Child("node-3")
        supervisor._children = [child]
        await supervisor._keep_alive(child)
        assert not child.failure
        while session.read_swarm() is None:  # said again as soon as it can be written
            await asyncio.sleep(0)

    monkeypatch.setattr(Supervisor, "_start", start)
    asyncio.run(work())
    assert starts == 4 * QUICK_DEATHS_MAX
    told = session.read_swarm()
    assert told is not None
    assert told.processes[0].restarts == starts - 1


def test_a_monitor_names_the_full_disk_by_itself(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    stopped_supervisor(tmp_path)
    place = LocalPlace(Session(tmp_path), read_only=True)
    assert place.read_news().events == ()
    monkeypatch.setattr(disk_trouble, "is_full", lambda folder: True)
    news = place.read_news()
    assert [event.severity for event in news.events] == [Severity.ERROR]
    assert str(tmp_path) in disk_trouble.FullDisk.in_phase(news.phase).message
    assert place.read_news().events == (), "once"
    monkeypatch.setattr(disk_trouble, "is_full", lambda folder: False)
    assert disk_trouble.FullDisk.in_phase(place.read_news().phase) is None


def test_the_restart_delay_doubles_while_a_process_keeps_dying(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    delays_s: list[float] = []

    async def start(self: Supervisor, child: Child) -> None:
        child.process = DeadOnArrival()  # type: ignore[assignment]

    async def sleep(delay_s: float) -> None:
        delays_s.append(delay_s)

    monkeypatch.setattr(Supervisor, "_start", start)

    async def pause(event: asyncio.Event, delay_s: float) -> None:
        delays_s.append(delay_s)
        child.is_stopping = len(delays_s) == 8

    child = Child("gateway")
    monkeypatch.setattr(asyncio, "sleep", sleep)
    monkeypatch.setattr(supervisor_module, "is_set_within", pause)
    asyncio.run(stopped_supervisor(tmp_path)._keep_alive(child))
    assert delays_s == [0.5, 1.0, 2.0, 4.0, 60.0, 300.0, 900.0, 900.0]
