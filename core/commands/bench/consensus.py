"""`tradetui bench consensus`, `log` and `history`."""

from __future__ import annotations

import argparse
import asyncio
from typing import Any

from rich.console import Console

from core.commands.bench.rounds import check_rounds
from core.runtime.consoles import print_error
from core.runtime.output_file import add_json_flag
from core.runtime.settings import ConfigError, load_settings


def add_consensus_benches(subjects: Any) -> None:
    """Add `tradetui bench consensus`, `log` and `history`."""
    _add_consensus(subjects)
    _add_storage(subjects)


def _add_consensus(subjects: Any) -> None:
    consensus = subjects.add_parser(
        "consensus", help="measure consensus decisions per second and latency, on real processes over QUIC"
    )
    consensus.add_argument(
        "--modes",
        nargs="+",
        choices=("raft", "bft", "auto"),
        default=["raft", "bft"],
        help="consensus modes to measure",
    )
    consensus.add_argument(
        "--nodes", nargs="+", type=int, default=[4, 7], metavar="N", help="cluster sizes to measure, in nodes"
    )
    consensus.add_argument(
        "--in-flight",
        nargs="+",
        type=int,
        default=[1, 16, 64],
        metavar="N",
        help="how many proposals to keep in flight at once; each value is measured separately",
    )
    consensus.add_argument(
        "--batch",
        nargs="+",
        type=int,
        default=[1, 16],
        metavar="N",
        help="how many payloads to batch into each proposal; each value is measured separately",
    )
    consensus.add_argument(
        "--durability",
        nargs="+",
        choices=("strict", "none"),
        default=["strict", "none"],
        help="durability modes to measure: `strict` syncs the log to disk, `none` does not",
    )
    consensus.add_argument(
        "--seconds", type=float, default=2.0, help="seconds for which each benchmark case runs in each repetition"
    )
    consensus.add_argument(
        "--repetitions",
        type=int,
        default=6,
        help="number of interleaved repetitions of the benchmark; 6 or more give confidence intervals",
    )
    consensus.add_argument(
        "--fast-path",
        action="store_true",
        help="also measure the one-round fast path of Byzantine consensus, with 4 or 5 nodes",
    )
    consensus.add_argument(
        "--qh3",
        action="store_true",
        help="also measure node links that use the QUIC library qh3 (installed with the `fast` extra)",
    )
    consensus.add_argument(
        "--failovers",
        type=int,
        default=0,
        metavar="N",
        help="also kill the leader N times in each consensus mode, and measure the time until the next decision",
    )
    add_json_flag(consensus)
    consensus.set_defaults(run=_consensus)


def _add_storage(subjects: Any) -> None:
    log = subjects.add_parser(
        "log",
        help="measure the latency of a synced append in tradetui's log, SQLite and LMDB (if installed), with one and "
        "four processes",
    )
    log.add_argument(
        "--rounds",
        type=int,
        default=15,
        help="number of times to repeat the benchmark, alternating between its variants; medians are shown",
    )
    add_json_flag(log)
    log.set_defaults(run=_log)
    history = subjects.add_parser(
        "history",
        help="measure how a long order history affects the gateway's start-up time, `tradetui verify` and disk space",
    )
    history.add_argument(
        "--orders",
        nargs="+",
        type=int,
        default=[100_000, 1_000_000],
        metavar="N",
        help="sizes of the order history to benchmark, in orders; a million need about 1 GB of temporary disk space",
    )
    add_json_flag(history)
    history.set_defaults(run=_history)


def _consensus(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.cluster import ClusterError
    from core.bench.consensus import bench_consensus, cases_of
    from core.bench.consensus_peers import PeerError

    durable = [durability == "strict" for durability in arguments.durability]
    modes = [mode.upper() for mode in arguments.modes]
    cases = cases_of(
        modes, arguments.nodes, arguments.in_flight, arguments.batch, durable, arguments.fast_path, arguments.qh3
    )
    work = bench_consensus(
        cases, arguments.repetitions, arguments.seconds, arguments.failovers, arguments.json, console
    )
    try:
        asyncio.run(work)
    except (ClusterError, PeerError) as error:
        print_error(error, console)
        return 1
    return 0


def _log(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.log import LogBenchError, bench_log

    check_rounds(arguments.rounds)
    try:
        bench_log(arguments.rounds, arguments.json, console)
    except LogBenchError as error:
        print_error(error, console)
        return 1
    return 0


def _history(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.history.measure import bench_history

    if min(arguments.orders) < 1:
        raise ConfigError(f"--orders {min(arguments.orders)}: must be at least 1")
    bench_history(load_settings(toggles="optimised", pace="1/s"), arguments.orders, arguments.json, console)
    return 0
