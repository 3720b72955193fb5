"""Screen 3 on a swarm: two modes on one scale, a slow node, the loss of the leader, and an invented trade."""

from __future__ import annotations

import asyncio
import re
import time
from functools import partial

import pytest

from core.commands.hosts.start import _describe_checks
from core.model.records import Fault
from core.node.faults import invented_trade
from tests.support.status import read_status
from tests.support.virtual.swarm import virtual_swarm
from tests.support.waiting import until
from tui.cli.running import announce_checks, new_app

pytestmark = [pytest.mark.slow, pytest.mark.virtual]

BUY_ONCE = """\
from tradetui import Strategy, Targets


class BuyOnce(Strategy):
    def signals(self, market):
        return Targets({market.symbols[0]: 1}, sizes=0.01, rebalance=False)
"""
"""A leader takes optimistic rounds only after its first order."""


async def until_shown(app, pattern):
    def text():
        """Read the screen even during a change of layout, which `screen_text` refuses."""
        return "\n".join(strip.text for strip in app.screen._compositor.render_strips())

    await until(lambda: re.search(pattern, text(), re.S), 30, text, every_s=0.25)
    await until(lambda: {len(line) for line in text().split("\n")} == {120}, 1, text)


def test_a_change_of_mode_a_slow_node_and_an_election_are_drawn(tmp_path):
    async def watch():
        async with virtual_swarm(tmp_path, toggles="b", pace="4/s", pattern_count=50) as swarm:
            app = new_app(swarm.client, clock_ns=time.time_ns)

            shows = partial(until_shown, app)
            async with app.run_test(size=(120, 40)):
                app.simulate_key("3")
                await shows(
                    "4 of 4 nodes vote, and 3 are needed: the swarm can lose 1 more.*Byzantine  6 message delays"
                )
                app.simulate_key("m")
                await shows("4 message delays instead of 6.*Byzantine  6 .*✓ committed.*Raft  4 .*✓ committed")
                leader = await swarm.leader()
                slow = (leader + 1) % 4
                await swarm.client.set_fault(slow, Fault.SLOW)
                await shows(rf"node {slow} [^\n]*slow: \+")
                with swarm.cut(f"node-{leader}"):
                    await shows(r"3 of 4 nodes vote, and 3 are needed: one more loss.*Election of node \d.*✓ elected")

    asyncio.run(watch())


@pytest.mark.parametrize(
    ("toggles", "promise", "sequel"),
    [
        pytest.param("b", "replace the leader", "replaced", id="bft"),
        pytest.param("optimised,m=raft", "the leader resigns", "withdrew.*resigned", id="raft"),
        pytest.param("b,m=auto", "the leader resigns", "resigned", id="auto"),
        pytest.param("optimised,m=bft", "replace the leader", "replaced", id="optimistic"),
    ],
)
@pytest.mark.ci_cases("bft")
def test_an_invented_trade_is_refused_and_its_leader_goes(tmp_path, toggles, promise, sequel):
    strategy = tmp_path / "once.py"
    strategy.write_text(BUY_ONCE, encoding="utf-8")

    async def watch():
        async with virtual_swarm(tmp_path, toggles=toggles, pace="4/s", strategy=str(strategy)) as swarm:
            app = new_app(swarm.client, clock_ns=time.time_ns)
            shows = partial(until_shown, app)
            async with app.run_test(size=(120, 40)):
                await announce_checks(app)
                await shows("the nodes verify each order")
                app.simulate_key("3")
                await shows("The nodes verify each order")
                leader = await swarm.leader()
                app.simulate_key("f")
                await shows(promise)
                app.simulate_key(str(leader))
                app.simulate_key("i")
                await shows(
                    rf"node {leader}'s plan differed.*refused the plan of node {leader}.*leader would buy.*{sequel}"
                    r".*4 message delays.*2 compare.*× refused.*✓ elected.*invents a trade"
                )
            await swarm.cycles(2)
            assert swarm.snapshot().orders_sent_total == 1
            status = await read_status(swarm.session)
            assert status["verification"]["checked"] == "orders"
            assert await _describe_checks(swarm.session, swarm.session.settings()) == status["verification"]["text"]

    asyncio.run(watch())


def test_with_the_built_in_agents_an_invented_trade_is_filled(tmp_path, monkeypatch):
    invented = set()

    def invent(proposals, closes, state):
        changed = invented_trade(proposals, closes, state)
        for at, lots in changed[changed != proposals][["instrument", "quantity"]].tolist():
            invented.add((state.spec.symbols[at], round(lots * state.spec.lot_sizes[at])))
        return changed

    async def watch():
        async with virtual_swarm(tmp_path, toggles="b,p", pace="4/s", pattern_count=10) as swarm:

            def filled():
                return {(each.instrument, round(each.filled_quantity)) for each in swarm.snapshot().orders}

            leader = await swarm.leader()
            await swarm.client.set_fault(leader, Fault.INVENTING)
            await until(lambda: invented & filled(), 10, "the fill of an invented order")
            assert await swarm.leader() == leader

    monkeypatch.setattr("core.node.leader.cycle.invented_trade", invent)
    asyncio.run(watch())
