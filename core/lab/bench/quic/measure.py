"""Measures stream multiplexing and 0-RTT. Each variant has its own processes, and they take short turns."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, Final

from core.lab.bench.cluster import Cluster
from core.lab.bench.harness import Run, alternate, scratch
from core.lab.bench.rows import Figure, Row
from core.lab.bench.worker import ClusterError

BAD_LINK: Final = "delay=20ms,loss=1%"
PACED_PER_S: Final = 200.0
PACED_S: Final = 4.0
NODE: Final = "core.lab.bench.quic.node"
P50, P99 = Figure("p50", "ms"), Figure("p99", "ms")


@asynccontextmanager
async def running_nodes(module: str = NODE, **settings: Any) -> AsyncIterator[Cluster]:
    """Start four workers with these transport settings, and yield them once node 0 is connected to the others."""
    argument = json.dumps(settings)
    with scratch() as folder:
        async with Cluster(folder, 4, module) as cluster:
            for node in (1, 2, 3, 0):  # Node 0 is last, because a stock client does not retry a failed connection.
                await cluster.start(node, argument)
            deadline_s = time.monotonic() + 20.0
            while (await cluster.ask(0, do="status"))["connected"] < 3:
                if time.monotonic() > deadline_s:
                    raise cluster.workers[0].failure(f"cannot reach all other nodes ({argument})")
                await asyncio.sleep(0.02)
            yield cluster


async def multiplexing(run: Run, rounds: int) -> list[Row]:
    """Compare round latency on multiplexed streams and on one stream, at a fixed rate over lossy, delayed links."""
    run.say(f"measuring stream multiplexing at {PACED_PER_S:g} rounds/s, with injected link faults: {BAD_LINK}")
    offer = {"do": "paced", "per_s": PACED_PER_S, "seconds": PACED_S}
    async with running_nodes(links=BAD_LINK, multiplexing=True) as many, running_nodes(links=BAD_LINK) as one:
        found = await alternate({cluster: partial(cluster.ask, 0, **offer) for cluster in (many, one)}, rounds)
        lost = [(await cluster.ask(0, do="status"))["datagrams_lost"] for cluster in (many, one)]
    run.say(f"in the two multiplexing runs, node 0 lost {lost[0]} and {lost[1]} datagrams to injected packet loss")
    return [
        figure.row(f"quic.multiplexing.loss1.round_{figure.key}", found[many], f"one stream ({BAD_LINK})", found[one])
        for figure in (P50, P99)
    ]


async def reconnects(run: Run, rounds: int, link: str = "") -> list[Row]:
    """Restart node 0 repeatedly, and compare the time from dialling to the first response with and without 0-RTT."""

    async def restart(zero_rtt: bool, resumes: bool) -> dict[str, Any]:
        await cluster.start(0, json.dumps({"zero_rtt": zero_rtt, "links": link}))
        reply = await cluster.ask(0, do="reconnect")
        await cluster.workers[0].stop()
        if reply["resumed"] != resumes:
            raise ClusterError(f"after a restart, the QUIC session should have had resumed={resumes}")
        return reply

    with scratch() as folder:
        async with Cluster(folder, 2, NODE) as cluster:
            await cluster.start(1, json.dumps({"zero_rtt": True, "links": link}))
            await restart(True, resumes=False)  # This fetches the first session ticket.
            found = await alternate({on: partial(restart, on, on) for on in (True, False)}, rounds, warm_up=False)
    figure = Figure("first_message_ms", "ms")
    return [figure.row("quic.reconnect.first_message", found[True], "full handshake", found[False])]
