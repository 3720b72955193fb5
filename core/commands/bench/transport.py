"""`tradetui bench wire` and `quic`."""

from __future__ import annotations

import argparse
import asyncio
from typing import Any

from rich.console import Console

from core.commands.bench.rounds import check_rounds
from core.runtime.consoles import print_error
from core.runtime.output_file import add_json_flag

QUIC_CASES = ("rounds", "qh3", "multiplexing", "batching", "strangers", "reconnects")


def add_transport_benches(subjects: Any) -> None:
    """Add `tradetui bench wire` and `quic`."""
    wire = subjects.add_parser(
        "wire", help="measure encoding and decoding time by message kind and batch size, compared with MessagePack maps"
    )
    wire.add_argument(
        "--rounds",
        type=int,
        default=15,
        help="number of times to repeat the benchmark, alternating between its variants; medians are shown",
    )
    add_json_flag(wire)
    wire.set_defaults(run=_wire)
    quic = subjects.add_parser(
        "quic",
        help="measure the QUIC transport: message rounds, round trips, batching, lossy links, unknown clients "
        "and reconnects",
    )
    quic.add_argument(
        "--cases", nargs="+", choices=(*QUIC_CASES, "none"), default=list(QUIC_CASES), help="what to measure"
    )
    quic.add_argument(
        "--soak-s",
        type=float,
        default=0.0,
        metavar="S",
        help="after the selected benchmark cases, run a soak test at full message rate for this many seconds",
    )
    quic.add_argument(
        "--rounds",
        type=int,
        default=11,
        help="number of times to repeat the benchmark, alternating between its variants; medians are shown",
    )
    add_json_flag(quic)
    quic.set_defaults(run=_quic)


def _wire(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.wire import bench_wire

    check_rounds(arguments.rounds)
    bench_wire(arguments.rounds, arguments.json, console)
    return 0


def _quic(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.cluster import ClusterError
    from core.bench.quic import bench_quic

    check_rounds(arguments.rounds)
    cases = [name for name in arguments.cases if name != "none"]
    try:
        asyncio.run(bench_quic(cases, arguments.rounds, arguments.soak_s, arguments.json, console))
    except ClusterError as error:
        print_error(error, console)
        return 1
    return 0
