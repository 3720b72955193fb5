"""A node's host stops answering: a monitor on a real terminal says so within two seconds, and when it is back."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from core.client.pushes import STALE_AFTER_S
from core.runtime.endpoints import monitor_transport_settings
from core.runtime.push_schedule import PUSH_INTERVAL_S
from tests.support.paths import REPOSITORY
from tests.support.processes.swarm import running_swarm
from tests.support.tui.terminal import Terminal
from tests.support.waiting import until
from tui.app import TICK_S

HERE = {"PYTHONPATH": str(REPOSITORY)}
SHOWN_WITHIN_S = 2.0


def test_the_limits_add_up_to_less_than_two_seconds() -> None:
    """A link is closed by the first sweep past `dead_after_s`; a node that is linked and mute is stale after more."""
    settings = monitor_transport_settings(PUSH_INTERVAL_S)
    assert settings.dead_after_s + settings.heartbeat_s / 2 + TICK_S < SHOWN_WITHIN_S
    assert STALE_AFTER_S + TICK_S < SHOWN_WITHIN_S
    assert settings.unanswered_dial_s + settings.redial_max_s < SHOWN_WITHIN_S, "and so it comes back"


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
                victim = next(node for node in range(4) if node != swarm.snapshot().leader)
                pid = swarm.pid(f"node-{victim}")
                before = swarm.last_cycle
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
