"""Measures decisions per second and latency, by mode, load and durability, on real processes.

Every measurement starts new processes and has its own warm-up.
"""

from __future__ import annotations

import itertools
import os
import statistics
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from functools import partial
from typing import Any

from rich.table import Table

from core.lab.bench.consensus.cluster import ConsensusCluster, Statuses, running_cluster
from core.lab.bench.consensus.peers import PeerSystem, installed_peers
from core.lab.bench.harness import Rows, Run, Side, alternate, scratch
from core.lab.bench.rows import ROUNDS_MIN, Figure, Row, Samples
from core.lab.bench.worker import ClusterError
from net.transport.loopback import loopback
from net.transport.loopback_probe import delivers_large_datagrams

WARM_UP_S = 0.7
PEER_NODES = 4
PEER_LOADS = (1, 16)
"""Loads at which other consensus systems are compared: our payloads per batch, and their requests in flight."""
FAILOVER_LOAD = 4
FAILOVER_TIMEOUT_S = 30.0
RATE = Figure("decisions_per_s", "decisions/s", higher_is_better=True)
LATENCY = Figure("latency_ms_p50", "ms")
CPU = Figure("leader_cpu_us", "µs of the leader's CPU")


@dataclass(frozen=True, slots=True)
class Case:
    """One benchmark configuration: `in_flight` concurrent proposals of `batch` payloads each.

    Payloads that queue at the leader share a log entry. `sequential` selects the baseline, in which a decision finishes
    all rounds before the next starts and every vote goes to every node.
    """

    mode: str
    nodes: int
    in_flight: int
    batch: int
    durable: bool
    sequential: bool = False

    @property
    def disk(self) -> str:
        return "durable" if self.durable else "memory"

    @property
    def label(self) -> str:
        disk = ("durable" if self.durable else "in memory") + (", sequential" if self.sequential else "")
        return f"{self.mode.lower()} n={self.nodes} {self.in_flight}×{self.batch} {disk}"


def _pipelined(mode: str) -> Case:
    return Case(mode, PEER_NODES, 16, 1, True)


async def bench_consensus(
    run: Run,
    *,
    modes: Sequence[str],
    nodes: Sequence[int],
    in_flight: Sequence[int],
    batch: Sequence[int],
    durability: Sequence[str],
    seconds: float,
    repetitions: int,
    failovers: int = 0,
) -> Rows:
    """Measure every combination of the arguments, and other installed consensus systems under comparable loads."""
    # The workers fall back by themselves, but their warnings are not shown.
    delivers_large_datagrams(loopback())
    modes, durable = [mode.upper() for mode in modes], [each == "strict" for each in durability]
    combinations = [Case(*values) for values in itertools.product(modes, nodes, in_flight, batch, durable)]
    baselines = [replace(case, in_flight=1, sequential=True) for case in combinations if case == _pipelined(case.mode)]
    cases = list(dict.fromkeys(combinations + baselines))
    peers = {case: [peer for peer in installed_peers() if _comparable(case, peer)] for case in cases}

    async def measure(label: str, side: Side[dict[str, Any]]) -> dict[str, float]:
        run.say(f"measuring {label}")
        return _figures(await side())

    sides: dict[object, Side[dict[str, float]]] = {
        case: partial(measure, case.label, partial(_load_cluster, case, seconds)) for case in cases
    }
    for case in cases:
        for peer in peers[case]:
            load = partial(peer.measure, PEER_NODES, case.batch, WARM_UP_S, seconds)
            sides[peer.name, case.batch] = partial(measure, f"{peer.name}, {case.batch} in flight", load)
    found = await alternate(sides, repetitions, warm_up=False)
    results = {case: _median_repetition(found[case]) for case in cases}
    outages: dict[str, list[float]] = {}
    run.title = "consensus benchmark: tradetui compared with other consensus libraries, and its modes with each other"
    run.settings = {"seconds": seconds, "repetitions": repetitions, "failover_s": outages}
    run.settings["results"] = [{"case": asdict(case), **result} for case, result in results.items()]
    run.details.append(_table(results))
    for case in filter(_comparable, cases):
        name = f"{case.mode.lower()}.{case.disk}.{case.batch}"
        rows = [
            RATE.row(name, found[case], p.name, found[p.name, case.batch])
            for p in peers[case]
            if repetitions >= ROUNDS_MIN
        ]
        yield rows or [RATE.row(name, found[case])]
    if repetitions >= ROUNDS_MIN:
        yield [row for case in cases for row in _rows_against_our_own(case, found)]
    for mode in dict.fromkeys(modes) if failovers else ():
        run.say(f"killing the leader of {mode.lower()}")
        with scratch() as folder:
            async with running_cluster(folder, 4, mode) as cluster:
                times = outages[mode] = [await fail_over(cluster, (1 + n) * 1_000_000) for n in range(failovers)]
        run.details.append(
            f"{mode.lower()}: after the leader is killed, it takes {statistics.median(times):.3f} s"
            f" (median of {len(times)}, {min(times):.3f} to {max(times):.3f} s) until the next decision"
        )


