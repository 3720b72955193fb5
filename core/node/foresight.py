"""Lets a follower evaluate each live step as soon as its bars arrive, in parallel with the leader."""

from __future__ import annotations

import time
from typing import Final

from core.market.live.listing_watch import ListingWatch
from core.node.context import NodeContext
from core.node.faults import FaultyWire
from core.node.live.prices import LivePrices
from core.node.opinions import OpinionKind
from core.node.plans.check import PlanCheck
from core.node.trading_parts import TradingParts
from core.strategy.trader import Trader
from core.timing.causes.flight_recorder import FLIGHT_RECORDER
from core.timing.events import EventKind
from net.messages import Application, Channel

MISSED_STEPS_MAX: Final = 2
"""After this many undecided steps in a row, the leader takes two rounds, and gives up a step when the next one ends."""


async def prepare_forever(
    context: NodeContext, parts: TradingParts, trader: Trader, *, plans: PlanCheck, wire: FaultyWire
) -> None:
    """Confirm each step's bars, and prepare to judge the step. The market must be live."""
    state = context.state
    prices = parts.prices
    assert isinstance(prices, LivePrices)
    previous = -1
    async for step in prices.arrivals():
        leader = parts.agreement.leader
        if leader is None or parts.agreement.leads():
            continue
        if parts.single_round.is_on(state.toggles):
            is_for_all = parts.early_round is not None and parts.early_round.followers_need_digests
            peers = context.other_voters() if is_for_all else [leader]
            wire.broadcast(peers, prices.bar_check.message(step, prices.now_ms()))
            wire.flush()
        # The feed cannot go back, so it stays at a step until that step is decided. Nor may it pass over the previous
        # step: a leader that is behind may still propose that one, and this node would have to veto it as stale.
        may_advance = state.is_decided(max(trader.step, previous))
        previous = step
        # A slow strategy may not fit into a bar twice. Waiting for the leader's request would then miss every step.
        missed_steps = step - 1 - max(state.decided_step.tolist())
        must_advance = missed_steps >= MISSED_STEPS_MAX and trader.is_slow
        if (may_advance or must_advance) and not trader.needs_books:
            start_ns = time.perf_counter_ns()
            prices.prepare(step)
            await plans.prepare(step, state.applied_index)
            FLIGHT_RECORDER.add(EventKind.JUDGING, start_ns, step=step)


async def report_listings_forever(parts: TradingParts, listings: ListingWatch, wire: FaultyWire) -> None:
    """Warn the leader of each halt. It may read the listings later, and would then lose an early round."""
    while True:
        await listings.changed.wait()
        listings.changed.clear()
        leader = parts.agreement.leader
        if leader is not None and not parts.agreement.leads():
            wire.send(leader, Application(Channel.OPINION, OpinionKind.LISTING_CHANGED, 0, 0, 0, b"", b""))
