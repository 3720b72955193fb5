"""A standby takes over from a gateway that is killed with its disk, or frozen. The exchange's record is the judge.

To choose the number of kills and see the takeover times:
`GATEWAY_KILLS=50 pytest -s -m prove tests/integration/swarm/test_takeover.py -k many`
"""

from __future__ import annotations

import asyncio
import os
import random
import shutil
import signal
import time
from collections import Counter
from pathlib import Path
from statistics import median

import duckdb
import pytest

from core.commands.results.export import export_recording
from core.commands.swarm.trading import is_obeyed
from core.exchanges.local.events import OrderAccepted, Traded, VenueEvent
from core.model.records import GatewayRow, OrderState, VenueState
from core.model.state.signed_changes import TradingState
from core.observe.ledger.chain import read_ledger
from core.orders.accounting.node_book import replay_node
from core.orders.accounting.verify import verify
from core.session.process.consoles import PlainConsole
from core.session.store import Session
from tests.support.market.in_turn import EXCHANGE_FLAGS, ROUND_STEPS, STRATEGY, SYMBOLS, flat_market
from tests.support.processes.books import check_books
from tests.support.processes.exchange import exchange_process
from tests.support.processes.swarm import RunningSwarm, running_swarm
from tests.support.tiers import sized
from tests.support.virtual.plugin import ALSO_REAL
from tests.support.waiting import until

pytestmark = [pytest.mark.swarm, pytest.mark.virtual]

KILLS = int(os.environ.get("GATEWAY_KILLS", "50"))
IN_FLIGHT_MS = 500
"""An order that reaches the exchange this soon after a kill is the dead gateway's."""


async def pair(swarm: RunningSwarm, after: int = 0) -> GatewayRow:
    """Wait until a generation above `after` trades and the other gateway stands by; return the active one."""

    def is_ready() -> bool:
        snapshot = swarm.snapshot()
        states = sorted(each.state for each in snapshot.gateways)
        is_new = any(each.generation > after for each in snapshot.gateways)
        return states == ["active", "standby"] and is_new and snapshot.venue is VenueState.CONNECTED

    await until(is_ready, 90, "an active gateway and a standby")
    return next(each for each in swarm.snapshot().gateways if each.state == "active")


class Kills:
    """When the active gateway was killed, and which orders were in doubt after which kill."""

    def __init__(self) -> None:
        self.times_ms: list[float] = []
        self.doubts: dict[str, tuple[float, int]] = {}
        """Time of the kill and instrument, by client order id."""

    async def watch(self, swarm: RunningSwarm) -> None:
        while True:
            for order in swarm.snapshot().orders if self.times_ms else ():
                if order.state is OrderState.UNKNOWN:
                    self.doubts.setdefault(order.client_order_id, (self.times_ms[-1], SYMBOLS.index(order.instrument)))
            await asyncio.sleep(0.2)

    async def run(self, swarm: RunningSwarm, count: int) -> None:
        source, generation = random.Random(), 0
        for _ in range(count):
            active = await pair(swarm, generation)
            generation = active.generation
            await swarm.cycles(3)
            await asyncio.sleep(source.uniform(0, 0.5))
            await swarm.kill_again(active.name)
            self.times_ms.append(time.time() * 1e3)
            shutil.rmtree(swarm.session.directory / active.name, ignore_errors=True)
        await pair(swarm, generation)
        await until(lambda: not swarm.snapshot().orders_in_doubt, 90, "the end of all doubts")
        await swarm.cycles(ROUND_STEPS)

    def summary(self, orders: list[OrderAccepted]) -> str:
        def delay_s(killed_ms: float, instrument: int | None) -> float:
            traded_ms = [each.time_ms for each in orders if instrument in (None, each.instrument)]
            # A later kill can catch the instrument's next order before it reaches the exchange.
            caught_ms = [at_ms for at_ms, each in self.doubts.values() if each == instrument]
            return (
                min(at_ms for at_ms in (*traded_ms, *caught_ms) if at_ms > killed_ms + IN_FLIGHT_MS) - killed_ms
            ) / 1e3

        def figures(delays_s: list[float]) -> str:
            return f"p50 {median(delays_s):.1f} s, maximum {max(delays_s):.1f} s" if delays_s else "none"

        arrived = {order.client_order_id for order in orders}
        blocked = [delay_s(*doubt) for name, doubt in self.doubts.items() if name not in arrived]
        return (
            f"{len(self.times_ms)} kills, {len(orders)} orders. From the kill to the standby's first order: "
            f"{figures([delay_s(each, None) for each in self.times_ms])}. To the next order of an instrument in doubt "
            f"({len(blocked)} orders): {figures(blocked)}"
        )


