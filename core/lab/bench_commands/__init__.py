"""Arguments and handlers of the benchmarks under `tradetui bench`."""

from __future__ import annotations

from typing import Final

from core.commands.arguments import Commands, add_command
from core.commands.usage.parser import CommandParser
from core.lab.bench_commands.parts import add_backtest_bench, add_consensus_bench
from core.lab.bench_commands.published import add_bench_all
from core.lab.bench_commands.swarms import add_calls_bench, add_latency_bench

DEVELOPERS_SUBJECTS: Final = (
    *("against", "cycles", "gpu", "history", "idle", "kernels", "log", "memory"),
    *("monitor", "orders", "probe", "quic", "timers", "wire"),
)
"""The subjects in `tests/bench/`, which the wheel does not hold."""


def add_bench_command(commands: Commands) -> None:
    bench = add_command(
        commands, "bench", "benchmark parts of tradetui on this machine", example="tradetui bench toggles --short"
    )
    assert isinstance(bench, CommandParser)
    bench.moved = {
        name: f"{name} has moved to tradetui's repository: run `python -m tests.bench {name}` in a checkout"
        for name in DEVELOPERS_SUBJECTS
    }
    subjects = bench.add_subparsers(dest="subject", metavar="SUBJECT", required=True)
    add_bench_all(subjects)
    add_calls_bench(subjects)
    add_latency_bench(subjects)
    add_consensus_bench(subjects)
    add_backtest_bench(subjects)
