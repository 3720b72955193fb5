"""The cases of the QUIC benchmark. Each variant has its own processes, and is measured in short, alternating runs."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from functools import partial
from typing import Any, Final

from core.lab.bench.cluster import Cluster
from core.lab.bench.harness import Rows, Run, Side, alternate
from core.lab.bench.quic.measure import (
    BAD_LINK,
    P50,
    P99,
    PACED_PER_S,
    multiplexing,
    reconnects,
    running_nodes,
)
from core.lab.bench.rows import Figure, Row
from core.lab.bench.worker import Worker, running_worker
from core.session.process.module_command import module_command
from net.transport.loopback import loopback
from net.transport.loopback_probe import delivers_large_datagrams

SLICE_ROUNDS: Final = 800
LOADS_PER_S: Final = (100, 2_000)
LOAD_S: Final = 1.0
STRANGERS_PER_S: Final = 50
RECONNECTS: Final = 50
NODE: Final = "tests.bench.quic.node"
STOCK_NODE: Final = "tests.bench.quic.stock_node"
RATE: Final = Figure("rounds_per_s", "rounds/s", higher_is_better=True)


def _slice(cluster: Cluster, **command: Any) -> Side[dict[str, Any]]:
    return partial(cluster.ask, 0, do="rounds", count=SLICE_ROUNDS, **command)


async def rounds_and_round_trips(run: Run, rounds: int) -> list[Row]:
    """Time sequential rounds with four nodes and with one peer, on our endpoint and on other transports.

    The others are aioquic's asyncio server (through streams, as documented, and through protocol events), and bare UDP.
    """
    carriers = {
        "aioquic streams": "aioquic+streams+asyncio",
        "aioquic on uvloop": "aioquic",
        "aioquic": "aioquic+asyncio",
        "UDP": "udp",
    }
    async with AsyncExitStack() as stack:
        clusters = {"endpoint": await stack.enter_async_context(running_nodes(NODE))}
        for name, carrier in carriers.items():
            clusters[name] = await stack.enter_async_context(running_nodes(STOCK_NODE, carrier=carrier))
        all_four = await alternate({name: _slice(cluster) for name, cluster in clusters.items()}, rounds)
        one_peer = await alternate({name: _slice(cluster, peers=1) for name, cluster in clusters.items()}, rounds)
    others = {other: f".{other.replace(' ', '_')}" for other in list(clusters)[1:]}
    return [
        figure.row(name + suffix, found["endpoint"], other, found[other])
        for name, figure, found, suffixes in (
            ("quic.rounds.n4", RATE, all_four, others | {"aioquic": ""}),
            ("quic.round_p50.n4", P50, all_four, others),
            ("quic.round_trip_p50", P50, one_peer, others),
        )
        for other, suffix in suffixes.items()
    ]


async def batching(run: Run, rounds: int) -> list[Row]:
    """Compare adaptive batching with a fixed timer and with no batching, by latency and datagrams at each load."""
    rows = []
    async with running_nodes(NODE) as cluster:
        for per_s in LOADS_PER_S:
            offer = partial(cluster.ask, 0, do="offered", per_s=per_s, seconds=LOAD_S)
            found = await alternate(
                {each: partial(offer, policy=each) for each in ("adaptive", "timer", "off")}, rounds
            )
            rows += [
                figure.row(f"quic.batching.{per_s}_per_s.{figure.key}.{other}", found["adaptive"], other, found[other])
                for other in ("timer", "off")
                for figure in (P50, P99, Figure("datagrams", "datagrams/s at node 0"))
            ]
    return rows


async def strangers(run: Run, rounds: int) -> list[Row]:
    """Compare rounds per second with and without a flood of connections to node 0 from an unknown client."""

    async def flooded(stranger: Worker) -> dict[str, Any]:
        await stranger.ask(on=True)
        return await _slice(cluster)() | await stranger.ask(on=False)

    rows = []
    async with running_nodes(NODE) as cluster:
        host, port = next(entry.address for entry in cluster.roster if entry.id == 0 and entry.address)
        for kind, answers, verb in (("blind", "0", "ignores"), ("answering", "1", "answers")):
            command = module_command("tests.bench.quic.stranger", host, str(port), str(STRANGERS_PER_S), answers)
            async with running_worker("the unknown client", command, stop_s=0) as stranger:
                await stranger.ready()
                with_flood: Side[dict[str, Any]] = partial(flooded, stranger)
                found = await alternate({"flooded": with_flood, "in peace": _slice(cluster)}, rounds)
            rows.append(RATE.row(f"quic.stranger.{kind}.rounds", found["flooded"], "in peace", found["in peace"]))
            status = await cluster.ask(0, do="status")
            run.say(
                f"connection flood from clients outside the roster (each {verb} the QUIC Retry): "
                f"{found['flooded'][-1]['opened']} connections; node 0 sent {status['retries_sent']} Retries, shed "
                f"{status['strangers_shed']} clients and refused {status['refusals']}"
            )
    return rows


async def soak(run: Run, seconds: float) -> list[Row]:
    """Run multiplexed rounds, four in flight, for `seconds`; report memory and open streams before and after."""

    async def load(for_s: float) -> int:
        done, ends_at = 0, time.monotonic() + for_s
        while time.monotonic() < ends_at:
            await _slice(cluster, in_flight=4)()
            done += SLICE_ROUNDS
        return done

    async with running_nodes(NODE, multiplexing=True) as cluster:
        await load(min(10.0, seconds / 4))  # Warm up, so that caches and pools are full.
        before = await cluster.statuses()
        run.say(f"the soak test completed {await load(seconds):,} message rounds in {seconds:g} s")
        await asyncio.sleep(0.5)  # Wait for the last acknowledgements.
        after = await cluster.statuses()
    return [
        Row(f"quic.soak.{figure}.node{node}.{when}", unit, statuses[node][figure])
        for node in before
        for figure, unit in (("resident_bytes", "bytes"), ("open_streams", "streams"))
        for when, statuses in (("start", before), ("end", after))
    ]


CASES: Final[dict[str, Callable[[Run, int], Awaitable[list[Row]]]]] = {
    "rounds": rounds_and_round_trips,
    "multiplexing": multiplexing,
    "batching": batching,
    "strangers": strangers,
    "reconnects": lambda run, rounds: reconnects(run, max(rounds, RECONNECTS)),
}


async def bench_quic(run: Run, cases: Sequence[str], rounds: int, soak_s: float) -> Rows:
    # The workers fall back by themselves, but their warnings are not shown.
    delivers_large_datagrams(loopback())
    run.title = "QUIC benchmark, with separate processes on loopback"
    run.settings = {
        "rounds": rounds,
        "slice_rounds": SLICE_ROUNDS,
        "multiplexing_link": f"{BAD_LINK} (injected)",
        "multiplexing_rounds_per_s": PACED_PER_S,
        "loads_per_s": LOADS_PER_S,
        "strangers_per_s": STRANGERS_PER_S,
        "reconnects": RECONNECTS,
        "soak_s": soak_s,
    }
    for name in cases:
        if name != "none":
            run.say(f"measuring {name}")
            yield await CASES[name](run, rounds)
    if soak_s:
        yield await soak(run, soak_s)
