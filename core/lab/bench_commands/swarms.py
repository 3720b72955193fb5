"""The subcommands of `tradetui bench` that measure a trading swarm."""

from __future__ import annotations

import argparse
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from core.commands.arguments import ROUNDS_MIN, Commands, add_command, add_number
from core.commands.settings_flags import add_settings_flags, settings_of
from core.lab.bench_commands.benchmark import Benchmark, measured_by
from core.session.process.output_file import add_json_flag

if TYPE_CHECKING:
    from core.exchanges.local.process import Venue

DEFAULT_CASES: Final = ("20", "500", "pruned", "links", "warm")
CASES: Final = (
    *DEFAULT_CASES,
    "cold",
    "cpu",
    "alone",
    "bft",
    "bft10",
    "bft-links",
    "live",
    "bft-live",
    "latency",
    "monitor",
    "backtest",
)
BLOCK_S_MAX: Final = 10
"""Upper limit of `--seconds`, because a client keeps the records of only a limited number of cycles."""
BARS_MAX: Final = 300
"""Upper limit of `--bars`, because the exchange keeps the arrival times of only a limited number of orders."""
BUNDLED_SYMBOLS: Final = 20
INSTALLATION: Final = "its virtual environment, or the `tradetui` or `python` program in that environment"
_NAME_HELP: Final = "name of the other installation in the results"


def add_bench_timers(subjects: Commands) -> None:
    said = (
        "measure the overhead of timing and exporting spans, and compare the spans' shares of time with sampling "
        "profilers"
    )
    timers = add_command(subjects, "timers", said, example="tradetui bench timers --toggles optimised")
    add_number(
        timers,
        "--replicates",
        12,
        "number of repetitions (each runs four blocks of cycles: span timers on, off, off, on); 6 or more "
        "give confidence intervals",
        low=1,
    )
    add_number(timers, "--block N", 20, "number of trading cycles in each measured block", low=1)
    add_number(
        timers,
        "--seconds",
        10.0,
        "how many seconds to profile the leader with perf (where permitted) and with pyinstrument",
        above=0,
    )
    _add_toggles_flag(timers)
    measured_by(timers, "overhead.timers:bench_timers")


def _add_toggles_flag(parser: argparse.ArgumentParser) -> None:
    text = "optimisation toggles with which the measured swarm runs"
    parser.add_argument("--toggles", default="optimised", help=text)


def add_bench_cycles(subjects: Commands) -> None:
    cycles = add_command(
        subjects,
        "cycles",
        "measure wall time and CPU time per cycle, by size of market, swarm and pattern library",
        example="tradetui bench cycles --instruments 20 100 --nodes 4",
    )
    add_number(cycles, "--instruments N", [20, 100], "numbers of instruments with which to benchmark the cycle", low=1)
    add_number(cycles, "--nodes N", [4], "numbers of nodes with which to benchmark the cycle")
    add_number(cycles, "--patterns N", [1_000], "pattern library sizes with which to benchmark the cycle", low=1)
    others = cycles.add_mutually_exclusive_group()
    others.add_argument(
        "--against",
        metavar="PYTHON",
        help="Python interpreter of another tradetui installation, to be measured alternately with this installation",
    )
    others.add_argument(
        "--qh3",
        action="store_true",
        help="compare the QUIC libraries qh3 (installed with the `fast` extra) and aioquic by measuring them "
        "alternately",
    )
    add_number(
        cycles,
        "--rounds",
        6,
        "number of repetitions; medians are shown, and 6 or more give confidence intervals",
        low=1,
    )
    add_number(cycles, "--seconds", 3.0, "seconds for which each repetition measures a configuration", above=0)
    add_number(cycles, "--load N", 0, "number of CPU-bound processes to run as background load", low=0, high=64)
    _add_toggles_flag(cycles)
    measured_by(cycles, "speed.cycles:bench_cycles")


def add_monitor_bench(subjects: Commands) -> None:
    monitor = add_command(
        subjects,
        "monitor",
        "measure the overhead of an attached monitor, by alternating runs with and without it",
        example="tradetui bench monitor --recorder",
    )
    add_number(
        monitor,
        "--replicates N",
        6,
        "number of repetitions, 6 or more; each has four timed segments, the middle two with the monitor attached",
        low=ROUNDS_MIN,
    )
    monitor.add_argument(
        "--recorder",
        action="store_true",
        help="measure the overhead of recording the session instead of the overhead of the monitor",
    )
    add_number(
        monitor,
        "--soak-s S",
        0.0,
        "run a soak test instead of the comparison: keep the monitor attached for this many seconds",
        low=0,
    )
    add_number(monitor, "--seconds S", 10.0, "length of each timed segment, in seconds", above=0)
    add_json_flag(monitor)
    add_settings_flags(monitor)
    monitor.set_defaults(run=Benchmark("overhead.monitor:bench_monitor", {"settings": settings_of}))


