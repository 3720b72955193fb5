"""Measures the gain from parallel orders and asynchronous confirmation, by venue latency.

The real gateway, with its synced journal, runs in this process and connects by WebSocket to the real venue in another.
A cycle sends one order for each of eight instruments, as `core.node.execution` does under the two toggles: sequentially
or all in flight, and waiting either for each fill or only until the orders are journalled. All four combinations are
interleaved in one run. Certificates and limits are not checked; `tradetui bench consensus` measures consensus.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

import numpy as np

from core.exchanges.connectors.binance.connector import BinanceConnector
from core.exchanges.connectors.settings import GatewaySettings
from core.exchanges.local.settings import FeeSchedule
from core.lab.bench.harness import Rows, Run, alternate, scratch, timed
from core.lab.bench.rows import DisagreementError, Figure, Row, row_of_pairs
from core.lab.bench.worker import running_worker
from core.model.orders import OrderRequest, TimeInForce, client_order_id
from core.model.orders.reports import ExecutionReport, OrderUpdate
from core.model.records import OrderState
from core.model.state.limits import Limits
from core.model.state.portfolio import Portfolio
from core.orders.gateway.books import SwarmBooks
from core.orders.gateway.gateway import OrderGateway
from core.orders.gateway.guard import OrderGuard
from core.orders.gateway.journal import OrderJournal
from core.orders.gateway.kept_coins import KeptRecord
from core.orders.gateway.ledger import LogBooking, OrderLedger
from core.orders.gateway.placement import Account
from core.orders.gateway.release import Authority
from core.orders.gateway.sending.funds import Funds
from core.session.credentials import load_credentials
from core.session.process.module_command import module_command
from net.consensus.membership import all_voters
from net.messages import Mode
from net.transport.loopback import loopback
from tests.bench.orders.order_book import match_messages
from tests.bench.orders.streams import LADDER_TICKS, random_messages, run_plain
from tests.bench.orders.venue import CLOSE_TICKS, INSTRUMENTS, SCALE, SPEC, keys_file

CYCLES: Final = 5
"""Consecutive cycles per mode in each round."""
WARM_CYCLES: Final = 10
LIFETIME_MS: Final = 3_600_000
"""Long enough that no order expires in the queue, whatever the venue's latency."""
BOOK_MESSAGES: Final = 50_000
BLOCKED: Final = Figure("blocked_ms", f"ms a cycle of {INSTRUMENTS} orders")
"""Mean time that a cycle waits for its orders."""
THROUGHPUT: Final = Figure("orders_per_s", "orders/s", higher_is_better=True)
"""Orders per second, timed until the round's last order was confirmed."""


@dataclass(frozen=True, slots=True)
class OrderMode:
    """One combination of the toggles for parallel orders and asynchronous confirmation."""

    parallel: bool
    background: bool
    """Whether a cycle continues as soon as its orders are journalled."""


MODES: Final = {
    "off": OrderMode(parallel=False, background=False),
    "parallel": OrderMode(parallel=True, background=False),
    "async": OrderMode(parallel=False, background=True),
    "both": OrderMode(parallel=True, background=True),
}


def _ignore(*arguments: object, **keywords: object) -> None:
    pass


def _margin_account() -> OrderGuard:
    """Return a guard that only keeps the books. The first reconciliation reports the venue's cash to it."""
    amount = 2**51
    limits = Limits(
        order_notional_max=amount,
        position_notional_max=amount,
        gross_exposure_max=amount,
        gross_exposure_soft=amount,
        critical_notional=amount,
    )
    return OrderGuard(all_voters({0: bytes(32)}), {1: Mode.RAFT}, limits, Portfolio(INSTRUMENTS, 0))


