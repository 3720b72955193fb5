"""How many live steps take two rounds: without faults, after a slow round, and under a new leader."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from core.node.optimistic.byzantine_round import QUICK_CYCLES, RETRY_AFTER_S
from core.node.optimistic.single_round import CLOCK_JUMP_MS
from tests.support.agreement.rig import AUTO, BYZANTINE, Rig
from tests.support.agreement.rounds import batches, count_rounds, delay_feed, distant
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.full]

SLOW_S = 0.6
HEALTHY_BARS = 20
BARS_AFTER_FAULT = 15


def steps_in_two_rounds(rig: Rig) -> set[int]:
    return {batch.step for batch in batches(rig, rig.leader) if batch.opinions}


async def trade_slow_round(rig: Rig) -> None:
    followers = [node for number, node in rig.nodes.items() if number != rig.leader]
    for node in followers:
        delay_feed(node, SLOW_S)
    await rig.trade_bars()
    for node in followers:
        delay_feed(node, 0.0)


async def replace_leader(rig: Rig) -> None:
    old = rig.leader
    with rig.swarm.cut(f"node-{old}"):
        await until(lambda: rig.leader in set(rig.nodes) - {old}, what=rig.summary)


@pytest.mark.parametrize("toggles", [AUTO, BYZANTINE])
@pytest.mark.parametrize("step", ["1s", "1h", "1d"])
@pytest.mark.events_max(1_000_000, "a minute must pass between two long bars")
def test_steps_return_to_one_round(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str, step: str) -> None:
    async def run() -> None:
        async with distant(tmp_path, monkeypatch, toggles, step=step) as rig:
            monkeypatch.setattr("core.node.optimistic.single_round.CLOCK_JUMP_MS", CLOCK_JUMP_MS)
            assert await count_rounds(rig, HEALTHY_BARS) == [1] * HEALTHY_BARS

            before = steps_in_two_rounds(rig)
            await trade_slow_round(rig)
            if step != "1s" and toggles == BYZANTINE:
                await asyncio.sleep(RETRY_AFTER_S)  # A leap to the next bar does not advance the monotonic clock.
            await rig.trade_bars(BARS_AFTER_FAULT)
            falls_back = step == "1s" and toggles == BYZANTINE
            assert len(steps_in_two_rounds(rig) - before) == (QUICK_CYCLES if falls_back else 0), rig.summary()

            before = steps_in_two_rounds(rig)
            await replace_leader(rig)
            await rig.trade_bars(BARS_AFTER_FAULT)
            assert len(steps_in_two_rounds(rig) - before) == 1, rig.summary()

    asyncio.run(run())
