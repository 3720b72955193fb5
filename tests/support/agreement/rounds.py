"""Live swarms over slow links, and what their logs and the exchange's record say about each step."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest

from core.market.live.live_bars import Bar
from core.model.state.entries import DecisionBatch
from core.node.node import Node
from core.node.step_order import batch_in
from net.consensus.payload_batch import payloads_of
from tests.support.agreement.rig import Rig, steady, trading

RESIZES = "Targets(ones, sizes=0.01 + 0.01 * (market.step % 2))"
CLOSES = {"AAA": steady, "BBB": steady}
TRUE_TICKS = {10_000, 10_001}
LIMIT_OFFSET_MAX = 0.005
"""An order's price is closer than this to the true close. `Fault.WRONG_PRICES` is wrong by twice as much."""


@contextlib.asynccontextmanager
async def distant(
    folder: Path,
    patch: pytest.MonkeyPatch,
    toggles: str,
    *,
    delay_ms: int = 20,
    returns: str | None = RESIZES,
    **flags: object,
) -> AsyncIterator[Rig]:
    """Start a swarm that by default orders at every bar, and trade until its next step is a usual one."""
    async with trading(folder, patch, CLOSES, returns, toggles, link=f"delay={delay_ms}ms", **flags) as rig:
        await rig.trade_bars()
        yield rig


def batches(rig: Rig, node: int) -> list[DecisionBatch]:
    """Return the batches in a node's log that decide a step."""
    found = (batch_in(payload) for each in rig.logs[node].commits for payload in payloads_of(each.entry))
    return [batch for batch in found if batch is not None and batch.decides_step]


async def count_rounds(rig: Rig, bars: int) -> list[int]:
    """Trade the next bars, and return how many rounds each of their batches took."""
    first_step = rig._open_step()
    await rig.trade_bars(bars)
    return [2 if each.opinions else 1 for each in batches(rig, rig.leader) if each.step >= first_step]


async def time_to_fill_ms(rig: Rig) -> float:
    """Trade one bar, and return the time from its close until the exchange received the last order."""
    rig.begin_fault()
    bar = rig._open_step() - rig.first_step
    await rig.trade_bars()
    assert [sum(each.fills) == each.lots for each in rig.orders()] == [True] * len(CLOSES), rig.summary()
    return 1e3 * (rig.orders()[-1].time_s - rig.close_s(bar))


def term_of(rig: Rig) -> int:
    return rig.nodes[rig.leader]._agreement.place()[1]


def delay_feed(node: Node, delay_s: float) -> None:
    def pass_on(take: Callable[[Bar], None], bar: Bar) -> None:
        asyncio.get_running_loop().call_later(delay_s, node._prices._pass_on, take, bar)

    node._prices._feed.pass_on = pass_on


def check_prices(rig: Rig) -> None:
    """Assert that no node has applied a wrong price, and that the exchange has received none."""
    for number, node in rig.nodes.items():
        logged = {close for batch in batches(rig, number) for close in batch.bars["close"].tolist() if close}
        assert logged <= TRUE_TICKS, rig.summary(f"node {number} has applied the closes {logged}")
        assert set(node._state.marks.tolist()) <= TRUE_TICKS
    for order in rig.all_orders():
        assert order.price_ticks == pytest.approx(min(TRUE_TICKS), rel=LIMIT_OFFSET_MAX)
