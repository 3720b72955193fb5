"""What the first line says of the swarm."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.node_status import StrategyStatus
from core.state.signed_changes import TradingState
from tests.support.tui.fixtures import FakeSession
from tests.support.tui.pilot import SIZES, drive, settle
from tui.view import ViewBuilder
from tui.widgets.chrome import StatusLine


def test_a_swarm_does_not_trade_while_every_strategy_is_silent():
    session, builder = FakeSession(cycles=5), ViewBuilder()

    def word(steps, *silent):
        session.now_ns += 1_000_000_000
        session.advance(1)
        told = tuple(StrategyStatus("mine.py", "", steps, each, "ValueError", 0) for each in silent)
        snapshot = session.snapshot()
        snapshot = replace(snapshot, nodes=tuple(replace(node, strategies=told) for node in snapshot.nodes))
        return StatusLine().rows(builder.build(snapshot, session.now_ns), 80, 1)[0][-1].text.strip()

    assert word(10, 10, 10) == "strategy silent"
    assert word(20, 20, 15) == "trading"
    assert word(20, 20, 15) == "trading", "a step may take longer than a second"
    assert word(30, 30, 25) == "strategy silent"
    assert word(30, 30, 25) == "strategy silent"
    assert word(3, 0, 0) == "trading", "the node was started again"


def test_the_red_line_of_a_strategy_goes_once_it_answers_again():
    session, builder = FakeSession(cycles=5), ViewBuilder()
    for steps, silent, lines in ((100, 62, 1), (105, 62, 1), (130, 62, 0), (131, 63, 1)):
        session.now_ns += 1_000_000_000
        told, snapshot = (StrategyStatus("mine.py", "", steps, silent, "ValueError", 0),), session.snapshot()
        snapshot = replace(snapshot, nodes=tuple(replace(node, strategies=told) for node in snapshot.nodes))
        assert len(builder.build(snapshot, session.now_ns).alerts) == lines


@pytest.mark.slow
def test_frozen_figures_do_not_say_that_a_halted_swarm_trades_and_escape_goes_on():
    async def body(app, client, pilot):
        await pilot.press("space")
        client.session.trading = TradingState.HALTED
        first = (await settle(app, pilot)).partition("\n")[0]
        assert "FROZEN" in first
        assert first.split()[-1] == "halted"
        await pilot.press("escape")
        assert "FROZEN" not in await settle(app, pilot)

    drive(SIZES[1], body)
