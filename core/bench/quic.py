"""`tradetui bench quic`: compares our endpoint with other transports, and measures the effect of its settings.

The sides of a comparison run in separate processes and are measured in short alternating slices, so that a temporary
slowdown of the machine affects them equally.
"""

from __future__ import annotations

import asyncio
import importlib.util
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final

from rich.console import Console

from core.bench.cluster import ClusterError
from core.bench.quic_cluster import QuicCluster, running
from core.bench.rows import Row, row_of_pairs, table_of, write_rows
from core.runtime.consoles import remarks
from core.runtime.module_command import module_command
from net.transport.fast_path import qh3_trouble

SLICE_ROUNDS: Final = 800
BAD_LINK: Final = "delay=20ms,loss=1%"
PACED_PER_S: Final = 200.0
PACED_S: Final = 4.0
LOADS_PER_S: Final = (100, 2_000)
LOAD_S: Final = 1.0
STRANGERS_PER_S: Final = 50
RECONNECTS: Final = 50

Measure = Callable[[], Awaitable[dict[str, Any]]]
Case = Callable[[Path, int, Console], Awaitable[list[Row]]]


async def slices(sides: Mapping[str, Measure], rounds: int) -> dict[str, list[dict[str, Any]]]:
    """Return each side's results in `rounds` rounds, after one warm-up run. The order of sides rotates each round."""
    names = list(sides)
    for measure in sides.values():
        await measure()
    found: dict[str, list[dict[str, Any]]] = {name: [] for name in names}
    for turn in range(rounds):
        start = turn % len(names)
        for name in names[start:] + names[:start]:
            found[name].append(await sides[name]())
    return found


def column(runs: list[dict[str, Any]], name: str) -> list[float]:
    """Return the figure `name` from each run; `rounds_per_s` is computed from `rounds` and `took_s`."""
    if name == "rounds_per_s":
        return [run["rounds"] / run["took_s"] for run in runs]
    return [float(run[name]) for run in runs]


async def rounds_and_round_trips(folder: Path, rounds: int, console: Console) -> list[Row]:
    """Time sequential rounds with four nodes and with one peer, on our endpoint and on other transports.

    The others are aioquic's asyncio server (through streams, as documented, and through protocol events), bare UDP, and
    qh3 if it is installed.
    """
    carriers = {
        "endpoint": "endpoint",
        "aioquic streams": "aioquic+streams+asyncio",
        "aioquic on uvloop": "aioquic",
        "aioquic": "aioquic+asyncio",
        "UDP": "udp",
    }
    if importlib.util.find_spec("qh3") is not None:
        carriers["qh3"] = "qh3"
    else:
        remarks(console).print("qh3 is not installed: the measurements with qh3 are left out", style="dim")
    async with AsyncExitStack() as stack:
        clusters: dict[str, QuicCluster] = {}
        for number, (name, carrier) in enumerate(carriers.items()):
            clusters[name] = await stack.enter_async_context(running(folder / str(number), 4, carrier))

        def ask(name: str, **command: Any) -> Measure:
            return lambda: clusters[name].ask(0, do="rounds", count=SLICE_ROUNDS, **command)

        all_four = await slices({name: ask(name) for name in clusters}, rounds)
        one_peer = await slices({name: ask(name, peers=1) for name in clusters}, rounds)
    rows = [_higher("quic.rounds.n4", "rounds/s", all_four, "aioquic", "rounds_per_s")]
    rows += [
        _higher(f"quic.rounds.n4.{name.replace(' ', '_')}", "rounds/s", all_four, name, "rounds_per_s")
        for name in clusters
        if name not in ("endpoint", "aioquic")
    ]
    for runs, label in ((all_four, "quic.round_p50.n4"), (one_peer, "quic.round_trip_p50")):
        rows += [_lower(f"{label}.{name.replace(' ', '_')}", "ms", runs, name, "p50_ms") for name in list(clusters)[1:]]
    return rows


def _higher(name: str, unit: str, runs: dict[str, list[dict[str, Any]]], other: str, figure: str) -> Row:
    ours, theirs = column(runs["endpoint"], figure), column(runs[other], figure)
    return row_of_pairs(name, unit, ours, other, theirs, higher_is_better=True)


def _lower(name: str, unit: str, runs: dict[str, list[dict[str, Any]]], other: str, figure: str) -> Row:
    return row_of_pairs(name, unit, column(runs["endpoint"], figure), other, column(runs[other], figure))


