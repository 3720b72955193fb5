"""A running swarm goes over to links on qh3, one process after another, and loses nothing by it."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from core.runtime.session import Session
from tests.support.processes.books import check_books
from tests.support.processes.swarm import RunningSwarm, running_swarm, until

pytestmark = [pytest.mark.swarm, pytest.mark.timeout(300)]


def test_a_swarm_goes_over_to_qh3_process_by_process(tmp_path: Path) -> None:
    async def sitting() -> Session:
        async with running_swarm(tmp_path, toggles="optimised", pace="5/s") as swarm:
            settings = swarm.session.directory / "session.toml"
            text = settings.read_text(encoding="utf-8")
            assert 'quic = "aioquic"' in text
            settings.write_text(text.replace('quic = "aioquic"', 'quic = "qh3"'), encoding="utf-8")
            leader = swarm.snapshot().leader
            assert leader is not None
            for name in (f"node-{(leader + 1) % 4}", f"node-{leader}", "gateway"):
                await begun_anew(swarm, name)
                await swarm.cycles(10)
            await swarm.rest()
            return swarm.session

    check_books(asyncio.run(sitting()))


async def begun_anew(swarm: RunningSwarm, name: str) -> None:
    """Kill a process, and wait until its successor has loaded qh3."""
    killed = swarm.kill(name)

    def on_qh3() -> bool:
        pid = swarm.pid(name)
        return pid not in (0, killed) and "/qh3/" in Path(f"/proc/{pid}/maps").read_text(encoding="utf-8")

    await until(on_qh3, 90, f"{name} runs on qh3")
