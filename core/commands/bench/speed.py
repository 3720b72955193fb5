"""`tradetui bench calls`, `against`, `latency`, `probe` and `backtest`."""

from __future__ import annotations

import argparse
import asyncio
import shutil
import sys
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from rich.console import Console

from core.commands.arguments import ROUNDS_MIN, Commands, InRange, add_number
from core.runtime.consoles import remarks
from core.runtime.output_file import add_json_flag
from core.runtime.settings import ConfigError

if TYPE_CHECKING:
    from core.bench.rows import Row
    from core.venue.process import Venue

CASES: Final = ("20", "500", "pruned", "links", "warm", "cold")
PROBE_CASES: Final = ("span", "cycle", "fast")
BLOCK_S_MAX: Final = 10
"""Upper limit of `--seconds`, because a client keeps the records of only a limited number of cycles."""
BARS_MAX: Final = 300
"""Upper limit of `--bars`, because the exchange keeps the arrival times of only a limited number of orders."""
INSTALLATION: Final = "its virtual environment, or the `tradetui` or `python` program in that environment"
_NAME_HELP: Final = "name of the other installation in the results"


def python_of(installation: str) -> str:
    """Return the Python interpreter of another installation. Raises ConfigError if there is none."""
    path = Path(shutil.which(installation) or installation).expanduser().absolute()
    if path.is_dir():
        candidates = [path / "bin" / "python", path / ".venv" / "bin" / "python"]
    else:
        # pipx and uv link to the program from another folder. A link to Python must not be followed: it would leave
        # the virtual environment.
        candidates = [path if path.name.startswith("python") else path.resolve().with_name("python")]
    for candidate in candidates:
        if path.exists() and shutil.which(candidate):
            return str(candidate)
    raise ConfigError(f"no Python environment found at {installation}: give a virtual environment, or a program in it")


def add_speed_benches(subjects: Commands) -> None:
    """Add `tradetui bench calls`, `against`, `latency` and `probe`."""
    _add_calls(subjects)
    _add_against(subjects)
    _add_latency(subjects)
    _add_probe(subjects)


def _add_against(subjects: Commands) -> None:
    against = subjects.add_parser(
        "against", help="compare cycles per second, CPU time and start-up time with another installation of tradetui"
    )
    against.add_argument("installation", metavar="PATH", help=f"the other installation: {INSTALLATION}")
    against.add_argument(
        "--cases",
        nargs="+",
        choices=CASES,
        default=list(CASES[:-1]),
        help="what to measure: cycles with `20` or `500` instruments, with 500 and the `pruned` DTW search on "
        "both sides, or over `links` with 4 ms of injected delay; "
        "start-up with the compiled kernels cached (`warm`) or not (`cold`)",
    )
    add_number(against, "--rounds N", 12, "number of blocks of cycles for each installation", low=ROUNDS_MIN)
    add_number(
        against, "--seconds S", 1.5, "length of the slower installation's blocks, in seconds", above=0, high=BLOCK_S_MAX
    )
    against.add_argument("--name", default="other installation", help=_NAME_HELP)
    add_json_flag(against)
    against.set_defaults(run=_against)


def _add_latency(subjects: Commands) -> None:
    latency = subjects.add_parser(
        "latency",
        help="measure the time from the close of a bar to the first order at a local exchange, compared with a plain "
        "ccxt.pro loop and other clients",
    )
    latency.add_argument("--against", metavar="PATH", help=f"also measure another installation: {INSTALLATION}")
    latency.add_argument("--name", default="other installation", help=_NAME_HELP)
    latency.add_argument(
        "--nautilus", metavar="PATH", help="also measure NautilusTrader 1.231, installed in this virtual environment"
    )
    add_number(latency, "--rounds N", 6, "number of blocks for each client; 6 or more give confidence intervals", low=1)
    add_number(latency, "--bars N", 20, "number of one-second bars in each block", low=1, high=BARS_MAX)
    add_json_flag(latency)
    latency.set_defaults(run=_latency)


def _add_calls(subjects: Commands) -> None:
    calls = subjects.add_parser(
        "calls", help="count Python calls and CPU time per cycle in each process, with all optimisations on"
    )
    add_number(calls, "--instruments N", [20], "market sizes to measure, in instruments", low=1)
    add_number(calls, "--cycles N", 60, "number of cycles to count", low=2)
    add_number(calls, "--top N", 10, "how many files and functions to list for each process", low=0)
    calls.add_argument("--of", metavar="PATH", help=f"measure another installation instead: {INSTALLATION}")
    add_json_flag(calls)
    calls.set_defaults(run=_calls)


def _add_probe(subjects: Commands) -> None:
    probe = subjects.add_parser(
        "probe", help="measure what `tradetui profile` costs the profiled program, compared with OpenTelemetry's SDK"
    )
    probe.add_argument(
        "--cases",
        nargs="+",
        choices=PROBE_CASES,
        default=list(PROBE_CASES),
        help="what to measure: one `span`, a `cycle` of 10 ms, or a `fast` cycle of 10 µs",
    )
    add_number(probe, "--rounds N", 20, "number of runs of each variant", low=ROUNDS_MIN)
    add_number(probe, "--seconds S", 0.5, "approximate length of a run, in seconds", above=0, high=BLOCK_S_MAX)
    add_json_flag(probe)
    probe.set_defaults(run=_probe)