def check_against_exchange(session: Session, events: list[VenueEvent], folder: Path) -> list[OrderAccepted]:
    """Assert that no order was placed twice, and that the log, `pnl` and `export` have every trade of the exchange."""
    orders = {each.order_id: each for each in events if isinstance(each, OrderAccepted)}
    trades = [each for each in events if isinstance(each, Traded)]
    assert len(trades) >= len(SYMBOLS)
    assert [name for name, n in Counter(each.client_order_id for each in orders.values()).items() if n > 1] == []

    positions, filled = [0] * len(SYMBOLS), Counter[str]()
    for trade in trades:
        order = orders[trade.order_id]
        positions[order.instrument] += order.side * trade.quantity_lots
        filled[order.client_order_id] += trade.quantity_lots
    state = max((replay_node(session, node).state for node in range(4)), key=lambda each: each.applied_index)
    assert not state.open_decisions
    assert (state.portfolio.fills_applied, state.portfolio.positions.tolist()) == (len(trades), positions)
    assert state.portfolio.duplicates_ignored == 0

    assert [str(finding) for finding in verify(session).findings] == []
    assert float(read_ledger(session).turnover) == pytest.approx(state.results.turnover * state.spec.quantum, rel=1e-12)

    export_recording(session.directory, folder, PlainConsole(quiet=True))
    exported = duckdb.read_parquet(str(folder / "settled_orders.parquet")).filter("filled_quantity > 0")
    assert dict(exported.select("client_order_id", "filled_quantity").fetchall()) == filled
    return list(orders.values())


async def kill_and_check(folder: Path, count: int, **settings: object) -> None:
    data, kills = flat_market(folder), Kills()
    (folder / "in_turn.py").write_text(STRATEGY, encoding="utf-8")
    async with exchange_process(folder / "exchange", "--data", str(data), *EXCHANGE_FLAGS.split()) as exchange:
        settings |= {"data": str(data), "strategy": str(folder / "in_turn.py"), "lot_sizes": "1", "gateways": 2}
        settings |= {"venue_address": exchange.address, "venue_keys": str(exchange.keys_file)}
        settings["existing_holdings"] = "trade"  # The strategy sells short.
        async with running_swarm(folder, toggles="optimised", pace=sized("5/s", full="25/s"), **settings) as swarm:
            watching = asyncio.create_task(kills.watch(swarm))
            try:
                await kills.run(swarm, count)
                await swarm.rest()
            finally:
                watching.cancel()
        events = exchange.events()
    print(kills.summary(check_against_exchange(swarm.session, events, folder / "export")))


@pytest.mark.timeout(240)
@ALSO_REAL
def test_a_standby_takes_over_from_a_gateway_that_is_lost_with_its_disk(tmp_path: Path) -> None:
    asyncio.run(kill_and_check(tmp_path, 1, order_lifetime_s=3))


@pytest.mark.prove
@pytest.mark.real
@pytest.mark.timeout(240 + 30 * KILLS)
def test_many_lost_gateways_double_no_order_and_lose_no_fill(tmp_path: Path) -> None:
    asyncio.run(kill_and_check(tmp_path, KILLS))


@pytest.mark.timeout(240)
@pytest.mark.parametrize("toggles", ["optimised", "m=raft"])
@pytest.mark.ci_cases("optimised")
def test_a_frozen_gateway_is_replaced_and_the_kill_switch_holds_across_a_takeover(tmp_path: Path, toggles: str) -> None:
    async def work() -> Session:
        async with running_swarm(tmp_path, gateways=2, toggles=toggles, pace="10/s", order_lifetime_s=3) as swarm:
            frozen = await pair(swarm)
            os.kill(swarm.pid(frozen.name), signal.SIGSTOP)
            try:
                await swarm.told(f"as generation {frozen.generation + 1}")
                await swarm.cycles(5)
                halted = await swarm.client.change_trading(TradingState.HALTED, "a test")
            finally:
                os.kill(swarm.pid(frozen.name), signal.SIGCONT)
            assert halted.unconfirmed == (frozen.name,)
            assert f"{frozen.name} did not confirm" in halted.gateway
            assert is_obeyed(halted, TradingState.HALTED)

            second = await pair(swarm, frozen.generation)
            assert second.name != frozen.name
            await swarm.client.kill_node(second.id)
            await pair(swarm, second.generation)
            await until(lambda: not swarm.snapshot().orders_in_doubt, 60, "the end of all doubts")
            assert swarm.snapshot().trading == TradingState.HALTED

            sent = swarm.snapshot().orders_sent_total
            await swarm.client.change_trading(TradingState.ACTIVE, "a test")
            await until(lambda: swarm.snapshot().orders_sent_total > sent + 10, 60, "orders after resuming")
            await swarm.rest()
        return swarm.session

    check_books(asyncio.run(work()))
