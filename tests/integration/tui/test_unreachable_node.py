"""A node's host stops answering: a monitor on a real terminal says so within two seconds, and when it is back."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from core.model.records import Fault
from core.observe.client.pushes import STALE_AFTER_S
from core.session.endpoints import monitor_transport_settings
from core.session.process.push_schedule import PUSH_INTERVAL_S
from tests.support.paths import REPOSITORY
from tests.support.processes.swarm import running_swarm
from tests.support.tiers import sized
from tests.support.tui.pilot import screen_text
from tests.support.tui.terminal import Terminal
from tests.support.virtual.swarm import VirtualSwarm, virtual_swarm
from tests.support.waiting import until
from tui.app import FRAME_S, MonitorApp
from tui.cli.running import new_app

HERE = {"PYTHONPATH": str(REPOSITORY)}
SHOWN_WITHIN_S = 2.0


def test_the_limits_add_up_to_less_than_two_seconds() -> None:
    """A link is closed by the first sweep past `dead_after_s`; a node that is linked and mute is stale after more."""
    settings = monitor_transport_settings(PUSH_INTERVAL_S)
    assert settings.dead_after_s + settings.heartbeat_s / 2 + FRAME_S < SHOWN_WITHIN_S
    assert STALE_AFTER_S + FRAME_S < SHOWN_WITHIN_S
    assert settings.unanswered_dial_s + settings.redial_max_s < SHOWN_WITHIN_S, "and so it comes back"


@pytest.mark.virtual
def test_an_unreachable_node_and_its_return_are_shown_within_two_seconds(tmp_path: Path) -> None:
    """The full tier freezes each node in turn, so that the freezes fall at different phases of the timers."""

    async def freeze_and_resume(swarm: VirtualSwarm, app: MonitorApp, node: int) -> None:
        alert = f"node {node} is unreachable"
        pid = swarm.pid(f"node-{node}")
        assert alert not in screen_text(app)
        os.kill(pid, signal.SIGSTOP)
        try:
            gone_s = await until(lambda: alert in screen_text(app), 10, lambda: screen_text(app))
            await swarm.cycles(10)
            assert alert in screen_text(app)
        finally:
            os.kill(pid, signal.SIGCONT)
        back_s = await until(lambda: alert not in screen_text(app), 10, lambda: screen_text(app))
        print(f"node {node} was shown as unreachable after {gone_s:.2f} s, and as back after {back_s:.2f} s")
        assert gone_s <= SHOWN_WITHIN_S
        assert back_s <= SHOWN_WITHIN_S

    async def watch() -> None:
        async with virtual_swarm(tmp_path, toggles="optimised", pace="10/s") as swarm:
            app = new_app(swarm.client, clock_ns=time.time_ns)
            async with app.run_test(size=(120, 40)):
                await until(lambda: "cycles/s" in screen_text(app), what="the monitor draws")
                for node in sized([await swarm.leader()], full=range(4)):
                    await swarm.cycles(5 + node)
                    await freeze_and_resume(swarm, app, node)

    asyncio.run(watch())


@pytest.mark.swarm
@pytest.mark.timeout(300)
def test_an_unreachable_node_is_shown_and_comes_back_by_itself(tmp_path: Path) -> None:
    async def sitting() -> None:
        async with running_swarm(tmp_path, toggles="optimised", pace="10/s") as swarm:
            attach = [sys.executable, "-m", "tui.cli.commands", "attach", "--session", str(swarm.session.directory)]
            with Terminal(attach, 120, 40, HERE) as monitor:

                def shows(word: str, on: Terminal = monitor) -> Callable[[], bool]:
                    return lambda: (on.pump(0.02), word in on.text())[1]

                await until(shows("cycles/s"), 60, "the monitor draws")
                leader = await swarm.leader()
                victim = next(node for node in range(4) if node != leader)
                pid = swarm.pid(f"node-{victim}")
                before = swarm.last_cycle
                swarm.session.set_fault(victim, Fault.PAUSED)  # or the supervisor replaces the node as hung
                os.kill(pid, signal.SIGSTOP)  # nothing answers, nothing is closed: as when its host is gone
                try:
                    await until(shows(f"node {victim} is unreachable"), 10, "it is said")
                    await swarm.cycles(10)
                    with Terminal([*attach, "--read-only"], 120, 40, HERE) as late:
                        unheard = shows(f"node {victim} is unreachable", late)
                        await until(unheard, 30, "who attaches now is told of a node that it never heard")
                        await until(shows("no contact", late), 5, "and in its row, too")
                finally:
                    os.kill(pid, signal.SIGCONT)
                await until(lambda: not shows(f"node {victim} is unreachable")(), 20, "it is back")
                assert swarm.last_cycle > before + 10

    asyncio.run(sitting())
