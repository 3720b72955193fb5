"""The command line of `python -m tests.bench`."""

from __future__ import annotations

from collections.abc import Sequence

from core.commands.exit_codes import report_failure
from core.commands.usage.parser import CommandParser
from core.session.process.consoles import ResultsConsole
from tests.bench.commands import parts, swarms


def build_parser() -> CommandParser:
    parser = CommandParser(
        prog="python -m tests.bench",
        description="Run one of the developers' benchmarks. `tradetui bench` has those for users.",
        epilog="python -m tests.bench against ../older/.venv --cases cpu",
    )
    subjects = parser.add_subparsers(dest="subject", metavar="SUBJECT", required=True)
    swarms.add_against_bench(subjects)
    swarms.add_bench_cycles(subjects)
    swarms.add_bench_timers(subjects)
    swarms.add_monitor_bench(subjects)
    swarms.add_idle_bench(subjects)
    swarms.add_memory_bench(subjects)
    parts.add_probe_bench(subjects)
    parts.add_storage_benches(subjects)
    parts.add_kernel_bench(subjects)
    parts.add_gpu_bench(subjects)
    parts.add_transport_benches(subjects)
    parts.add_order_benchmark(subjects)
    return parser


def main(words: Sequence[str]) -> int:
    """Run the benchmark that `words` name, and return its exit code."""
    arguments = build_parser().parse_args(words)
    console = ResultsConsole()
    try:
        return int(arguments.run(arguments, console))
    except KeyboardInterrupt:
        return 130
    except Exception as error:
        return report_failure(error, console)
