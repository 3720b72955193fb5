"""`tradetui bench calls`."""

from __future__ import annotations

import argparse
import asyncio
import shutil
from pathlib import Path
from typing import Any

from rich.console import Console

from core.runtime.output_file import add_json_flag
from core.runtime.settings import ConfigError

INSTALLATION = "its virtual environment, or the `tradetui` or `python` program in that environment"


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
    raise ConfigError(f"{installation} is not an installation of tradetui: give {INSTALLATION}")


def add_speed_benches(subjects: Any) -> None:
    """Add `tradetui bench calls`."""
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


def _calls(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.rows import write_rows
    from core.bench.speed.calls import count_calls, print_costs, rows_of

    if min(arguments.instruments) < 1 or arguments.cycles < 2 or arguments.top < 0:
        raise ConfigError("--instruments must be at least 1, --cycles at least 2, and --top at least 0")
    python = None if arguments.of is None else python_of(arguments.of)
    rows = []
    for instruments in arguments.instruments:
        costs, orders = asyncio.run(count_calls(python, instruments, arguments.cycles, {"toggles": "optimised"}))
        print_costs(instruments, costs, orders, arguments.top, console)
        rows += rows_of(instruments, costs, orders)
    if arguments.json is not None:
        write_rows(arguments.json, {"cycles": arguments.cycles}, rows)
    return 0
