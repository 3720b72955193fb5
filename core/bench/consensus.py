"""`tradetui bench consensus`: decisions per second and latency, by mode, load and durability, on real processes.

Each case runs in new processes. Repetitions are interleaved, so that a temporary slowdown of the machine affects all
cases equally. The results give the median repetition and the spread.
"""

from __future__ import annotations

import itertools
import os
import statistics
import tempfile
import time
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeRemainingColumn
from rich.table import Table

from core.bench.consensus_cluster import ConsensusCluster, running_cluster
from core.bench.consensus_peers import PeerSystem, installed_peers
from core.bench.rows import ROUNDS_MIN, Row, row_of_pairs, table_of, write_rows
from core.runtime.consoles import remarks
from net.consensus.membership import fast_path_possible
from net.transport.settings import QuicLibrary

WARM_UP_S = 0.7
PEER_NODES = 4
PEER_LOADS = (1, 16)
"""Loads at which other consensus systems are compared: our payloads per batch, and their requests in flight."""
FAILOVER_LOAD = 4
FAILOVER_TIMEOUT_S = 30.0


@dataclass(frozen=True, slots=True)
class Case:
    """One benchmark configuration: `in_flight` concurrent proposals of `batch` payloads each.

    Payloads that queue at the leader share a log entry. `sequential` selects the baseline, in which a decision finishes
    all rounds before the next starts and every vote goes to every node. `fast_path` decides two message delays after
    the proposal (`net.consensus.simplex.fast_path`). `quic` is the QUIC library of the links.
    """

    mode: str
    nodes: int
    in_flight: int
    batch: int
    durable: bool
    sequential: bool = False
    fast_path: bool = False
    quic: QuicLibrary = "aioquic"

    @property
    def label(self) -> str:
        disk = ("durable" if self.durable else "in memory") + (", sequential" if self.sequential else "")
        disk += (", fast path" if self.fast_path else "") + (", qh3" if self.quic == "qh3" else "")
        return f"{self.mode.lower()} n={self.nodes} {self.in_flight}×{self.batch} {disk}"


@dataclass(frozen=True, slots=True)
class ConsensusResult:
    """The median repetition of a case. Rates are in payloads per second; the `leader_` figures are per payload."""

    case: Case
    decisions_per_s: float
    decisions_per_s_min: float
    decisions_per_s_max: float
    latency_ms_p50: float
    latency_ms_p99: float
    leader_messages: float
    leader_datagrams: float
    leader_signatures: float
    leader_syncs: float
    leader_cpu_us: float
    load_average: float


def cases_of(
    modes: Sequence[str],
    nodes: Sequence[int],
    in_flight: Sequence[int],
    batches: Sequence[int],
    durable: Sequence[bool],
    fast_path: bool = False,
    qh3: bool = False,
) -> list[Case]:
    """Return every combination of the values, plus a sequential baseline for each mode that has a pipelined case.

    `fast_path` adds a fast-path copy of each Byzantine case that supports it. `qh3` adds a qh3 copy of every case.
    """
    cases = [Case(*values) for values in itertools.product(modes, nodes, in_flight, batches, durable)]
    cases += [Case(mode, PEER_NODES, 1, 1, True, sequential=True) for mode in modes if _pipelined(mode) in cases]
    if fast_path:
        cases = [
            twin
            for case in cases
            for twin in (case, replace(case, fast_path=True))
            if twin == case or _may_be_fast(case)
        ]
    return [twin for case in cases for twin in (case, replace(case, quic="qh3"))] if qh3 else cases


def _may_be_fast(case: Case) -> bool:
    return case.mode == "BFT" and fast_path_possible(case.nodes) and not case.sequential


def _pipelined(mode: str) -> Case:
    return Case(mode, PEER_NODES, 16, 1, True)


async def bench_consensus(
    cases: Sequence[Case], repetitions: int, seconds: float, failovers: int, json_file: Path | None, console: Console
) -> None:
    """Run each case `repetitions` times for `seconds`, and kill the leader `failovers` times in each mode.

    The results are printed and written to `json_file`. Other consensus systems that are installed run in the same
    repetitions if a case is comparable with them.
    """
    measured: dict[Case, list[dict[str, Any]]] = {case: [] for case in cases}
    peers = [
        (peer, load)
        for peer in installed_peers()
        for load in PEER_LOADS
        if (load, peer.durable) in {(load, case.durable) for case in cases if load == _load_of(case)}
    ]
    theirs: dict[tuple[PeerSystem, int], list[dict[str, Any]]] = {each: [] for each in peers}
    columns = (TextColumn("{task.description}", markup=False), BarColumn(), MofNCompleteColumn(), TimeRemainingColumn())
    with Progress(*columns, console=remarks(console), transient=True) as progress:
        task = progress.add_task("consensus", total=(len(cases) + len(peers)) * repetitions)
        for _ in range(repetitions):
            for case in cases:
                progress.update(task, description=case.label)
                measured[case].append(await _measure(case, seconds))
                progress.advance(task)
            for peer, load in peers:
                progress.update(task, description=f"{peer.name}, {load} in flight")
                theirs[peer, load].append(await peer.measure(PEER_NODES, load, WARM_UP_S, seconds))
                progress.advance(task)
    results = [_result(case, runs) for case, runs in measured.items()]
    outages: dict[str, list[float]] = {}
    for mode in dict.fromkeys(case.mode for case in cases) if failovers else ():
        outages[mode] = await measure_failovers(mode, failovers, console)
    rows = [row for case, runs in measured.items() for row in _rows(case, runs, theirs)]
    rows += _rows_between_our_own(measured)
    console.print(_table(results))
    console.print(
        table_of(
            "consensus benchmark: tradetui compared with other consensus libraries, and its modes with each other", rows
        )
    )
    for mode, times in outages.items():
        console.print(
            f"{mode.lower()}: after the leader is killed, it takes {statistics.median(times):.3f} s"
            f" (median of {len(times)}, {min(times):.3f} to {max(times):.3f} s) until the next decision"
        )
    if json_file is not None:
        settings = {
            "seconds": seconds,
            "repetitions": repetitions,
            "results": [asdict(result) for result in results],
            "failover_s": outages,
        }
        write_rows(json_file, settings, rows)


