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

from core.commands.bench.rounds import check_rounds
from core.commands.usage.parser import Commands
from core.runtime.consoles import print_error, remarks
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


def add_speed_benches(subjects: Any) -> None:
    """Add `tradetui bench calls`, `against`, `latency` and `probe`."""
    _add_calls(subjects)
    _add_against(subjects)
    _add_latency(subjects)
    _add_probe(subjects)


def _add_name(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--name", default="other installation", help="name of the other installation in the results")


def _add_against(subjects: Any) -> None:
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
    against.add_argument(
        "--rounds", type=int, default=12, metavar="N", help="number of blocks of cycles for each installation"
    )
    against.add_argument(
        "--seconds", type=float, default=1.5, metavar="S", help="length of the slower installation's blocks, in seconds"
    )
    _add_name(against)
    add_json_flag(against)
    against.set_defaults(run=_against)


def _add_latency(subjects: Any) -> None:
    latency = subjects.add_parser(
        "latency",
        help="measure the time from the close of a bar to the first order at a local exchange, compared with a plain "
        "ccxt.pro loop and other clients",
    )
    latency.add_argument("--against", metavar="PATH", help=f"also measure another installation: {INSTALLATION}")
    _add_name(latency)
    latency.add_argument(
        "--nautilus", metavar="PATH", help="also measure NautilusTrader 1.231, installed in this virtual environment"
    )
    latency.add_argument(
        "--rounds",
        type=int,
        default=6,
        metavar="N",
        help="number of blocks for each client; 6 or more give confidence intervals",
    )
    latency.add_argument("--bars", type=int, default=20, metavar="N", help="number of one-second bars in each block")
    add_json_flag(latency)
    latency.set_defaults(run=_latency)


def _add_calls(subjects: Any) -> None:
    calls = subjects.add_parser(
        "calls", help="count Python calls and CPU time per cycle in each process, with all optimisations on"
    )
    calls.add_argument(
        "--instruments", nargs="+", type=int, default=[20], metavar="N", help="market sizes to measure, in instruments"
    )
    calls.add_argument("--cycles", type=int, default=60, metavar="N", help="number of cycles to count")
    calls.add_argument(
        "--top", type=int, default=10, metavar="N", help="how many files and functions to list for each process"
    )
    calls.add_argument("--of", metavar="PATH", help=f"measure another installation instead: {INSTALLATION}")
    add_json_flag(calls)
    calls.set_defaults(run=_calls)


def _add_probe(subjects: Any) -> None:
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
    probe.add_argument("--rounds", type=int, default=20, metavar="N", help="number of runs of each variant")
    probe.add_argument(
        "--seconds", type=float, default=0.5, metavar="S", help="approximate length of a run, in seconds"
    )
    add_json_flag(probe)
    probe.set_defaults(run=_probe)


def _probe(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.probe import cost

    check_rounds(arguments.rounds)
    if not 0 < arguments.seconds <= BLOCK_S_MAX:
        raise ConfigError(f"--seconds {arguments.seconds:g}: must be above 0 and at most {BLOCK_S_MAX}")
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

    if min(arguments.instruments) < 1 or arguments.cycles < 2 or arguments.top < 0:
        raise ConfigError("--instruments must be at least 1, --cycles at least 2, and --top at least 0")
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

    check_rounds(arguments.rounds)
    if not 0 < arguments.seconds <= BLOCK_S_MAX:
        raise ConfigError(f"--seconds {arguments.seconds:g}: must be above 0 and at most {BLOCK_S_MAX}")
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

    if arguments.rounds < 1 or not 1 <= arguments.bars <= BARS_MAX:
        raise ConfigError(f"--rounds must be at least 1, and --bars must be 1 to {BARS_MAX}")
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
    """Add `tradetui bench backtest`."""
    bench = subjects.add_parser(
        "backtest",
        help="compare backtest speed with backtesting.py, and measure time and memory on years of minute bars",
    )
    bench.add_argument(
        "--bars",
        type=int,
        default=20_000,
        metavar="N",
        help="number of bars per instrument in the speed comparison with backtesting.py",
    )
    bench.add_argument(
        "--rounds",
        type=int,
        default=6,
        help="number of rounds in the speed comparison with backtesting.py, at least 6; 0 skips the comparison",
    )
    bench.add_argument(
        "--years",
        nargs="*",
        type=float,
        default=[1.0],
        metavar="Y",
        help="lengths of the backtests whose time and memory are measured, in years of minute bars; `--years 1 10` "
        "runs two",
    )
    add_json_flag(bench)
    bench.set_defaults(run=_backtest)


def _backtest(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.backtest.measure import bench_backtest
    from core.bench.rows import ROUNDS_MIN, DisagreementError

    if arguments.rounds and arguments.rounds < ROUNDS_MIN:
        raise ConfigError(f"--rounds {arguments.rounds}: must be at least {ROUNDS_MIN}, or 0 to skip the comparison")
    if not 1_000 <= arguments.bars <= 500_000 or not all(0.01 <= years <= 20 for years in arguments.years):
        raise ConfigError("bench backtest needs --bars of 1,000 to 500,000, and --years of 0.01 to 20")
    try:
        bench_backtest(arguments.bars, arguments.rounds, arguments.years, arguments.json, console)
    except DisagreementError as error:
        print_error(error, console)
        return 1
    return 0
