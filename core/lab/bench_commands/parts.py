"""The subcommands of `tradetui bench` that measure one part of tradetui, without a trading swarm."""

from __future__ import annotations

from core.commands.arguments import Commands, InRange, add_command, add_number
from core.lab.bench_commands.benchmark import measured_by


def add_consensus_bench(subjects: Commands) -> None:
    consensus = add_command(
        subjects,
        "consensus",
        "measure consensus decisions per second and latency, on real processes over QUIC",
        example="tradetui bench consensus --nodes 4",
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
    add_number(
        consensus,
        "--failovers N",
        0,
        "also kill the leader N times in each consensus mode, and measure the time until the next decision",
        low=0,
    )
    measured_by(consensus, "core.lab.bench.consensus.measure:bench_consensus")


def add_backtest_bench(subjects: Commands) -> None:
    bench = add_command(
        subjects,
        "backtest",
        "compare backtests with backtesting.py and vectorbt, and measure time and memory on years of minute bars",
        example="tradetui bench backtest --json backtest.json",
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
        "number of repetitions in the speed comparison with backtesting.py, at least 6; 0 skips the comparison",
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
    measured_by(bench, "core.lab.bench.backtest.measure:bench_backtest")
