"""`tradetui bench orders`: measures the gain from parallel orders and asynchronous confirmation, by venue latency.

The real gateway, with its synced journal, runs in this process and connects by WebSocket to the real venue in another.
A cycle sends one order for each of eight instruments, as `core.node.execution` does under the two toggles: sequentially
or all in flight, and waiting either for each fill or only until the orders are journalled. All four combinations are
interleaved in one run. Certificates are not checked; `tradetui bench consensus` measures consensus.
"""

from __future__ import annotations

import asyncio
import tempfile
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import numpy as np
import uvloop
from rich.console import Console

from core.bench.order_streams import LADDER_TICKS, random_messages, run_plain
from core.bench.order_venue import CLOSE_TICKS, INSTRUMENTS, SCALE, keys_file
from core.bench.rows import Row, interleaved, row_of_pairs, table_of, write_rows
from core.gateway.adapters.binance.connector import BinanceConnector
from core.gateway.gateway import Gateway
from core.gateway.release import Authority
from core.gateway.settings import GatewaySettings
from core.model.orders import ExecutionReport, OrderRequest, TimeInForce, client_order_id
from core.model.records import OrderState
from core.protocols.credentials import load_credentials
from core.runtime.module_command import module_command
from core.runtime.session import SessionError
from core.venue.settings import FeeSchedule
from kernels.order_book import EXPIRE_TAKER, Matched, match_messages
from net.transport.loopback import loopback

CYCLES: Final = 5
"""Consecutive cycles per mode in each round."""
WARM_CYCLES: Final = 10
BOOK_MESSAGES: Final = 50_000


@dataclass(frozen=True, slots=True)
class OrderMode:
    """One combination of the toggles for parallel orders and asynchronous confirmation."""

    name: str
    parallel: bool
    background: bool
    """Whether a cycle continues as soon as its orders are journalled."""


MODES: Final = (
    OrderMode("off", parallel=False, background=False),
    OrderMode("parallel", parallel=True, background=False),
    OrderMode("async", parallel=False, background=True),
    OrderMode("both", parallel=True, background=True),
)


@dataclass(frozen=True, slots=True)
class OrderPathTimes:
    """Order path timings for one setting in one round."""

    blocked_ms: float
    """Mean time that a cycle waits for its orders."""
    orders_per_s: float
    """Throughput, measured until the round's last order was confirmed."""


class OrderPath:
    """A gateway connected to the benchmark venue, which sends and times cycles of eight orders."""

    def __init__(self, directory: Path, port: int) -> None:
        settings = GatewaySettings(directory / "gateway")
        connector = BinanceConnector(
            lambda: (loopback(), port), lambda: load_credentials(keys_file(directory)), SCALE, settings
        )
        self.gateway: Gateway[None] = Gateway(
            settings,
            SCALE,
            connector,
            verify=lambda certificate, payload: None,
            on_report=self._reported,
            on_venue_state=lambda state, reason: None,
            on_difference=lambda difference: None,
        )
        self._index = 0
        self._unconfirmed = 0
        self._confirmed = asyncio.Event()

    def _reported(self, report: ExecutionReport) -> None:
        if report.state is OrderState.FILLED:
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
            )
            for position in range(INSTRUMENTS)
        ]

    async def measure(self, mode: OrderMode, cycles: int) -> OrderPathTimes:
        """Run `cycles` cycles under `mode`, and wait for their last confirmation."""
        orders = [self._orders() for _ in range(cycles)]
        self._unconfirmed = cycles * INSTRUMENTS
        self._confirmed.clear()
        blocked_s = 0.0
        began = time.perf_counter()
        for batch in orders:
            started = time.perf_counter()
            await self._cycle(batch, mode)
            blocked_s += time.perf_counter() - started
            # Yield to the event loop, as the other stages of a real cycle would.
            await asyncio.sleep(0)
        await self._confirmed.wait()
        return OrderPathTimes(blocked_s / cycles * 1e3, cycles * INSTRUMENTS / (time.perf_counter() - began))

    async def _cycle(self, orders: list[OrderRequest], mode: OrderMode) -> None:
        authority: Authority[None] = Authority(1, 1, None, b"")
        together = [orders] if mode.parallel or mode.background else [[order] for order in orders]
        for part in together:
            release = self.gateway.submit(part, authority, INSTRUMENTS if mode.parallel else 1)
            if not mode.background:
                await release.answered()


