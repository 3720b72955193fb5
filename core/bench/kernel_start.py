"""Measures the time from the command to the end of the first cycle, with and without cached kernels.

Without a cache, the first cycles run in numpy while the kernels compile in the background. The row `start.kernels` is
the compile time that a user would otherwise have waited for.
"""

from __future__ import annotations

import os
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

from core.bench.rows import Row, row_of_pairs
from core.recorder.process import recording_file
from core.recorder.recording import SessionRecording
from core.runtime.module_command import module_command
from core.runtime.session import Session
from kernels import cache

START_TIMEOUT_S = 300


def start_rows(rounds: int) -> Iterator[Row]:
    """Yield the seconds to load the kernels and to finish a default swarm's first cycle, with a full and empty
    cache."""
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
    """Compile or load the kernels in a child process, and return the sum of the times that it reports."""
    done = _run(module_command("kernels.warm"), kernel_cache)
    return sum(float(line.split()[-2]) for line in done.splitlines())


def _first_cycle_s(kernel_cache: Path, session: Path) -> float:
    began_ns = time.time_ns()
    _run(module_command("tui.entry", "run", "--cycles", "1", "--session", str(session)), kernel_cache)
    return first_cycle_s(session, began_ns)


def first_cycle_s(session: Path, began_ns: int) -> float:
    """Return the time from `began_ns` (Unix) to the end of a stopped session's first cycle. Raises RecordingError."""
    with closing(SessionRecording(recording_file(Session(session)), read_only=True)) as recording:
        return (recording.end_of_cycle_ns(1) - began_ns) / 1e9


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
