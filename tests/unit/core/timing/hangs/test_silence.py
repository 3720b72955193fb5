"""A silent leader is blamed only if it is frozen itself."""

from __future__ import annotations

from unittest.mock import MagicMock

import psutil
import pytest

from core.model.hangs import Hang, HangState
from core.model.node_status import Duty
from core.model.traced_cycles import CycleCause
from core.observe.client.hangs.description import hang_text
from core.observe.client.hangs.frozen import Freeze, SilentProcess
from core.observe.client.hangs.swarm import SwarmHangs
from core.timing.hangs.remote_stacks import RemoteFrame

PID = 7
STEADY_S = (1.25, 1.5, 2.0)
FROZEN = "node 1 has been silent for 2 s: unknown cause in signals (mine, line 3)"


@pytest.mark.parametrize(
    ("status", "command", "looks_s", "expected"),
    [
        pytest.param(psutil.STATUS_SLEEPING, "session", STEADY_S, [FROZEN], id="frozen"),
        pytest.param(psutil.STATUS_RUNNING, "session", STEADY_S, [], id="waiting for a processor"),
        pytest.param(psutil.STATUS_SLEEPING, "other", STEADY_S, [], id="not of this session"),
        pytest.param(psutil.STATUS_SLEEPING, "session", (0.25, 60.0, 60.25), [], id="the observer was suspended"),
    ],
)
def test_a_silent_leader(
    status: str, command: str, looks_s: tuple[float, ...], expected: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    process = MagicMock(status=lambda: status, cmdline=lambda: [command], threads=list)
    monkeypatch.setattr(psutil, "Process", lambda pid: process)
    stacks = {PID: (RemoteFrame("mine.py", "signals", 3),)}
    monkeypatch.setattr("core.observe.client.hangs.frozen.read_stacks", lambda pid: stacks)
    hangs = SwarmHangs(lambda events: None)
    hangs.hear(1, MagicMock(status=MagicMock(pid=PID, duty=Duty.LEADING), hangs=()), 0.0)
    for now_s in looks_s:
        hangs.look(now_s, 1.5, "session", faulty=())
    assert list(map(hang_text, hangs.hangs)) == expected


def test_a_strategy_that_keeps_the_interpreter_lock_is_computing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("core.observe.client.hangs.swarm.is_alive", lambda pid, marker: True)
    monkeypatch.setattr(SilentProcess, "look", lambda self, thread: Freeze(CycleCause.GIL, ()))
    hangs = SwarmHangs(lambda events: None)
    hangs.hear(1, MagicMock(status=MagicMock(pid=PID, duty=Duty.LEADING), hangs=()), 0.0)
    hangs.look(2.0, 1.5, "session", faulty=())
    assert [each.cause for each in hangs.hangs] == [CycleCause.COMPUTING]


@pytest.mark.parametrize(
    ("node", "later_s", "length_s", "cause"),
    [
        pytest.param(1, 0, 5, CycleCause.STOPPED, id="the same time"),
        pytest.param(1, 0, 60, CycleCause.UNKNOWN, id="a much longer hang"),
        pytest.param(1, 10, 5, CycleCause.UNKNOWN, id="a later hang"),
        pytest.param(2, 0, 5, CycleCause.UNKNOWN, id="another node"),
    ],
)
def test_a_cycle_that_hung_while_its_node_was_stopped_has_that_cause(
    node: int, later_s: int, length_s: int, cause: CycleCause, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("core.observe.client.hangs.swarm.is_alive", lambda pid, marker: True)
    monkeypatch.setattr(SilentProcess, "look", lambda self, thread: Freeze(CycleCause.STOPPED, ()))
    hangs = SwarmHangs(lambda events: None)
    status = MagicMock(pid=PID, duty=Duty.LEADING)
    hangs.hear(1, MagicMock(status=status, hangs=()), 0.0)
    hangs.look(4.0, 1.5, "session", faulty=())
    started_ns = hangs.hangs[0].started_ns + later_s * 10**9 + 1
    reported = Hang(f"node-{node}", 104, started_ns, 1e3 * length_s, CycleCause.UNKNOWN, state=HangState.FAILED)
    hangs.hear(node, MagicMock(status=status, hangs=(reported,)), 70.0)
    assert [each.cause for each in hangs.hangs if each.cycle == 104] == [cause]
