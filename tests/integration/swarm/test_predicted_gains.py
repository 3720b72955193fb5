"""What halving the vote or the orders is predicted to gain, against what the swarm gains when they are halved."""

from __future__ import annotations

import asyncio
from statistics import fmean

import pytest

from core.model.spans import INDEX
from core.node.agreement import Agreement
from core.node.faults import Side, _small_order
from core.observe.analysis.prediction.gains import span_gains
from core.observe.analysis.promptness import fill_times_ms
from core.session.store import GATEWAY_ID
from core.strategy.trader import Trader
from tests.support.tiers import sized
from tests.support.virtual.swarm import virtual_swarm

pytestmark = pytest.mark.virtual

CYCLES = sized(8, full=24)
PACKET_MS = 4
"""The mean time of a packet on the virtual machine, to which an injected delay adds."""
SETTINGS = {
    "b": ("b", 10, 20),
    "b,c": ("b,c", 10, 20),
    "b,p": ("b,p", 20, 100),
    "b,p,c": ("b,p,c", 10, 300),
    "b,m,o,p": ("b,m=raft,o,p", 40, 60),
    "b,m,o,p,c": ("b,m=raft,o,p,c", 40, 60),
}
"""Toggles, and the delays of the links and of the venue in ms."""


def halved_ms(delay_ms, packets):
    return (delay_ms + packets * PACKET_MS) / 2 - packets * PACKET_MS


@pytest.fixture(autouse=True)
def same_orders_in_every_run(monkeypatch):
    """Replace the agents' orders, whose number depends on when fills arrive, by 2 to 10 small purchases per step."""
    propose = Trader.propose

    def purchases(trader, *args):
        proposals = propose(trader, *args).copy()
        proposals["side"] = proposals["quantity"] = 0
        for row in range((2, 6, 10, 4)[trader.step % 4]):
            at = (row + 10 * trader.step) % len(proposals)
            order = _small_order(at, Side.BUY, close=int(trader.marks[at]), state=trader._state)
            proposals["side"][at] = Side.BUY
            proposals["quantity"][at], proposals["limit_price"][at] = order
        return proposals

    monkeypatch.setattr(Trader, "propose", purchases)


def measure(folder, monkeypatch, *, toggles, link, venue_ms, vote_delay_ms):
    agree = Agreement.agree

    async def delayed(*args, **kwargs):
        decided = await agree(*args, **kwargs)
        await asyncio.sleep(vote_delay_ms / 1e3)
        return decided

    async def trade():
        flags = {"toggles": toggles, "link": link, "venue_latency_ms": venue_ms, "pattern_count": 50}
        async with virtual_swarm(folder, **flags) as swarm:
            for _ in range(CYCLES + 4):
                await swarm.cycles(1)
            return list(swarm.client.cycles)[4 : CYCLES + 4], swarm.snapshot().settings

    with monkeypatch.context() as patch:
        patch.setattr(Agreement, "agree", delayed)
        return asyncio.run(trade())


def gains_of(before, after):
    def means_ms(cycles):
        return fmean(each.wall_ms for each in cycles), fmean(ms for each in cycles for ms in fill_times_ms(each))

    return [old_ms / new_ms for old_ms, new_ms in zip(means_ms(before), means_ms(after), strict=True)]


@pytest.mark.parametrize("name", SETTINGS)
@pytest.mark.ci_cases("b,c")
@pytest.mark.events_max(120_000, "three swarms")
def test_halving_the_vote_or_the_orders_gains_what_was_predicted(tmp_path, monkeypatch, name):
    toggles, delay_ms, venue_ms = SETTINGS[name]
    # Only an added delay can be taken from the vote alone, so it makes up over half of the vote.
    flags = {"toggles": toggles, "link": f"delay={delay_ms}ms", "venue_ms": venue_ms, "vote_delay_ms": 6 * delay_ms}
    before, settings = measure(tmp_path / "before", monkeypatch, **flags)
    predicted = span_gains(before, settings)

    vote_ms = fmean(each.exclusive_ms[INDEX["quic_consensus"]] for each in before)
    shorter_vote = {"vote_delay_ms": flags["vote_delay_ms"] - vote_ms / 2}
    shorter_orders = {"venue_ms": halved_ms(venue_ms, packets=2)}
    orders = "order_backpressure"
    if "c" not in toggles.split(","):
        orders = "order_placement"
        links = (f"{node}-{GATEWAY_ID}:delay={halved_ms(delay_ms, packets=1)}ms" for node in range(4))
        shorter_orders["link"] = ";".join((flags["link"], *links))

    for span, change in (("quic_consensus", shorter_vote), (orders, shorter_orders)):
        after, _ = measure(tmp_path / span, monkeypatch, **flags | change)
        halved = predicted[span].halved
        assert not halved.is_bound
        assert [halved.cycle, halved.fill] == pytest.approx(gains_of(before, after), rel=0.1)