async def links_over_qh3(folder: Path, rounds: int, console: Console) -> list[Row]:
    """Compare our links on qh3 and on aioquic: rounds with four nodes, round trips with two, and their CPU time."""
    if trouble := qh3_trouble():
        remarks(console).print(f"{trouble}: the measurements with qh3 are left out", style="dim")
        return []
    async with running(folder / "qh3", 4, quic="qh3") as qh3, running(folder / "aioquic", 4) as aioquic:
        clusters = {"qh3": qh3, "aioquic": aioquic}
        all_four = await slices({name: partial(_rounds, clusters[name]) for name in clusters}, rounds)
        pairs = await slices({name: partial(_rounds, clusters[name], peers=1) for name in clusters}, rounds)

    def row(name: str, unit: str, runs: dict[str, list[dict[str, Any]]], figure: str, *, higher: bool = False) -> Row:
        ours, theirs = column(runs["qh3"], figure), column(runs["aioquic"], figure)
        return row_of_pairs(f"quic.qh3.{name}", unit, ours, "aioquic", theirs, higher_is_better=higher)

    return [
        row("rounds.n4", "rounds/s", all_four, "rounds_per_s", higher=True),
        row("round_cpu.n4", "µs of all CPUs", all_four, "cpu_us"),
        row("round_trip_p50", "ms", pairs, "p50_ms"),
        row("round_trip_cpu", "µs of both CPUs", pairs, "cpu_us"),
    ]


async def _rounds(cluster: QuicCluster, **command: Any) -> dict[str, Any]:
    """Run a slice of rounds, and add `cpu_us`, the CPU time per round of all processes together."""
    before = await cluster.cpu_s()
    run = await cluster.ask(0, do="rounds", count=SLICE_ROUNDS, **command)
    return run | {"cpu_us": (await cluster.cpu_s() - before) / run["rounds"] * 1e6}


async def multiplexing(folder: Path, rounds: int, console: Console) -> list[Row]:
    """Compare round latency on multiplexed streams and on one stream, at a fixed rate over lossy, delayed links."""
    console.print(
        f"measuring stream multiplexing at {PACED_PER_S:g} rounds/s, with injected link faults: {BAD_LINK}", style="dim"
    )
    async with (
        running(folder / "many", 4, links=BAD_LINK, multiplexing=True) as many,
        running(folder / "one", 4, links=BAD_LINK) as one,
    ):
        found = await slices(
            {
                name: lambda cluster=cluster: cluster.ask(  # type: ignore[misc]
                    0, do="offered", per_s=PACED_PER_S, seconds=PACED_S, policy="off"
                )
                for name, cluster in {"many": many, "one": one}.items()
            },
            rounds,
        )
        lost = [(await cluster.ask(0, do="status"))["datagrams_lost"] for cluster in (many, one)]
    console.print(
        f"in the two multiplexing runs, node 0 lost {lost[0]} and {lost[1]} datagrams to injected packet loss",
        style="dim",
    )
    return [
        row_of_pairs(
            f"quic.multiplexing.loss1.round_{figure}",
            "ms",
            column(found["many"], f"{figure}_ms"),
            f"one stream ({BAD_LINK})",
            column(found["one"], f"{figure}_ms"),
        )
        for figure in ("p50", "p99")
    ]


async def batching(folder: Path, rounds: int, console: Console) -> list[Row]:
    """Compare adaptive batching with a fixed timer and with no batching, by latency and datagrams at each load."""
    rows = []
    async with running(folder / "batching", 4) as cluster:
        for per_s in LOADS_PER_S:

            def offer(policy: str, per_s: int = per_s) -> Measure:
                return lambda: cluster.ask(0, do="offered", per_s=per_s, seconds=LOAD_S, policy=policy)

            found = await slices({policy: offer(policy) for policy in ("adaptive", "timer", "off")}, rounds)
            for other in ("timer", "off"):
                for figure, unit in (("p50_ms", "ms"), ("p99_ms", "ms"), ("datagrams", "datagrams/s at node 0")):
                    ours, theirs = column(found["adaptive"], figure), column(found[other], figure)
                    name = f"quic.batching.{per_s}_per_s.{figure.removesuffix('_ms')}.{other}"
                    rows.append(row_of_pairs(name, unit, ours, other, theirs))
    return rows


async def strangers(folder: Path, rounds: int, console: Console) -> list[Row]:
    """Compare rounds per second with and without a flood of connections to node 0 from an unknown client."""
    rows = []
    async with running(folder / "strangers", 4) as cluster:
        entry = cluster.roster.get(0)
        assert entry is not None
        assert entry.address is not None
        for answers in (False, True):
            async with _stranger(entry.address, answers) as flood:

                async def in_peace() -> dict[str, Any]:
                    return await cluster.ask(0, do="rounds", count=SLICE_ROUNDS)

                async def flooded(flood: Flood = flood) -> dict[str, Any]:
                    await flood.start()
                    measured = await cluster.ask(0, do="rounds", count=SLICE_ROUNDS)
                    await flood.stop()
                    return measured

                found = await slices({"flooded": flooded, "in peace": in_peace}, rounds)
            name = f"quic.stranger.{'answering' if answers else 'blind'}.rounds"
            ours, theirs = column(found["flooded"], "rounds_per_s"), column(found["in peace"], "rounds_per_s")
            rows.append(row_of_pairs(name, "rounds/s", ours, "in peace", theirs, higher_is_better=True))
            status = await cluster.ask(0, do="status")
            remarks(console).print(
                f"connection flood from clients outside the roster (each {('answers' if answers else 'ignores')} the "
                f"QUIC Retry): {flood.opened} connections; node 0 sent {status['retries_sent']} Retries, shed "
                f"{status['strangers_shed']} clients and refused {status['refusals']}",
                style="dim",
            )
    return rows