def add_against_bench(subjects: Commands) -> None:
    against = add_command(
        subjects,
        "against",
        "compare cycles per second, CPU time and start-up time with another installation of tradetui",
        example="tradetui bench against ../older/.venv",
    )
    against.add_argument("installation", metavar="PATH", help=f"the other installation: {INSTALLATION}")
    against.add_argument(
        "--cases",
        nargs="+",
        choices=CASES,
        default=list(DEFAULT_CASES),
        metavar="CASE",
        help="what to measure: cycles with `20` or `500` instruments, with 500 and the `pruned` DTW search on "
        "both sides, or over `links` with 4 ms of injected delay; cycles per `cpu` second of swarms that trade at "
        "the same time; start-up with the compiled kernels cached (`warm`) or not (`cold`); "
        "the cycle rate and the time to the fill of "
        "one swarm at a time, with all optimisations (`alone`), or in Byzantine mode with four nodes (`bft`), with ten "
        "(`bft10`), or over 20 ms and 60 ms links (`bft-links`); the message delays from a live bar to the fill, in "
        "auto mode (`live`) or Byzantine mode (`bft-live`); the `latency` from a bar's close to the order; the "
        "`monitor` until it draws a cycle; the `backtest` command",
    )
    add_number(against, "--rounds N", 12, "number of blocks of cycles for each installation", low=ROUNDS_MIN)
    add_number(
        against, "--seconds S", 1.5, "length of the slower installation's blocks, in seconds", above=0, high=BLOCK_S_MAX
    )
    text = "number of fresh starts of each installation, in cases without blocks; 6 or more give confidence intervals"
    add_number(against, "--pairs N", ROUNDS_MIN, text, low=1)
    against.add_argument("--name", default="other installation", help=_NAME_HELP)
    measured_by(against, "speed.against:bench_against", open_venue=lambda given: open_latency_exchange)


def add_latency_bench(subjects: Commands) -> None:
    latency = add_command(
        subjects,
        "latency",
        "measure the time from the close of a bar to the first order at a local exchange, compared with a plain "
        "ccxt.pro loop and other clients",
        example="tradetui bench latency --bars 10",
    )
    latency.add_argument("--against", metavar="PATH", help=f"also measure another installation: {INSTALLATION}")
    latency.add_argument("--name", default="other installation", help=_NAME_HELP)
    latency.add_argument(
        "--nautilus", metavar="PATH", help="also measure NautilusTrader 1.231, installed in this virtual environment"
    )
    add_number(latency, "--rounds N", 6, "number of blocks for each client; 6 or more give confidence intervals", low=1)
    add_number(latency, "--bars N", 20, "number of one-second bars in each block", low=1, high=BARS_MAX)
    text = "number of symbols; any but the default are resampled from the bundled prices"
    add_number(latency, "--symbols N", BUNDLED_SYMBOLS, text, low=2, high=200)
    latency.add_argument("--monitor", action="store_true", help="attach each installation's monitor to its swarm")
    function = "latency.measure:bench_latency"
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
    measured_by(calls, "speed.calls:bench_calls")


def add_idle_bench(subjects: Commands) -> None:
    idle = add_command(
        subjects,
        "idle",
        "measure the CPU time of a swarm that waits for an hourly bar",
        example="tradetui bench idle --monitor",
    )
    idle.add_argument("--against", metavar="PATH", help=f"run another installation at the same time: {INSTALLATION}")
    idle.add_argument("--name", default="other installation", help=_NAME_HELP)
    add_number(idle, "--rounds N", 6, "number of measured periods", low=ROUNDS_MIN)
    add_number(idle, "--seconds S", 10.0, "length of each period, in seconds", low=1)
    idle.add_argument("--monitor", action="store_true", help="attach each installation's monitor to its swarm")
    _add_toggles_flag(idle)
    measured_by(idle, "unattended:bench_idle", open_venue=lambda given: partial(open_latency_exchange, bar="1h"))


def add_memory_bench(subjects: Commands) -> None:
    memory = add_command(
        subjects,
        "memory",
        "trade one-second bars with a monitor attached, and measure the memory of the swarm and of each process",
        example="tradetui bench memory --minutes 10",
    )
    add_number(memory, "--minutes M", 60.0, "length of the run; memory is compared at its middle and its end", above=0)
    memory.add_argument("--pace", help="trade the bundled prices at this pace instead, such as `3/s`")
    _add_toggles_flag(memory)
    measured_by(memory, "unattended:bench_memory", open_venue=lambda given: open_latency_exchange)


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
