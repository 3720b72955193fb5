"""Measures toggles under their conditions, with the experiments of `bench all` and the cases of `bench quic`."""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from rich.console import Console

from core.bench.all_run import run_task
from core.bench.quic import BAD_LINK, PACED_PER_S, multiplexing, reconnect_row
from core.bench.rows import ROUNDS_MIN, Row, table_of, write_rows
from core.bench.toggles.conditions import IN_A_SWARM, task_of
from core.runtime.consoles import remarks

KEYS: Final = (*IN_A_SWARM, "x", "z")
SLOW_LINK: Final = "delay=20ms"
ROUNDS_FULL: Final = 11


async def rows_of(key: str, short: bool, console: Console) -> list[Row]:
    """Measure one toggle. Raises SessionError or ClusterError if a process fails."""
    if key in IN_A_SWARM:
        return await run_task(task_of(key, short), lambda doing, at: None)
    rounds = ROUNDS_MIN if short else ROUNDS_FULL
    with tempfile.TemporaryDirectory(prefix="tradetui-bench-") as folder:
        if key == "z":
            row = await reconnect_row(Path(folder), rounds, SLOW_LINK)
            return [replace(row, name=f"z: first response after a restart, {SLOW_LINK}")]
        rows = await multiplexing(Path(folder), rounds, console)
    condition = f"{PACED_PER_S:g} rounds/s, {BAD_LINK}"
    return [replace(row, name=f"x: {row.name.rpartition('_')[2]} of a round, {condition}") for row in rows]


async def bench_toggles(keys: Sequence[str], short: bool, json_file: Path | None, console: Console) -> None:
    """Measure the toggles and print the table, also after a failure. Raises what `rows_of` raises, and OSError."""
    rows: list[Row] = []
    try:
        for number, key in enumerate(keys, 1):
            remarks(console).print(f"measuring toggle {key} ({number} of {len(keys)})", style="dim")
            rows += await rows_of(key, short, remarks(console))
    finally:
        if rows:
            console.print(
                table_of("Speed-up of each toggle (above 1: faster when on); delays and loss are injected", rows)
            )
            if json_file is not None:
                write_rows(json_file, {"form": "short" if short else "full", "keys": list(keys)}, rows)