async def _measure_latency(latency_ms: float, rounds: int) -> dict[str, list[OrderPathTimes]]:
    async with AsyncExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tradetui-bench-orders-")))
        command = module_command("core.bench.order_venue", str(directory), str(latency_ms))
        venue = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
        stack.push_async_callback(venue.wait)
        stack.callback(venue.terminate)
        assert venue.stdout is not None
        line = await venue.stdout.readline()
        if not line.strip().isdigit():
            raise SessionError("the venue of the benchmark did not start; run `tradetui doctor`")
        path = OrderPath(directory, int(line))
        await path.gateway.start()
        stack.push_async_callback(path.gateway.stop)
        found: dict[str, list[OrderPathTimes]] = {mode.name: [] for mode in MODES}
        for mode in MODES:
            await path.measure(mode, WARM_CYCLES)
        for turn in range(rounds):
            start = turn % len(MODES)
            for mode in MODES[start:] + MODES[:start]:
                found[mode.name].append(await path.measure(mode, CYCLES))
        return found


def rows_of(latency_ms: float, found: dict[str, list[OrderPathTimes]]) -> list[Row]:
    """Return the rows that compare the modes at one venue latency."""

    def blocked(mode: str) -> list[float]:
        return [measured.blocked_ms for measured in found[mode]]

    def throughput(mode: str) -> list[float]:
        return [measured.orders_per_s for measured in found[mode]]

    at = f"{latency_ms:g}ms"
    cycle, rate = f"ms a cycle of {INSTRUMENTS} orders", "orders/s"
    both, parallel = throughput("both"), throughput("parallel")
    return [
        row_of_pairs(f"orders.parallel.{at}", cycle, blocked("parallel"), "one after another", blocked("off")),
        row_of_pairs(f"orders.async.{at}", cycle, blocked("async"), "waiting for each fill", blocked("off")),
        row_of_pairs(f"orders.both.{at}", rate, both, "both off", throughput("off"), higher_is_better=True),
        row_of_pairs(f"orders.both.over_parallel.{at}", rate, both, "parallel", parallel, higher_is_better=True),
    ]


def book_row(rounds: int) -> Row:
    """Compare the compiled matching engine's speed with the plain one's, after checking that their results agree."""
    messages, fees = random_messages(BOOK_MESSAGES, seed=1), FeeSchedule()

    def compiled() -> Matched:
        return match_messages(messages, LADDER_TICKS, EXPIRE_TAKER, fees.maker_ppm, fees.taker_ppm)

    def plain() -> Matched:
        return run_plain(messages, EXPIRE_TAKER, fees)

    if not all(np.array_equal(ours, theirs) for ours, theirs in zip(compiled(), plain(), strict=True)):
        raise RuntimeError("the two matching engines give different results, so their times cannot be compared")
    seconds = interleaved({"compiled": compiled, "plain": plain}, rounds)
    rates = {name: [BOOK_MESSAGES / each for each in found] for name, found in seconds.items()}
    name = f"orders.book.{BOOK_MESSAGES}"
    return row_of_pairs(name, "messages/s", rates["compiled"], "plain Python", rates["plain"], higher_is_better=True)


def bench_orders(latencies_ms: Sequence[float], rounds: int, json_file: Path | None, console: Console) -> list[Row]:
    """Measure each latency and the matching engine, print the rows and write `json_file`.

    Raises SessionError if the venue does not start, and ValueError if `rounds` is too few for a confidence interval.
    """
    rows: list[Row] = []
    for latency_ms in latencies_ms:
        console.print(
            f"measuring orders with an injected venue latency of {latency_ms:g} ms, in {rounds} rounds", style="dim"
        )
        rows += rows_of(latency_ms, uvloop.run(_measure_latency(latency_ms, rounds)))
    rows.append(book_row(rounds))
    console.print(table_of("order path", rows))
    if json_file is not None:
        settings = {
            "venue_latency_ms": list(latencies_ms),
            "orders_a_cycle": INSTRUMENTS,
            "cycles_a_round": CYCLES,
            "rounds": rounds,
            "journal": "SQLite WAL, synchronous FULL",
            "certificates": "not checked",
        }
        write_rows(json_file, settings, rows)
    return rows
