"""The nodes of a real swarm shut down normally once they have run the user's code."""

from __future__ import annotations

import asyncio
import os
import signal
from pathlib import Path

import pytest

from tests.support.processes.diarist import complete_diaries, write_diarist
from tests.support.processes.swarm import RunningSwarm, running_swarm
from tests.support.waiting import until

pytestmark = [pytest.mark.swarm, pytest.mark.full, pytest.mark.timeout(600)]

LINGERING = """
import threading
threading.Thread(target=threading.Event().wait, name="uploader", daemon=False).start()
"""


@pytest.mark.parametrize("more", ["", LINGERING, "Diarist.fit_history = 100"], ids=["plain", "thread", "fitted"])
def test_forked_and_restarted_nodes_lose_no_output(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, more: str) -> None:
    strategy = write_diarist(tmp_path, monkeypatch, more)

    def starts() -> int:
        return len(list(tmp_path.glob("diaries/*/logging")))

    async def trade() -> RunningSwarm:
        async with running_swarm(tmp_path, strategy=str(strategy), toggles="optimised", pace="2/s") as swarm:
            await until(lambda: starts() >= 4, 120, "every node starts the strategy")
            before = starts()
            os.kill(swarm.pid("node-1"), signal.SIGTERM)
            await until(lambda: starts() > before, 120, "the node starts again")
            await swarm.cycles(2)
        return swarm

    swarm = asyncio.run(trade())
    assert len(complete_diaries(tmp_path)) >= 5
    assert any("threads (uploader) still ran" in event for event in swarm.events()) is (more == LINGERING)
    for log in swarm.session.folder("log").glob("node-*.log"):
        assert "leaked" not in log.read_text(encoding="utf-8")