def _probe(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.probe import cost

    otel = cost.has_otel()
    if not otel:
        remarks(console).print("OpenTelemetry's SDK is not measured: install tradetui's extra `peers`", style="yellow")
    rows: list[Row] = []
    try:
        for case in dict.fromkeys(arguments.cases):
            remarks(console).print(f"measuring case {case}", style="dim")
            rows += cost.CASES[case](arguments.rounds, arguments.seconds, otel)
    finally:
        title = "The cost of the probe (ratio above 1: faster with the probe)"
        _publish(title, rows, {"rounds": arguments.rounds, "seconds": arguments.seconds}, arguments.json, console)
    return 0


def _calls(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.rows import write_rows
    from core.bench.speed.calls import count_calls, print_costs, rows_of
    from core.bench.speed.installation import Installation

    python = None if arguments.of is None else python_of(arguments.of)
    Installation(python=python).compile_kernels()
    rows = []
    for instruments in arguments.instruments:
        costs, orders = asyncio.run(count_calls(python, instruments, arguments.cycles, {"toggles": "optimised"}))
        print_costs(instruments, costs, orders, arguments.top, console)
        rows += rows_of(instruments, costs, orders)
    if arguments.json is not None:
        write_rows(arguments.json, {"cycles": arguments.cycles}, rows)
    return 0


def _against(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.speed.against import against_rows
    from core.bench.speed.installation import Installation

    other = Installation(arguments.name, python_of(arguments.installation))
    cases = list(dict.fromkeys(arguments.cases))
    results = against_rows(cases, other, arguments.rounds, arguments.seconds)
    rows: list[Row] = []
    try:
        for number, case in enumerate(cases, 1):
            remarks(console).print(f"measuring case {case} ({number} of {len(cases)})", style="dim")
            rows += next(results)
    finally:
        title = f"This installation against {other.name} (ratio above 1: this one is faster)"
        _publish(title, rows, {"rounds": arguments.rounds, "seconds": arguments.seconds}, arguments.json, console)
    return 0


def _latency(arguments: argparse.Namespace, console: Console) -> int:
    import uvloop

    from core.bench.latency.measure import measure_block, rows_of, script_client, swarm_client
    from core.bench.speed.installation import Installation

    installations = [Installation()]
    if arguments.against is not None:
        installations.append(Installation(arguments.name, python_of(arguments.against)))
    clients = [swarm_client(installation) for installation in installations]
    if find_spec("ccxt") is None:
        remarks(console).print("ccxt.pro is not measured: install tradetui's extra `ccxt`", style="yellow")
    else:
        clients.append(script_client("ccxt.pro loop", sys.executable, "ccxt_client.py"))
    if arguments.nautilus is not None:
        python = python_of(arguments.nautilus)
        clients.append(script_client("NautilusTrader", python, "nautilus_client.py", ed25519=True))
    for installation in installations:
        installation.compile_kernels()
    try:
        for turn in range(arguments.rounds):
            for client in clients[:: -1 if turn % 2 else 1]:
                remarks(console).print(f"round {turn + 1} of {arguments.rounds}: {client.name}", style="dim")
                uvloop.run(measure_block(client, arguments.bars, _open_exchange))
    finally:
        title = "From the close of a bar to the first order at the exchange (ratio above 1: this tradetui is faster)"
        _publish(title, rows_of(clients), {"rounds": arguments.rounds, "bars": arguments.bars}, arguments.json, console)
    return 0


def _open_exchange(folder: Path, ed25519: bool) -> Venue:
    from core.commands.exchange import add_exchange_command, open_exchange
    from core.market.load import load_market

    parser = argparse.ArgumentParser()
    add_exchange_command(parser.add_subparsers())
    arguments = parser.parse_args(["exchange", "--bar", "1s", "--fees-in", "quote", *["--ed25519"] * ed25519])
    return open_exchange(load_market(arguments.data), arguments, folder)


def _publish(title: str, rows: list[Row], settings: dict[str, Any], json_file: Path | None, console: Console) -> None:
    """Print and write the rows measured so far, so that a late failure does not lose them."""
    from core.bench.rows import table_of, write_rows

    if rows:
        console.print(table_of(title, rows))
        if json_file is not None:
            write_rows(json_file, settings, rows)


def add_backtest_bench(subjects: Commands) -> None:
    bench = subjects.add_parser(
        "backtest",
        help="compare backtest speed with backtesting.py, and measure time and memory on years of minute bars",
    )
    add_number(
        bench,
        "--bars N",
        20_000,
        "number of bars per instrument in the speed comparison with backtesting.py",
        low=1_000,
        high=500_000,
    )
    add_number(
        bench,
        "--rounds",
        6,
        "number of rounds in the speed comparison with backtesting.py, at least 6; 0 skips the comparison",
    )
    bench.add_argument(
        "--years",
        nargs="*",
        type=float,
        default=[1.0],
        action=InRange,
        low=0.01,
        high=20,
        metavar="Y",
        help="lengths of the backtests whose time and memory are measured, in years of minute bars; `--years 1 10` "
        "runs two",
    )
    add_json_flag(bench)
    bench.set_defaults(run=_backtest)


def _backtest(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.backtest.measure import bench_backtest

    if arguments.rounds and arguments.rounds < ROUNDS_MIN:
        raise ConfigError(f"--rounds {arguments.rounds}: must be at least {ROUNDS_MIN}, or 0 to skip the comparison")
    bench_backtest(arguments.bars, arguments.rounds, arguments.years, arguments.json, console)
    return 0
