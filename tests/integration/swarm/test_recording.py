"""A real session is recorded beside the trading, and its replay shows what the monitor showed, byte for byte."""

from __future__ import annotations

import asyncio
import os
import signal
from pathlib import Path

import pytest
from rich.console import Console

from core.commands.hosts.gather import _gather
from core.observe.client.profile_snapshot import write_spans
from core.observe.recorder.recording import SessionRecording
from core.observe.recorder.replay import Replay, write_csv
from core.observe.report.slow_causes import read_slow_causes
from core.session.hosts.records import Part
from core.session.store import Session
from tests.support.processes.swarm import running_swarm
from tests.support.virtual.stand_ins import RUNNING_MACHINE
from tests.support.waiting import until

pytestmark = pytest.mark.swarm


@pytest.mark.virtual
@pytest.mark.real
def test_replay_shows_the_figures_that_live_showed(tmp_path: Path) -> None:
    async def sitting() -> tuple[int, Path]:
        async with running_swarm(tmp_path, toggles="optimised", pace="10/s") as swarm:
            await until(lambda: swarm.session.recording_file.exists(), 60, "the recorder")
            await swarm.cycles(20)
            os.kill(swarm.pid("recorder"), signal.SIGKILL)
            await swarm.cycles(20)
            snapshot = swarm.snapshot()
            write_spans(tmp_path / "live.csv", snapshot)
            await until(lambda: any("recorder: started again" in event for event in swarm.events()), 60, "the recorder")
            return snapshot.cycles[-1].cycle, swarm.session.recording_file

    cycle, path = asyncio.run(sitting())
    replay = Replay(SessionRecording(path, read_only=True), 1.0)
    write_csv(replay, cycle, tmp_path / "replayed.csv")
    assert (tmp_path / "replayed.csv").read_bytes() == (tmp_path / "live.csv").read_bytes()
    replay.seek(replay.last_ns)
    end = replay.snapshot()
    assert [record.cycle for record in end.cycles] == list(range(1, len(end.cycles) + 1)), "no cycle is missing"
    assert len(end.nodes) == 4
    assert end.orders
    if RUNNING_MACHINE.get() is None:  # Virtual processes have no flight recorder.
        assert end.traced
    assert any("is the leader" in event.text for event in end.events)


def test_without_a_recorder_the_traces_that_the_nodes_keep_are_gathered(tmp_path: Path) -> None:
    view = Session(tmp_path / "view")

    async def gather() -> None:
        async with running_swarm(tmp_path, toggles="optimised", pace="10/s", recording_mb_max=0) as swarm:
            await swarm.cycles(50)
            await _gather(swarm.session, view, (Part.RECORDING,), Console(quiet=True))

    asyncio.run(gather())
    slow = read_slow_causes(view)
    assert slow is not None
    assert slow.first_cycle