def _comparable(case: Case, peer: PeerSystem | None = None) -> bool:
    """Return whether other systems are measured under the load of `case`. A given `peer` must match its durability."""
    same_load = case.nodes == PEER_NODES and case.in_flight == 1 and case.batch in PEER_LOADS and not case.sequential
    return same_load and (peer is None or peer.durable == case.durable)


def _rows_against_our_own(case: Case, found: Mapping[object, Samples]) -> Iterator[Row]:
    """Yield rows that compare `case` with our own variants: sequential, or Byzantine mode."""
    ours = found[case]
    if case == _pipelined(case.mode):
        sequential = found[replace(case, in_flight=1, sequential=True)]
        yield RATE.row(f"{case.mode.lower()}.pipelined", ours, "sequential", sequential)
    if case == Case("RAFT", PEER_NODES, 1, 1, True) and (byzantine := found.get(replace(case, mode="BFT"))):
        yield LATENCY.row("raft.consensus_time", ours, "Byzantine", byzantine)


async def _load_cluster(case: Case, seconds: float) -> dict[str, Any]:
    settings: dict[str, Any] = {"batch_payloads": case.in_flight * case.batch}
    if case.sequential:
        settings |= {"relay_votes": False, "bft_window": 1, "window_entries": 1}
    load = {"first_id": 1, "in_flight": case.in_flight, "batch": case.batch, "warm_up_s": WARM_UP_S, "seconds": seconds}
    with scratch() as folder:
        durability = "fdatasync" if case.durable else "none"
        async with running_cluster(folder, case.nodes, case.mode, durability, **settings) as cluster:
            return await cluster.ask(await cluster.leader(), do="load", **load)


def _figures(counts: dict[str, Any]) -> dict[str, float]:
    """Compute throughput, latency and the leader's cost per payload from one measurement's raw counts."""
    latencies, decided = counts["latencies_ms"], counts["decided"]
    if not latencies:
        raise ClusterError(f"nothing was decided within {counts['took_s']:.1f} s; measure for more --seconds")
    return {
        RATE.key: decided / counts["took_s"],
        LATENCY.key: latencies[len(latencies) // 2],
        "latency_ms_p99": latencies[int(len(latencies) * 0.99)],
        **{
            f"leader_{name}": counts.get(name, 0) / decided for name in ("messages", "datagrams", "signatures", "syncs")
        },
        CPU.key: counts.get("cpu_s", 0.0) / decided * 1e6,
        "load_average": os.getloadavg()[0],
    }


def _median_repetition(samples: Samples) -> dict[str, float]:
    ordered = sorted(samples, key=lambda sample: sample[RATE.key])
    spread = {"decisions_per_s_min": ordered[0][RATE.key], "decisions_per_s_max": ordered[-1][RATE.key]}
    return {**ordered[len(ordered) // 2], **spread}


async def fail_over(cluster: ConsensusCluster, first_id: int) -> float:
    """Kill the leader and return the seconds until the next decision. Raises ClusterError if none follows."""

    def all_know(statuses: Statuses) -> bool:
        return len(statuses) == cluster.nodes and len({status["decided"] for status in statuses.values()}) == 1

    def outage_s(statuses: Statuses) -> float:
        return float(max(status["last_commit_s"] for status in statuses.values()) - killed_at)

    leader = await cluster.leader()
    client = next(node for node in cluster.running if node != leader)
    await cluster.ask(client, do="propose", ids=[first_id])
    await cluster.until(all_know, FAILOVER_TIMEOUT_S, "every node is back")
    # Time from the kill, because a proposal submitted now either goes to the dead leader or waits for its successor.
    killed_at = time.monotonic()
    await cluster.kill(leader)
    await cluster.ask(client, do="propose", ids=list(range(first_id + 1, first_id + 1 + FAILOVER_LOAD)))
    what = "a decision after the leader was killed"
    statuses = await cluster.until(lambda statuses: outage_s(statuses) > 0, FAILOVER_TIMEOUT_S, what)
    await cluster.start(leader)
    return outage_s(statuses)


def _table(results: Mapping[Case, Mapping[str, float]]) -> Table:
    columns = {
        "decisions/s": (RATE.key, ",.0f"),
        "p50 ms": (LATENCY.key, ".2f"),
        "p99 ms": ("latency_ms_p99", ".2f"),
        "messages": ("leader_messages", ".2f"),
        "signed": ("leader_signatures", ".2f"),
        "CPU µs": (CPU.key, ",.0f"),
    }
    table = Table("in flight × batch", *columns, title="consensus, leader")
    for case, result in results.items():
        table.add_row(case.label, *(format(result[key], style) for key, style in columns.values()))
    return table
