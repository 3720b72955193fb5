"""The orders screen of a virtual swarm, compared with the exchange's record and with `tradetui pnl`."""

import asyncio
import time
from dataclasses import replace
from pathlib import Path

import pytest

from core.model.records import StopState
from core.observe.client.flatten import flatten
from core.observe.ledger.chain import read_ledger
from tests.support.agreement.rig import HOLD_WITH_STOP, RAFT, STOP_AT_CLOSE, trading
from tests.support.status import read_status
from tests.support.tui.positions import drawn
from tests.support.virtual.swarm import VirtualSwarm
from tests.support.waiting import until
from tui.view import ViewBuilder
from tui.widgets.orders.closed_trades import ClosedTradesPanel, named_exits
from tui.widgets.orders.open_positions import OpenPositionsPanel
from tui.widgets.overview.between_bars import positions_line

pytestmark = pytest.mark.virtual
STOP = 95.0
TICK = 0.01


def shown(swarm: VirtualSwarm, panel: type) -> str:
    return drawn(panel(), swarm.snapshot(), now_ns=time.time_ns())


def test_the_shown_stop_sells_and_closed_trades_agree_with_pnl(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    closes = {"AAA": lambda bar: 100 if bar < 3 else STOP + TICK if bar == 3 else STOP, "BBB": lambda bar: 50}

    async def trade() -> VirtualSwarm:
        async with trading(tmp_path, monkeypatch, closes, STOP_AT_CLOSE, RAFT, ("--fees-in", "received")) as rig:
            swarm = rig.swarm
            rig.begin_fault()
            await rig.trade_bars(2)
            await until(lambda: swarm.snapshot().cycles_total == 4 and swarm.snapshot().quotes, what="the status")
            assert swarm.snapshot().positions[0].mark_price == pytest.approx(STOP + TICK)
            assert rig.orders() == []
            assert (await read_status(swarm.session))["positions"][0]["stop_price"] == pytest.approx(STOP)
            title, *rows = shown(swarm, OpenPositionsPanel).splitlines()
            assert title == "Open positions at current prices"
            head = next(at for at, row in enumerate(rows) if "quantity" in row)
            assert rows[head + 1][: rows[head].index("stop") + 4].endswith(f" {STOP:.2f}")
            assert " 3 h " in rows[head + 1]

            await rig.trade_bars()
            (sale,) = rig.orders()
            assert (sale.instrument, sale.side, sum(sale.fills)) == (0, -1, sale.lots)
            await until(lambda: "AAAUSDT reached its stop loss at 95" in "".join(swarm.events()), what="the event")
            await flatten(swarm.client, (1,), "a test")
            await until(lambda: len(named_exits(swarm.snapshot())) == 2, what="the exit between bars")
            trades = swarm.snapshot().results.trades

            await rig.account.stop(swarm)
            swarm = rig.swarm = await rig.account.resume(swarm.session)
            await until(lambda: swarm.snapshot().results.trades == trades, what="the same trades after a restart")
            assert {row.stop for row in swarm.snapshot().positions} == {StopState.DUST}  # what commissions left
            return swarm

    swarm = asyncio.run(trade())
    ledger = read_ledger(swarm.session)
    realised = {trip.symbol: f"{trip.profit:,.0f}" for trip in ledger.round_trips}
    *_, flattened, stopped = shown(swarm, ClosedTradesPanel).splitlines()
    assert stopped.endswith("stop loss")
    assert flattened.endswith("flatten")
    assert realised["AAAUSDT"] in stopped.split()
    assert realised["BBBUSDT"] in flattened.split()


def test_an_inherited_position_is_valued_before_the_first_bar(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    closes = {"AAA": lambda bar: 100 if bar < 2 else 110}

    async def trade() -> None:
        async with trading(tmp_path, monkeypatch, closes, HOLD_WITH_STOP, RAFT) as rig:
            await rig.trade_bars()
            rig.swarm.skip_to_close(before_s=1_800)
            await rig.account.stop(rig.swarm)
            swarm = rig.swarm = await rig.account.start()
            snapshot = replace(swarm.snapshot(), quotes={})
            assert snapshot.cycles_total == 0
            (row,) = snapshot.positions
            assert row.mark_price == (await swarm.client.chart("AAAUSDT", 50)).closes[-1] == 110
            assert (row.opened_ns, row.mark_ns) == (rig.close_s(0) * 1e9, rig.close_s(2) * 1e9)
            assert row.exits.stop == pytest.approx(STOP)
            line = positions_line(ViewBuilder().update(snapshot, time.time_ns()), 120)
            assert f"AAAUSDT: +{row.unrealised:,.2f} at the close of" in line[0].text

    asyncio.run(trade())
