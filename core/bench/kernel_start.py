"""Measures the time from the command to the end of the first cycle, with and without cached kernels.

Without them the first cycles run in numpy while the kernels are compiled beside them; `start.kernels` is what a user
would have waited for otherwise.
"""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from core.bench.rows import Row, row_of_pairs
from core.runtime.module_command import module_command
from kernels import cache

START_TIMEOUT_S = 300


def start_rows(rounds: int) -> Iterator[Row]:
    """A whole swarm of the default settings, one cycle, its own session each time; s. Cold: an empty cache."""
    warm_s, cold_s, kernels_warm_s, kernels_cold_s = [], [], [], []
    with tempfile.TemporaryDirectory(prefix="tradetui-start-") as folder:
        kept = Path(folder) / "kept"
        kept.mkdir()
        _compile_seconds(kept)
        for turn in range(rounds):
            for side in ("cold", "warm") if turn % 2 else ("warm", "cold"):
                if side == "warm":
                    kernels_warm_s.append(_compile_seconds(kept))
                    warm_s.append(_first_cycle_s(kept, Path(folder) / f"warm-{turn}"))
                    continue
                empty = [Path(folder) / f"{what}-{turn}" for what in ("kernels", "swarm")]
                for directory in empty:
                    directory.mkdir()
                kernels_cold_s.append(_compile_seconds(empty[0]))
                cold_s.append(_first_cycle_s(empty[1], Path(folder) / f"cold-{turn}"))
    yield row_of_pairs("start.kernels", "s", kernels_warm_s, "an empty cache", kernels_cold_s)
    yield row_of_pairs("start.first_cycle", "s", warm_s, "an empty cache", cold_s)


def _compile_seconds(kernel_cache: Path) -> float:
    """What the kernels' own report adds up to."""
    done = _run(module_command("kernels.warm"), kernel_cache)
    return sum(float(line.split()[-2]) for line in done.splitlines())


def _first_cycle_s(kernel_cache: Path, session: Path) -> float:
    result = session.with_suffix(".json")
    flags = ("--cycles", "1", "--session", str(session), "--json", str(result))
    _run(module_command("tui.cli.commands", "run", *flags), kernel_cache)
    measured = json.loads(result.read_text(encoding="utf-8"))
    return float(measured["startup_s"]) + float(measured["wall_s"])


def _run(command: list[str], kernel_cache: Path) -> str:
    environment = os.environ | {cache.VARIABLE: str(kernel_cache)}
    try:
        done = subprocess.run(
            command,
            env=environment,
            capture_output=True,
            text=True,
            check=True,
            timeout=START_TIMEOUT_S,
            encoding="utf-8",
        )
    except subprocess.CalledProcessError as error:
        raise OSError(f"{' '.join(command)} ended with code {error.returncode}: {error.stderr[-400:]}") from error
    return done.stdout