class Flood:
    """Controls the `quic_stranger` process, which opens the flood of connections."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        self._stdin, self._stdout = process.stdin, process.stdout
        self.opened = 0

    async def start(self) -> None:
        self._stdin.write(b"go\n")

    async def stop(self) -> None:
        self._stdin.write(b"stop\n")
        self.opened = int(await self._stdout.readline())


@asynccontextmanager
async def _stranger(address: tuple[str, int], answers: bool) -> AsyncIterator[Flood]:
    arguments = (address[0], str(address[1]), str(STRANGERS_PER_S), "1" if answers else "0")
    process = await asyncio.create_subprocess_exec(
        *module_command("core.bench.quic_stranger", *arguments),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
    )
    assert process.stdout is not None
    try:
        if await process.stdout.readline() != b"ready\n":
            raise ClusterError("the process that simulates unknown clients did not start")
        yield Flood(process)
    finally:
        process.kill()
        await process.wait()


async def reconnects(folder: Path, rounds: int, console: Console) -> list[Row]:
    """Restart node 0 repeatedly, and compare the time from dialling to the first response with and without 0-RTT."""
    return [await reconnect_row(folder, max(rounds, RECONNECTS))]


async def reconnect_row(folder: Path, rounds: int, link: str = "") -> Row:
    """Measure `rounds` restarts with 0-RTT and as many without, over a link given as for `--link`."""
    cluster = QuicCluster(folder / "reconnect", 2, "endpoint", {"zero_rtt": True, "links": link})
    found: dict[bool, list[float]] = {True: [], False: []}
    try:
        await cluster.start(1)
        for number in range(2 * rounds + 1):
            resumes = number % 2 == 0
            await cluster.start(0, zero_rtt=resumes)
            reply = await cluster.ask(0, do="reconnect")
            await cluster.stop(0)
            if number == 0:
                continue  # The first run has no session ticket.
            if reply["resumed"] != resumes:
                raise ClusterError(
                    f"after node restart {number}, the QUIC session should have had resumed={resumes}, but had "
                    f"resumed={reply['resumed']}"
                )
            found[resumes].append(reply["first_message_ms"])
    finally:
        await cluster.close()
    return row_of_pairs("quic.reconnect.first_message", "ms", found[True], "full handshake", found[False])


async def soak(folder: Path, seconds: float, console: Console) -> list[Row]:
    """Run multiplexed rounds, four in flight, for `seconds`; report memory and open streams before and after."""
    rows = []
    async with running(folder, 4, multiplexing=True) as cluster:

        async def load(for_s: float) -> int:
            done, ends_at = 0, asyncio.get_running_loop().time() + for_s
            while asyncio.get_running_loop().time() < ends_at:
                done += (await cluster.ask(0, do="rounds", count=SLICE_ROUNDS, in_flight=4))["rounds"]
            return done

        await load(min(10.0, seconds / 4))  # Warm up, so that caches and pools are full.
        before = [await cluster.ask(node, do="status") for node in range(4)]
        rounds = await load(seconds)
        await asyncio.sleep(0.5)  # Wait for the last acknowledgements.
        after = [await cluster.ask(node, do="status") for node in range(4)]
    remarks(console).print(f"the soak test completed {rounds:,} message rounds in {seconds:g} s", style="dim")
    for node, (start, end) in enumerate(zip(before, after, strict=True)):
        for figure, unit in (("resident_bytes", "bytes"), ("open_streams", "streams")):
            rows += [Row(f"quic.soak.{figure}.node{node}.start", unit, start[figure])]
            rows += [Row(f"quic.soak.{figure}.node{node}.end", unit, end[figure])]
    return rows


CASES: Final[dict[str, Case]] = {
    "rounds": rounds_and_round_trips,
    "qh3": links_over_qh3,
    "multiplexing": multiplexing,
    "batching": batching,
    "strangers": strangers,
    "reconnects": reconnects,
}


async def bench_quic(
    cases: list[str], rounds: int, soak_s: float, json_file: Path | None, console: Console
) -> list[Row]:
    """Measure the named cases, then soak, print the table, write `json_file`. Raises ClusterError, OSError."""
    rows: list[Row] = []
    with tempfile.TemporaryDirectory(prefix="tradetui-bench-") as folder:
        for name in cases:
            remarks(console).print(f"measuring {name}", style="dim")
            rows += await CASES[name](Path(folder) / name, rounds, console)
        if soak_s:
            rows += await soak(Path(folder) / "soak", soak_s, console)
    console.print(table_of("QUIC benchmark, with separate processes on loopback", rows))
    if json_file is not None:
        settings = {
            "rounds": rounds,
            "slice_rounds": SLICE_ROUNDS,
            "multiplexing_link": f"{BAD_LINK} (injected)",
            "multiplexing_rounds_per_s": PACED_PER_S,
            "loads_per_s": LOADS_PER_S,
            "strangers_per_s": STRANGERS_PER_S,
            "reconnects": RECONNECTS,
            "soak_s": soak_s,
        }
        write_rows(json_file, settings, rows)
    return rows
