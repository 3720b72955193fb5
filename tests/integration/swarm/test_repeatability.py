"""One seed gives the same files, byte for byte, whatever fails on the way."""

from __future__ import annotations

import asyncio
import hashlib
from pathlib import Path

import pytest

from tests.support.market.in_turn import STRATEGY, flat_market
from tests.support.processes.books import check_books
from tests.support.tiers import is_full
from tests.support.virtual.stand_ins import virtual_machine
from tests.support.virtual.swarm import virtual_swarm

pytestmark = pytest.mark.slow


async def trade_through_faults(folder: Path) -> None:
    """Trade a user's strategy in all three modes, with a cut link, a killed leader and a killed gateway."""
    strategy = folder / "in_turn.py"
    strategy.write_text(STRATEGY, encoding="utf-8")
    flags = {"data": str(flat_market(folder)), "strategy": str(strategy), "toggles": "optimised,m=bft", "pace": "3/s"}
    async with virtual_swarm(folder, **flags) as swarm:
        with swarm.cut("node-3"):
            await swarm.cycles(3)
        await swarm.client.press("m")
        await swarm.cycles(2)
        swarm.kill(f"node-{swarm.snapshot().leader}")
        await swarm.cycles(2)
        await swarm.client.press("m")
        swarm.kill("gateway")
        await swarm.cycles(3)
        await swarm.rest()
    assert {cycle.toggles.consensus for cycle in swarm.client.cycles} == {"bft", "raft", "auto"}
    check_books(swarm.session)


def digests(folder: Path, seed: int) -> list[str]:
    """Return a digest of each node's log and of the venue's journal."""
    folder.mkdir()
    with virtual_machine(seed, has_quic=is_full()):
        asyncio.run(trade_through_faults(folder))
    names = [*(f"node-{node}/log" for node in range(4)), "venue/venue.journal"]
    return [hashlib.sha256((folder / "session" / name).read_bytes()).hexdigest() for name in names]


@pytest.mark.full
def test_one_seed_gives_the_same_logs_and_another_seed_gives_others(tmp_path: Path, pytestconfig) -> None:
    seed = pytestconfig.getoption("--seed")
    first = digests(tmp_path / "first", seed)
    if is_full():
        assert set(digests(tmp_path / "other", seed + 1)).isdisjoint(first)
    assert digests(tmp_path / "repeated", seed) == first
