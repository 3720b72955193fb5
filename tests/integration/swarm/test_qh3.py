"""A running swarm goes over to links on qh3, one process after another, and loses nothing by it."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

import pytest

from core.session.store import Session
from tests.support.processes.books import check_books
from tests.support.processes.swarm import RunningSwarm, running_swarm
from tests.support.waiting import until

pytestmark = [pytest.mark.swarm, pytest.mark.timeout(300)]

WITNESS = """
import os, sys

class Witness:
    def find_spec(self, name, path=None, target=None):
        if name == "net.transport.qh3_connection":
            open(os.path.join(os.path.dirname(__file__), str(os.getpid())), "w").close()

sys.meta_path.insert(0, Witness())
"""
"""A `sitecustomize` that records which processes import the links on qh3. That qh3 itself is loaded proves nothing,
because every process verifies signatures with it."""


def test_a_swarm_goes_over_to_qh3_process_by_process(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    witnessed = tmp_path / "witness"
    witnessed.mkdir()
    (witnessed / "sitecustomize.py").write_text(WITNESS, encoding="utf-8")
    monkeypatch.setenv("PYTHONPATH", str(witnessed), prepend=os.pathsep)

    async def sitting() -> Session:
        async with running_swarm(tmp_path, toggles="optimised", pace="5/s") as swarm:
            settings = swarm.session.directory / "session.toml"
            text = settings.read_text(encoding="utf-8")
            assert 'quic = "aioquic"' in text
            assert not list(witnessed.glob("[0-9]*")), "no process uses qh3 for its links yet"
            settings.write_text(text.replace('quic = "aioquic"', 'quic = "qh3"'), encoding="utf-8")
            leader = await swarm.leader()
            for name in (f"node-{(leader + 1) % 4}", f"node-{leader}", "gateway"):
                await begun_anew(swarm, name, witnessed)
                await swarm.cycles(10)
            await swarm.rest()
            return swarm.session

    check_books(asyncio.run(sitting()))


async def begun_anew(swarm: RunningSwarm, name: str, witnessed: Path) -> None:
    """Kill a process, and wait until its successor has loaded the links on qh3."""
    killed = swarm.kill(name)

    def on_qh3() -> bool:
        pid = swarm.pid(name)
        return pid not in (0, killed) and (witnessed / str(pid)).exists()

    await until(on_qh3, 90, f"{name} runs on qh3")