def _load_of(case: Case) -> int:
    """Return the load at which `case` is comparable with other consensus systems, or 0 if it is not comparable."""
    comparable = case.nodes == PEER_NODES and case.in_flight == 1 and not case.sequential
    return case.batch if comparable and case.batch in PEER_LOADS else 0


def _rate(run: dict[str, Any]) -> float:
    return float(run["decided"] / run["took_s"])


def _rows(
    case: Case, runs: list[dict[str, Any]], theirs: dict[tuple[PeerSystem, int], list[dict[str, Any]]]
) -> list[Row]:
    """Return rows such as `raft.durable.1` that compare `case` with each peer of the same load and durability."""
    load = _load_of(case)
    if not load:
        return []
    name = f"{case.mode.lower()}.{'durable' if case.durable else 'memory'}.{load}"
    name += (".fast" if case.fast_path else "") + (".qh3" if case.quic == "qh3" else "")
    ours = [_rate(run) for run in runs]
    against = [(peer, rates) for (peer, each), rates in theirs.items() if each == load and peer.durable == case.durable]
    if not against or len(runs) < ROUNDS_MIN:
        return [Row(name, "decisions/s", statistics.median(ours))]
    return [
        row_of_pairs(name, "decisions/s", ours, peer.name, [_rate(run) for run in rates], higher_is_better=True)
        for peer, rates in against
    ]


def _rows_between_our_own(measured: dict[Case, list[dict[str, Any]]]) -> list[Row]:
    """Return the rows that compare our own cases with each other, paired by repetition.

    The pairs are pipelined and sequential, fast path on and off, qh3 and aioquic, and Raft and Byzantine latency.
    """
    rows = []
    for case, runs in measured.items():
        if case.quic == "qh3" and len(runs) >= ROUNDS_MIN:
            rows += _rows_of_qh3(case, runs, measured[replace(case, quic="aioquic")])
        if case.fast_path and len(runs) >= ROUNDS_MIN:
            off = measured[replace(case, fast_path=False)]
            place = f"bft.{'durable' if case.durable else 'memory'}.{case.nodes}.{case.in_flight}x{case.batch}"
            rates = ([_rate(run) for run in runs], [_rate(run) for run in off])
            rows.append(
                row_of_pairs(f"{place}.fast", "decisions/s", rates[0], "no fast path", rates[1], higher_is_better=True)
            )
            times = ([_p50(run) for run in runs], [_p50(run) for run in off])
            rows.append(row_of_pairs(f"{place}.fast.latency", "ms", times[0], "no fast path", times[1]))
    for mode in dict.fromkeys(case.mode for case in measured):
        one, many = measured.get(Case(mode, PEER_NODES, 1, 1, True, sequential=True)), measured.get(_pipelined(mode))
        if one and many and len(one) >= ROUNDS_MIN:
            rates = ([_rate(run) for run in many], [_rate(run) for run in one])
            name = f"{mode.lower()}.pipelined"
            rows.append(row_of_pairs(name, "decisions/s", rates[0], "sequential", rates[1], higher_is_better=True))
    raft, bft = (measured.get(Case(mode, PEER_NODES, 1, 1, True)) for mode in ("RAFT", "BFT"))
    if raft and bft and len(raft) >= ROUNDS_MIN:
        times = ([_p50(run) for run in raft], [_p50(run) for run in bft])
        rows.append(row_of_pairs("raft.consensus_time", "ms", times[0], "Byzantine", times[1]))
    return rows


