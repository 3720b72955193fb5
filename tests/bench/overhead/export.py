"""Measures what `tradetui otlp` costs a running swarm, in A B B A blocks of cycles with the export on and off.

Everything runs on one machine: the nodes, gateway and venue that report their spans, the exporter that converts them to
OTLP, and a collector that discards them. While the export is off, nothing is requested, encoded or sent. The gateway
and the venue still record timestamps for each order; that cost is measured separately.
"""

from __future__ import annotations

import asyncio
import contextlib
import statistics
import time
from collections.abc import AsyncIterator

from aiohttp import web
from rich.console import Console

from core.exchanges.local.order_times import OrderTimes
from core.lab.bench.harness import Run
from core.lab.bench.rows import ROUNDS_MIN, Figure, Row, Samples
from core.lab.bench.swarm import cpu_by_process
from core.observe.client.client import SwarmClient
from core.observe.client.otlp_export import export
from core.session.store import LOOPBACK, Session, SessionError
from core.timing.causes.flight_recorder import FLIGHT_RECORDER
from core.timing.events import EventKind
from core.timing.otlp import OtlpError, trace_request
from tests.bench.overhead.blocks import cycles_from_now, switched

FIRST_TIMEOUT_S = 30.0
BLOCKS_LONGER = 3
"""Factor by which blocks are lengthened: the exporter polls twice per second, and a block must span several polls."""


@contextlib.asynccontextmanager
async def _exporting(session: Session, sizes: list[int]) -> AsyncIterator[bool]:
    """Export to a collector that appends each request's size to `sizes`. Raises SessionError if no traces arrive."""
    arrived = asyncio.get_running_loop().create_future()

    async def take(request: web.BaseRequest) -> web.Response:
        sizes.append(len(await request.content.read()))
        if request.path == "/v1/traces" and not arrived.done():
            arrived.set_result(None)
        return web.Response()

    collector = web.ServerRunner(web.Server(take, access_log=None))
    await collector.setup()
    await web.TCPSite(collector, LOOPBACK, 0).start()
    endpoint = f"http://{LOOPBACK}:{collector.addresses[0][1]}"
    exporting = asyncio.create_task(export(session, endpoint, 0.0, Console(quiet=True)))
    try:
        await asyncio.wait({arrived, exporting}, timeout=FIRST_TIMEOUT_S, return_when="FIRST_COMPLETED")
        if not arrived.done():
            raise SessionError(f"the collector received no traces within {FIRST_TIMEOUT_S:g} s")
        yield True
    finally:
        exporting.cancel()
        await asyncio.wait({exporting})
        await collector.cleanup()
        if not exporting.cancelled():
            exporting.result()


async def export_rows(run: Run, client: SwarmClient, session: Session, replicates: int, block: int) -> list[Row]:
    """Measure what exporting OTLP traces costs a running swarm. Raises SessionError.

    Return no rows if the OTLP protobuf package is not installed.
    """
    try:
        trace_request(session.directory.name, [])
    except OtlpError as error:
        run.say(f"the cost of exporting traces was not measured: {error}")
        return []

    def used_s() -> float:
        return time.process_time() + sum(cpu_by_process(session).values())  # This process is the exporter.

    async def measure(_: object) -> dict[str, float]:
        began_s, first, since_ns = used_s(), client.cycles[-1].cycle, time.time_ns()
        wall_ms = await cycles_from_now(client, block * BLOCKS_LONGER, lambda record: record.started_ns >= since_ns)
        processor_ms = (used_s() - began_s) * 1e3 / (client.cycles[-1].cycle - first)
        # Means, because a few cycles carry all of the cost.
        return {"cycle_ms": statistics.fmean(wall_ms), "processor_ms": processor_ms}

    run.say("measuring with and without the export of traces")
    sizes: list[int] = []
    on, off = await switched(lambda: _exporting(session, sizes), measure, replicates)
    kept = Row("otlp.off_order_ns", "ns an order", kept_order_ns())
    return [*cost_rows(on, off), kept, Row("otlp.request_bytes", "bytes a request", statistics.fmean(sizes))]


def cost_rows(on: Samples, off: Samples) -> list[Row]:
    """Compare cycle time and CPU time with the export off and on. Return no rows if there are too few replicates."""
    if len(on) < ROUNDS_MIN:
        return []
    units = {"cycle_ms": "ms a cycle, export off", "processor_ms": "ms of all processes a cycle, export off"}
    return [Figure(key, unit).row(f"otlp.{key}", off, "export on", on) for key, unit in units.items()]


def kept_order_ns(repeats: int = 20, orders: int = 100) -> float:
    """Return the median time in ns that the gateway and the venue together spend recording one order's timestamps."""
    times, costs = OrderTimes(), []
    for _ in range(repeats):
        began_ns = time.perf_counter_ns()
        for _ in range(orders):
            for kind in (EventKind.EXECUTE, EventKind.PLACE):
                FLIGHT_RECORDER.add(kind, time.perf_counter_ns(), step=0, orders=("tt-order",))
            times.request()
            times.order("tt-order")
            times.journalled()
        costs.append((time.perf_counter_ns() - began_ns) / orders)
    return statistics.median(costs)
