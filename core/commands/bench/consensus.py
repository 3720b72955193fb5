"""`tradetui bench consensus`, `log` and `history`."""

from __future__ import annotations

import argparse
import asyncio

from rich.console import Console

from core.commands.arguments import Commands, add_number, add_rounds_flag
from core.runtime.output_file import add_json_flag
from core.runtime.settings import load_settings


def add_consensus_benches(subjects: Commands) -> None:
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
    add_number(consensus, "--nodes N", [4, 7], "cluster sizes to measure, in nodes", low=1)
    add_number(
        consensus,
        "--in-flight N",
        [1, 16, 64],
        "how many proposals to keep in flight at once; each value is measured separately",
        low=1,
    )
    add_number(
        consensus,
        "--batch N",
        [1, 16],
        "how many payloads to batch into each proposal; each value is measured separately",
        low=1,
    )
    consensus.add_argument(
        "--durability",
        nargs="+",
        choices=("strict", "none"),
        default=["strict", "none"],
        help="durability modes to measure: `strict` syncs the log to disk, `none` does not",
    )
    add_number(consensus, "--seconds", 2.0, "seconds for which each benchmark case runs in each repetition", above=0)
    add_number(
        consensus,
        "--repetitions",
        6,
        "number of interleaved repetitions of the benchmark; 6 or more give confidence intervals",
        low=1,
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
    add_number(
        consensus,
        "--failovers N",
        0,
        "also kill the leader N times in each consensus mode, and measure the time until the next decision",
        low=0,
    )
    add_json_flag(consensus)
    _add_storage(subjects)
    consensus.set_defaults(run=_consensus)


def _add_storage(subjects: Commands) -> None:
    log = subjects.add_parser(
        "log",
        help="measure the latency of a synced append in tradetui's log, SQLite and LMDB (if installed), with one and "
        "four processes",
    )
    add_rounds_flag(log, 15)
    add_json_flag(log)
    log.set_defaults(run=_log)
    history = subjects.add_parser(
        "history",
        help="measure how a long order history affects the gateway's start-up time, `tradetui verify` and disk space",
    )
    add_number(
        history,
        "--orders N",
        [100_000, 1_000_000],
        "sizes of the order history to benchmark, in orders; a million need about 1 GB of temporary disk space",
        low=1,
    )
    add_json_flag(history)
    history.set_defaults(run=_history)


def _consensus(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.consensus import bench_consensus, cases_of

    durable = [durability == "strict" for durability in arguments.durability]
    modes = [mode.upper() for mode in arguments.modes]
    cases = cases_of(
        modes, arguments.nodes, arguments.in_flight, arguments.batch, durable, arguments.fast_path, arguments.qh3
    )
    work = bench_consensus(
        cases, arguments.repetitions, arguments.seconds, arguments.failovers, arguments.json, console
    )
    asyncio.run(work)
    return 0


def _log(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.log import bench_log

    bench_log(arguments.rounds, arguments.json, console)
    return 0


def _history(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.history.measure import bench_history

    bench_history(load_settings(toggles="optimised", pace="1/s"), arguments.orders, arguments.json, console)
    return 0
