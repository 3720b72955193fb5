"""`tradetui bench wire` and `quic`."""

from __future__ import annotations

import argparse
import asyncio

from rich.console import Console

from core.commands.arguments import Commands, add_number, add_rounds_flag
from core.runtime.output_file import add_json_flag

QUIC_CASES = ("rounds", "qh3", "multiplexing", "batching", "strangers", "reconnects")


def add_transport_benches(subjects: Commands) -> None:
    """Add `tradetui bench wire` and `quic`."""
    wire = subjects.add_parser(
        "wire", help="measure encoding and decoding time by message kind and batch size, compared with MessagePack maps"
    )
    add_rounds_flag(wire, 15)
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
    add_number(
        quic,
        "--soak-s S",
        0.0,
        "after the selected benchmark cases, run a soak test at full message rate for this many seconds",
        low=0,
    )
    add_rounds_flag(quic, 11)
    add_json_flag(quic)
    quic.set_defaults(run=_quic)


def _wire(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.wire import bench_wire

    bench_wire(arguments.rounds, arguments.json, console)
    return 0


def _quic(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.quic import bench_quic

    cases = [name for name in arguments.cases if name != "none"]
    asyncio.run(bench_quic(cases, arguments.rounds, arguments.soak_s, arguments.json, console))
    return 0