class OrderPath:
    """A gateway connected to the benchmark venue, which sends and times cycles of eight orders."""

    def __init__(self, directory: Path, port: int) -> None:
        settings = GatewaySettings(directory / "gateway", starts_with_account=True)
        self._guard = guard = _margin_account()
        connector = BinanceConnector(
            lambda: (loopback(), port), lambda: load_credentials(keys_file(directory)), SCALE, settings
        )
        ledger = OrderLedger(OrderJournal(settings.directory, settings.synchronous), LogBooking({}, {}), self)
        account = Account(
            books=SwarmBooks(guard, SCALE, settings, has_prices=True, kept=KeptRecord()),
            funds=Funds(guard=guard, spec=SPEC, settings=settings, rules=None, fee_ppm=0, listener=self),
            rules=None,
            live=None,
        )
        self.gateway: OrderGateway[None] = OrderGateway(
            settings, connector, self, ledger=ledger, account=account, verify=_ignore
        )
        self._index = 0
        self._unconfirmed = 0
        self._confirmed = asyncio.Event()

    # `GatewayListener`

    answered = venue_changed = rules_changed = found_difference = fill_not_booked = warning = staticmethod(_ignore)

    def error(self, text: str) -> None:
        print(text, file=sys.stderr)

    def reported(self, report: ExecutionReport) -> None:
        self._guard.reported(report, 0)
        if isinstance(report, OrderUpdate) and report.state is OrderState.FILLED:
            self._unconfirmed -= 1
            if self._unconfirmed == 0:
                self._confirmed.set()

    def _orders(self) -> list[OrderRequest]:
        self._index += 1
        side = 1 if self._index % 2 else -1
        limit = CLOSE_TICKS + side * CLOSE_TICKS // 100
        return [
            OrderRequest(
                client_order_id(1, self._index, position, b"bench"),
                position,
                side,
                10,
                limit,
                TimeInForce.IOC,
                step=0,
                epoch=1,
                index=self._index,
                position=position,
                deadline_ms=self.gateway.settings.now_ms() + LIFETIME_MS,
            )
            for position in range(INSTRUMENTS)
        ]

    async def measure(self, mode: OrderMode, cycles: int) -> dict[str, float]:
        """Run `cycles` cycles under `mode`, and wait for their last confirmation."""
        orders = [self._orders() for _ in range(cycles)]
        blocked_s = 0.0
        began = time.perf_counter()
        for batch in orders:
            started = time.perf_counter()
            await self._cycle(batch, mode)
            blocked_s += time.perf_counter() - started
            # Yield to the event loop, as the other stages of a real cycle would.
            await asyncio.sleep(0)
        await self._confirmed.wait()
        took_s = time.perf_counter() - began
        return {BLOCKED.key: blocked_s / cycles * 1e3, THROUGHPUT.key: cycles * INSTRUMENTS / took_s}

    async def _cycle(self, orders: list[OrderRequest], mode: OrderMode) -> None:
        authority: Authority[None] = Authority(1, 1, None, b"")
        together = [orders] if mode.parallel or mode.background else [[order] for order in orders]
        for part in together:
            self._unconfirmed += len(part)
            self._confirmed.clear()
            self.gateway.send(part, authority, INSTRUMENTS if mode.parallel else 1, _ignore, objection=None)
            if not mode.background:
                await self._confirmed.wait()


async def _latency_rows(latency_ms: float, rounds: int) -> list[Row]:
    async with AsyncExitStack() as stack:
        directory = stack.enter_context(scratch())
        command = module_command("tests.bench.orders.venue", str(directory), str(latency_ms))
        venue = await stack.enter_async_context(running_worker("the venue", command, stop_s=0))
        path = OrderPath(directory, int(await venue.ready()))
        await path.gateway.start()
        stack.push_async_callback(path.gateway.stop)
        for mode in MODES.values():
            await path.measure(mode, WARM_CYCLES)
        sides = {name: partial(path.measure, mode, CYCLES) for name, mode in MODES.items()}
        found = await alternate(sides, rounds, warm_up=False)
    at = f"{latency_ms:g}ms"
    return [
        BLOCKED.row(f"orders.parallel.{at}", found["parallel"], "one after another", found["off"]),
        BLOCKED.row(f"orders.async.{at}", found["async"], "waiting for each fill", found["off"]),
        THROUGHPUT.row(f"orders.both.{at}", found["both"], "both off", found["off"]),
        THROUGHPUT.row(f"orders.both.over_parallel.{at}", found["both"], "parallel", found["parallel"]),
    ]


async def _book_row(rounds: int) -> Row:
    """Compare the compiled matching engine's speed with the plain one's, after checking that their results agree."""
    messages, fees = random_messages(BOOK_MESSAGES, seed=1), FeeSchedule()
    compiled = partial(match_messages, messages, LADDER_TICKS, fees.maker_ppm, fees.taker_ppm)
    plain = partial(run_plain, messages, fees)
    if not all(np.array_equal(ours, theirs) for ours, theirs in zip(compiled(), plain(), strict=True)):
        raise DisagreementError("the two matching engines give different results, so their times cannot be compared")
    sides = {call: timed(call, per=BOOK_MESSAGES, clock=time.perf_counter) for call in (compiled, plain)}
    ours, theirs = ([1e6 / us for us in side] for side in (await alternate(sides, rounds)).values())
    name = f"orders.book.{BOOK_MESSAGES}"
    return row_of_pairs(name, "messages/s", ours, "plain Python", theirs, higher_is_better=True)


async def bench_orders(run: Run, latency_ms: Sequence[float], rounds: int) -> Rows:
    run.title = "order path"
    run.settings = {
        "venue_latency_ms": list(latency_ms),
        "orders_a_cycle": INSTRUMENTS,
        "cycles_a_round": CYCLES,
        "rounds": rounds,
        "journal": "SQLite WAL, synchronous FULL",
        "certificates": "not checked",
    }
    for each in latency_ms:
        run.say(f"measuring orders with an injected venue latency of {each:g} ms, in {rounds} repetitions")
        yield await _latency_rows(each, rounds)
    yield [await _book_row(rounds)]