def _rows_of_qh3(case: Case, qh3: list[dict[str, Any]], aioquic: list[dict[str, Any]]) -> list[Row]:
    """Compare qh3 with aioquic by decisions per second, latency, and the leader's CPU time per decision."""
    place = case.label.replace(", qh3", "").replace(",", "").replace(" ", ".")
    rates = ([_rate(run) for run in qh3], [_rate(run) for run in aioquic])
    times = ([_p50(run) for run in qh3], [_p50(run) for run in aioquic])
    costs = ([_cpu_us(run) for run in qh3], [_cpu_us(run) for run in aioquic])
    return [
        row_of_pairs(f"{place}.qh3", "decisions/s", rates[0], "aioquic", rates[1], higher_is_better=True),
        row_of_pairs(f"{place}.qh3.latency", "ms", times[0], "aioquic", times[1]),
        row_of_pairs(f"{place}.qh3.cpu", "µs of the leader's CPU", costs[0], "aioquic", costs[1]),
    ]


def _cpu_us(run: dict[str, Any]) -> float:
    return float(run["cpu_s"] / max(1, run["decided"]) * 1e6)


def _p50(run: dict[str, Any]) -> float:
    return float(run["latencies_ms"][len(run["latencies_ms"]) // 2])


async def _measure(case: Case, seconds: float) -> dict[str, Any]:
    with tempfile.TemporaryDirectory(prefix="tradetui-bench-") as folder:
        durability = "fdatasync" if case.durable else "none"
        settings: dict[str, Any] = {"fast_path": True} if case.fast_path else {}
        if case.sequential:
            settings = {"relay_votes": False, "bft_window": 1, "window_entries": 1}
        async with running_cluster(
            Path(folder) / "cluster",
            case.nodes,
            case.mode,
            durability,
            (case.quic,),
            batch_payloads=case.in_flight * case.batch,
            **settings,
        ) as cluster:
            leader = await cluster.leader()
            run = await cluster.ask(
                leader,
                do="load",
                first_id=1,
                in_flight=case.in_flight,
                batch=case.batch,
                warm_up_s=WARM_UP_S,
                seconds=seconds,
            )
            run["load_average"] = os.getloadavg()[0]
            return run


def _result(case: Case, runs: list[dict[str, Any]]) -> ConsensusResult:
    rates = [_rate(run) for run in runs]
    median = sorted(range(len(runs)), key=lambda at: rates[at])[len(runs) // 2]
    run = runs[median]
    latencies, decided = run["latencies_ms"], max(1, run["decided"])
    return ConsensusResult(
        case,
        rates[median],
        min(rates),
        max(rates),
        latencies[len(latencies) // 2],
        latencies[int(len(latencies) * 0.99)],
        run["messages"] / decided,
        run["datagrams"] / decided,
        run["signatures"] / decided,
        run["syncs"] / decided,
        _cpu_us(run),
        run["load_average"],
    )


async def measure_failovers(mode: str, count: int, console: Console) -> list[float]:
    """Kill the leader `count` times, and return the seconds from each kill to the next decision."""
    times: list[float] = []
    with tempfile.TemporaryDirectory(prefix="tradetui-bench-") as folder:
        async with running_cluster(Path(folder) / "cluster", 4, mode) as cluster:
            for number in range(count):
                times.append(await _fail_over(cluster, (number + 1) * 1_000_000))
                remarks(console).print(
                    f"{mode.lower()}: after the leader was killed, the next decision took {times[-1]:.3f} s",
                    style="dim",
                )
    return times


async def _fail_over(cluster: ConsensusCluster, first_id: int) -> float:
    leader = await cluster.leader()
    client = next(node for node in cluster.running if node != leader)
    await cluster.ask(client, do="propose", ids=[first_id])
    await cluster.until(lambda statuses: _all_know(statuses, cluster.nodes), 30, "every node is back")
    # Time from the kill, because a proposal submitted now either goes to the dead leader or waits for its successor.
    killed_at = time.monotonic()
    await cluster.kill(leader)
    await cluster.ask(client, do="propose", ids=list(range(first_id + 1, first_id + 1 + FAILOVER_LOAD)))

    def last_commit_s(statuses: dict[int, dict[str, Any]]) -> float:
        return float(max(status["last_commit_s"] for status in statuses.values()))

    what = "a decision after the leader was killed"
    decided = last_commit_s(await cluster.until(lambda each: last_commit_s(each) > killed_at, FAILOVER_TIMEOUT_S, what))
    await cluster.start(leader)
    return decided - killed_at


def _all_know(statuses: dict[int, dict[str, Any]], nodes: int) -> bool:
    return len(statuses) == nodes and len({status["decided"] for status in statuses.values()}) == 1


def _table(results: Sequence[ConsensusResult]) -> Table:
    table = Table(
        "in flight × batch",
        "decisions/s",
        "p50 ms",
        "p99 ms",
        "messages",
        "signed",
        "CPU µs",
        title="consensus, leader",
    )
    for result in results:
        table.add_row(
            result.case.label,
            f"{result.decisions_per_s:,.0f}",
            f"{result.latency_ms_p50:.2f}",
            f"{result.latency_ms_p99:.2f}",
            f"{result.leader_messages:.2f}",
            f"{result.leader_signatures:.2f}",
            f"{result.leader_cpu_us:,.0f}",
        )
    return table
