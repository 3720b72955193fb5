"""Other programs' load is the cores' busy time minus that of the session's processes."""

import asyncio
import subprocess
import sys
from dataclasses import replace
from itertools import count
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from core.observe.analysis.overload import OtherLoad
from core.observe.client import other_load
from core.observe.client.other_load import CpuReading, OwnLoadCheck, load_between, measuring_other_load, read_cpu
from core.session.store import Session
from tests.support.program import FakeProgram
from tests.support.tui.fixtures import empty_snapshot

WORKER = "import time\ninput()\nwhile time.process_time() < 0.3: pass\nprint(flush=True)\ninput()"


@pytest.mark.parametrize(
    ("busy_s", "own_s", "load"),
    [(19.0, 19.5, OtherLoad(0.0, 2)), (20.0, 12.0, OtherLoad(0.8, 2)), (0.0, 12.0, None), (20.0, -1.0, None)],
)
def test_the_load_is_what_our_processes_do_not_explain(busy_s, own_s, load):
    assert load_between(CpuReading(0.0, 0.0, 0.0, 2), CpuReading(10.0, busy_s, own_s, 2)) == load


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="needs CPU affinity")
def test_the_work_of_a_descendant_is_our_own():
    command = ["sh", "-c", '"$0" -S -c "$1"; true', sys.executable, WORKER]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as parent:
        first = read_cpu([parent.pid])
        parent.stdin.write(b"\n")
        parent.stdout.readline()
        last = read_cpu([parent.pid])
        parent.stdin.write(b"\n")
    assert last.own_s - first.own_s > 0.2
    assert read_cpu([parent.pid]) is None


@pytest.mark.parametrize(("kind", "pids"), [("swarm", [7]), ("program", [4242, 7]), ("hosts", None)])
def test_only_a_session_on_this_machine_is_measured(monkeypatch, kind, pids):
    snapshots = {
        "swarm": empty_snapshot(),
        "program": FakeProgram().snapshot(),
        "hosts": replace(empty_snapshot(), hosts={"node-1": "far.invalid:1"}),
    }
    session = Mock(Session, running=lambda: SimpleNamespace(supervisor_pid=7))
    read = Mock(side_effect=(CpuReading(second, 2.0 * second, 1.5 * second, 2) for second in count()))
    monkeypatch.setattr(other_load, "read_cpu", read)
    monkeypatch.setattr(other_load, "PERIOD_S", 0.0)
    experiment = Mock()

    async def measure():
        with measuring_other_load(SimpleNamespace(session=session, snapshot=lambda: snapshots[kind]), experiment):
            for _ in range(3):
                await asyncio.sleep(0)

    asyncio.run(measure())
    if pids is None:
        experiment.observe_load.assert_not_called()
    else:
        read.assert_called_with(pids)
        experiment.observe_load.assert_called_with(OtherLoad(0.5, 2))


def test_a_session_is_alone_only_by_two_recent_readings(monkeypatch):
    readings = [CpuReading(0, 0, 0, 2), CpuReading(2, 4, 4, 2), CpuReading(4, 8, 6, 2), CpuReading(99, 198, 196, 2)]
    monkeypatch.setattr(other_load, "read_cpu", Mock(side_effect=readings))
    session = Mock(Session, running=lambda: SimpleNamespace(supervisor_pid=7))
    check = OwnLoadCheck(SimpleNamespace(session=session, snapshot=empty_snapshot))
    assert [check.is_alone(now_s) for now_s in (0, 2, 3, 4, 99)] == [False, True, True, False, False]
