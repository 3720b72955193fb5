"""What all benchmarks share: measuring the compared variants in turn, and printing and writing the results.

A benchmark is an asynchronous generator. It takes a `Run` and its command's arguments by name, and yields the rows of
each case as soon as it has them. `core.lab.bench_commands` declares the commands.
"""

from __future__ import annotations

import asyncio
import gc
import json
import secrets
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any, TypeVar

import uvloop
from rich.console import Console, RenderableType

from core.lab.bench.rows import Row, table_of
from core.session.process.consoles import remarks
from core.session.store import machine

Key = TypeVar("Key")
Result = TypeVar("Result")
Side = Callable[[], Awaitable[Result]]
"""A variant that a benchmark compares, as a function that takes one measurement."""
Rows = AsyncIterator[Sequence[Row]]


async def alternate(sides: Mapping[Key, Side[Result]], rounds: int, *, warm_up: bool = True) -> dict[Key, list[Result]]:
    """Measure every side once per round, and return each side's results.

    The order rotates from round to round, so that a change in the machine's speed affects all sides alike. With
    `warm_up`, every side first runs once more, and that result is discarded.
    """
    keys = list(sides)
    results: dict[Key, list[Result]] = {key: [] for key in keys}
    for key in keys if warm_up else ():
        await sides[key]()
    for turn in range(rounds):
        first = turn % len(keys)
        for key in keys[first:] + keys[:first]:
            results[key].append(await sides[key]())
    return results


def timed(
    call: Callable[[], object], repeats: int = 1, per: float = 1, clock: Callable[[], float] = time.thread_time
) -> Side[float]:
    """Return a function that runs `call` `repeats` times and returns the mean µs per call, divided by `per`.

    Garbage collection is off while timing. The default clock counts only this thread's CPU time, which other processes
    do not affect.
    """

    async def side() -> float:
        await asyncio.sleep(0)  # Ctrl+C takes effect here.
        gc.disable()
        try:
            began = clock()
            for _ in range(repeats):
                call()
            return (clock() - began) * 1e6 / repeats / per
        finally:
            gc.enable()

    return side


@contextmanager
def scratch() -> Iterator[Path]:
    """Yield a temporary folder."""
    with tempfile.TemporaryDirectory(prefix="tradetui-bench-") as name:
        yield Path(name)


def timestamp() -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%S%z")


@dataclass(slots=True)
class Run:
    """One run of a benchmark. It holds the report's title, settings and details, and prints the report."""

    console: Console
    title: str = ""
    """Title of the table of rows. Without a title, the table is not printed."""
    settings: dict[str, Any] = field(default_factory=dict)
    details: list[RenderableType] = field(default_factory=list)
    """Further results, printed after the table."""
    identity: str = field(default_factory=lambda: f"{timestamp()}/{secrets.token_hex(4)}")
    """The start time and a random suffix. `tradetui bench table` tells runs apart by this text."""

    def say(self, text: str) -> None:
        remarks(self.console).print(text, style="dim")

    def report(self, rows: Sequence[Row], json_file: Path | None) -> None:
        """Print the results, and write the machine, the settings and the rows to `json_file`. Raises OSError."""
        if self.title:
            self.console.print(table_of(self.title, rows))
        for detail in self.details:
            self.console.print(detail)
        if json_file is not None:
            settings = {"taken": timestamp(), "run": self.identity} | self.settings
            document = {"machine": machine(), "settings": settings, "rows": [asdict(row) for row in rows]}
            json_file.write_text(json.dumps(document, indent=1) + "\n", encoding="utf-8")

    def execute(self, benchmark: Rows, json_file: Path | None) -> list[Row]:
        """Run `benchmark`, and print and return its rows. After a failure, the rows so far are still printed."""
        rows: list[Row] = []
        try:
            uvloop.run(collect(benchmark, rows))
        except BaseException:
            if rows:
                self.report(rows, json_file)
            raise
        self.report(rows, json_file)
        return rows


async def collect(benchmark: Rows, rows: list[Row]) -> list[Row]:
    """Append the rows of `benchmark` to `rows` as they arrive, and return that list."""
    try:
        async for case in benchmark:
            rows += case
    except Exception:
        # Ctrl-C also ends a child process for which the benchmark blocks. Report the interrupt, not that failure.
        await asyncio.sleep(0)
        raise
    return rows
