"""`tradetui bench kernels`."""

from __future__ import annotations

import argparse
import os
import sys
from pathlib import Path
from typing import Final

from rich.console import Console

from core.commands.arguments import ROUNDS_MIN, Commands, add_number
from core.runtime.consoles import print_error
from core.runtime.output_file import add_json_flag

GROUPS: Final = ("batch", "nearest", "topk", "sliding", "pair", "path", "subsequence", "risk")

ONE_THREAD: Final = ("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS")
"""Environment variables that limit numpy's matrix products to one thread; the default is one thread per core."""


def add_kernel_bench(subjects: Commands) -> None:
    kernels = subjects.add_parser(
        "kernels",
        help="compare tradetui's dynamic time warping (DTW) and risk kernels with other libraries, on one core",
    )
    kernels.add_argument(
        "--groups",
        nargs="+",
        choices=(*GROUPS, "start"),
        default=list(GROUPS),
        metavar="GROUP",
        help=f"which kernels to measure: {', '.join(GROUPS)}; or `start`, which measures the start-up of whole swarms "
        "and takes minutes",
    )
    add_number(kernels, "--rounds", 15, "number of interleaved measurement rounds, at least 6; their medians are shown")
    kernels.add_argument(
        "--no-python", action="store_true", help="skip the plain Python version of the kernels, which takes minutes"
    )
    kernels.add_argument(
        "--aeon-python",
        type=Path,
        metavar="PYTHON",
        help="Python interpreter of a separate environment with the library aeon to compare with (aeon pins its "
        "own numba version)",
    )
    add_json_flag(kernels)
    kernels.set_defaults(run=run_kernel_bench)


def run_kernel_bench(arguments: argparse.Namespace, console: Console) -> int:
    """Run the benchmark. Return exit code 1 if results disagree or aeon's process fails, 2 for too few rounds."""
    if any(os.environ.get(name) != "1" for name in ONE_THREAD):
        # numpy reads these variables on import and may already be imported, so re-execute this process.
        environment = os.environ | dict.fromkeys(ONE_THREAD, "1")
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], environment)
    from core.bench.kernels import bench_kernels
    from core.bench.rows import DisagreementError

    if arguments.rounds < ROUNDS_MIN:
        print_error(f"--rounds {arguments.rounds}: must be at least {ROUNDS_MIN}", console)
        return 2
    try:
        bench_kernels(
            arguments.groups, arguments.rounds, not arguments.no_python, arguments.aeon_python, arguments.json, console
        )
    except (DisagreementError, OSError) as error:
        print_error(error, console)
        return 1
    return 0
