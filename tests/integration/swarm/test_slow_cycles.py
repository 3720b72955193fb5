"""Stalls in the processes of a real swarm. `tests.support.causes.outcome` judges each one."""

from __future__ import annotations

import asyncio
import os
import sys

import pytest

from tests.support.causes.hidden_proc import hiding
from tests.support.causes.outcome import misjudged
from tests.support.causes.planting import Stall, plant_in_place, plant_in_swarm
from tests.support.processes.swarm import running_swarm
from tests.support.waiting import until

pytestmark = [
    pytest.mark.swarm,
    pytest.mark.timeout(900),
    pytest.mark.skipif(sys.platform != "linux", reason="the evidence comes from /proc"),
]


@pytest.mark.parametrize(
    ("place", "kinds"),
    [
        ("leader", ["compute", "collect", "receive"]),
        ("follower", ["sleep", "freeze"]),
        ("gateway", ["acquire", "task"]),
        ("venue", ["compute", "freeze"]),
        ("strategy", ["sleep"]),
    ],
)
def test_planted_stalls_get_their_cause_process_and_place(place, kinds, tmp_path):
    assert misjudged(plant_in_place(tmp_path, place, [(kind, 0.3) for kind in kinds * 3])) == []


def test_a_slow_follower_outside_the_quorum_is_not_the_cause(tmp_path):
    plan = [[Stall("follower", "sleep", 0.6), Stall("leader", "receive", 0.3)]] * 3
    assert misjudged(asyncio.run(plant_in_swarm(tmp_path, plan, toggles="optimised"))) == []


def test_members_report_what_their_system_hides_although_the_monitors_does_not(tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(hiding("schedstat", "syscall"), encoding="utf-8")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    everybody = {"node-0", "node-1", "node-2", "node-3", "gateway", "venue"}

    async def watch():
        async with running_swarm(tmp_path, pace="10/s") as swarm:

            def is_reported():
                traced = swarm.snapshot().traced or ()
                return any({*each.without_schedstat} == {*each.without_syscall} == everybody for each in traced)

            swarm.client.trace_slow_cycles()
            await until(is_reported, 120, "a trace with the limits of every process")
            assert not any(isinstance(each.others, tuple) for each in swarm.snapshot().traced), "kept uncompressed"

    asyncio.run(watch())
