"""What a virtual swarm reports about a resting stop's fill, and about the stops that it leaves behind."""

import asyncio
import io
from pathlib import Path

import pytest
from rich.console import Console

from core.commands.hosts.stop import stop
from tests.support.agreement.rig import BYZANTINE, RAFT, trading
from tests.support.status import read_status
from tests.support.tui.positions import drawn
from tests.support.waiting import until
from tui.widgets.orders.closed_trades import ClosedTradesPanel

pytestmark = pytest.mark.virtual
ABOVE_60 = "Targets(ones * (close > 60), sizes=0.1, rebalance=False, stop_loss=0.05)"


def test_a_fill_is_shown_and_stop_waits_for_a_placement(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    closes = {"AAA": lambda bar: 100 if bar < 3 else 94, "BBB": lambda bar: 59 if bar < 4 else 61}
    output = io.StringIO()

    async def trade() -> None:
        async with trading(tmp_path, monkeypatch, closes, ABOVE_60, RAFT) as rig:
            swarm = rig.swarm
            (position,) = (await read_status(swarm.session))["positions"]
            assert position["protection"] == "resting"
            assert position["resting_quantity"] == position["quantity"]

            await rig.trade_bars(2)
            await until(lambda: any("fired" in text for text in rig.alerts), what=rig.summary)
            assert "stop loss" in drawn(ClosedTradesPanel(), swarm.snapshot())

            leader = rig.nodes[rig.leader]
            await rig.close_bar()
            await until(lambda: leader._state.open_decisions, what="the purchase", every_s=0.001)
            await stop(swarm.session, Console(file=output, width=200))
            assert f"BBBUSDT: a stop order for {await rig.held('BBB'):.10g} at " in output.getvalue()
            assert "rests at the venue" in output.getvalue()
            last = swarm.client.last_gateway_report  # A remote `stop` has only this.
            assert last.venue == "connected"
            assert last.stop_checks["BBBUSDT"].cover == "resting"
            assert [text for text in rig.alerts if "stop" in text] == ["the stop loss of AAAUSDT has fired"]

    asyncio.run(trade())


@pytest.mark.parametrize("toggles", [RAFT, pytest.param(BYZANTINE, marks=pytest.mark.full)])
def test_followers_that_lag_behind_a_purchase_stay_for_its_stop(tmp_path, monkeypatch, toggles):
    closes = {"AAA": lambda bar: 59 if bar < 2 else 61}
    output = io.StringIO()

    async def trade():
        async with trading(tmp_path, monkeypatch, closes, ABOVE_60, toggles, link="delay=120ms") as rig:
            leader = rig.nodes[rig.leader]
            await rig.close_bar()
            await until(lambda: leader._state.open_decisions, what="the purchase", every_s=0.001)
            await stop(rig.swarm.session, Console(file=output, width=200))
            assert f"AAAUSDT: a stop order for {await rig.held():.10g} at " in output.getvalue()
            assert "rests at the venue" in output.getvalue()

    asyncio.run(trade())
