"""The subcommands of `tradetui bench` that measure a trading swarm."""

from __future__ import annotations

import argparse
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from core.commands.arguments import Commands, add_command, add_number
from core.lab.bench_commands.benchmark import measured_by

if TYPE_CHECKING:
    from core.exchanges.local.process import Venue
BARS_MAX: Final = 300
"""Upper limit of `--bars`, because the exchange keeps the arrival times of only a limited number of orders."""
BUNDLED_SYMBOLS: Final = 20
INSTALLATION: Final = "its virtual environment, or the `tradetui` or `python` program in that environment"
NAME_HELP: Final = "name of the other installation in the results"


def add_latency_bench(subjects: Commands) -> None:
    latency = add_command(
        subjects,
        "latency",
        "measure the time from the close of a bar to the first order at a local exchange, compared with a plain "
        "ccxt.pro loop and other clients",
        example="tradetui bench latency --bars 10",
    )
    latency.add_argument("--against", metavar="PATH", help=f"also measure another installation: {INSTALLATION}")
    latency.add_argument("--name", default="other installation", help=NAME_HELP)
    latency.add_argument(
        "--nautilus", metavar="PATH", help="also measure NautilusTrader 1.231, installed in this virtual environment"
    )
    add_number(latency, "--rounds N", 6, "number of blocks for each client; 6 or more give confidence intervals", low=1)
    add_number(latency, "--bars N", 20, "number of one-second bars in each block", low=1, high=BARS_MAX)
    text = "number of symbols; any but the default are resampled from the bundled prices"
    add_number(latency, "--symbols N", BUNDLED_SYMBOLS, text, low=2, high=200)
    latency.add_argument("--monitor", action="store_true", help="attach each installation's monitor to its swarm")
    function = "core.lab.bench.latency.measure:bench_latency"
    measured_by(latency, function, open_venue=lambda given: partial(open_latency_exchange, symbols=given.symbols))


def add_calls_bench(subjects: Commands) -> None:
    calls = add_command(
        subjects,
        "calls",
        "count Python calls and CPU time per cycle in each process, with all optimisations on",
        example="tradetui bench calls --top 5",
    )
    add_number(calls, "--instruments N", [20], "market sizes to measure, in instruments", low=1)
    add_number(calls, "--cycles N", 60, "number of cycles to count", low=2)
    add_number(calls, "--top N", 10, "how many files and functions to list for each process", low=0)
    calls.add_argument("--of", metavar="PATH", help=f"measure another installation instead: {INSTALLATION}")
    measured_by(calls, "core.lab.bench.speed.calls:bench_calls")


def open_latency_exchange(folder: Path, ed25519: bool, symbols: int = BUNDLED_SYMBOLS, bar: str = "1s") -> Venue:
    """Create the exchange of `tradetui exchange --bar BAR`, at which the benchmarks of live markets trade."""
    from core.commands.exchange import add_exchange_command, open_exchange
    from core.lab.bench.resampled import with_resampled
    from core.market.load import load_market

    parser = argparse.ArgumentParser()
    add_exchange_command(parser.add_subparsers())
    arguments = parser.parse_args(["exchange", "--bar", bar, "--fees-in", "quote", *["--ed25519"] * ed25519])
    if symbols != BUNDLED_SYMBOLS:
        folder.mkdir(parents=True, exist_ok=True)
        arguments.data = with_resampled({}, folder, symbols, 0)["data"]
        arguments.weights = "600000/1m"  # Binance's limit would delay the nodes' requests for each symbol's history.
    return open_exchange(load_market(arguments.data), arguments, folder)
