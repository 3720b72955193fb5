"""`tradetui bench all`: measures everything that docs/bench.md shows, in one run that can be interrupted and resumed.

Each finished task is a line in a `.partial` file; a run with the same options on the same machine resumes from there.
"""

from __future__ import annotations

import asyncio
import json
import os
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn

from core.bench.all_plan import Task, tasks_of
from core.bench.all_run import Say, library_row, run_task
from core.bench.consensus import bench_consensus, cases_of
from core.bench.published import FILE_BYTES_MAX
from core.bench.rows import Row, table_of, write_rows
from core.runtime.consoles import remarks
from core.runtime.session import SessionError, machine
from net.bounded import LimitError, parse_json, read_bytes
from net.storage.files import sync_file

PEERS = "consensus beside others"
KERNELS = "pattern libraries"
PATTERNS = (1_000, 10_000, 100_000, 1_000_000)
"""Library sizes at which the kernel is timed alone: from about 100,000, a cycle would exceed the heartbeat timeout."""
Work = Callable[[Say], Awaitable[list[Row]]]


class BenchStore:
    """The file of finished tasks: a JSON header line that identifies the run, then one JSON line per task."""

    def __init__(self, path: Path, head: Mapping[str, Any]) -> None:
        """Load the tasks finished so far. Raises SessionError if the file is invalid or belongs to another run."""
        self.path = path
        self.tasks: dict[str, dict[str, Any]] = {}
        self.head = dict(head)
        try:
            lines = read_bytes(path, FILE_BYTES_MAX, "benchmark results").splitlines(keepends=True)
            # Drop a line that a crash left incomplete; its task is measured again.
            whole = [dict(parse_json(line, path)) for line in lines if line.endswith(b"\n")]
            self.tasks = {each["task"]: each for each in whole[1:]}
        except FileNotFoundError:
            whole = []
        except (ValueError, KeyError, TypeError) as error:
            cause = error if isinstance(error, LimitError) else f"{path} was not written by `tradetui bench all`"
            raise SessionError(f"{cause}: delete the file, or give another file to --json") from None
        if whole and {**whole[0], "began": ""} != {**self.head, "began": ""}:
            raise SessionError(
                f"{path} was written with different options, packages or hardware: delete the file, or give another "
                "file to --json"
            )
        if whole:
            self.head = whole[0]
        path.write_text("".join(json.dumps(each) + "\n" for each in [self.head, *whole[1:]]), encoding="utf-8")

    def keep(self, task: str, rows: Sequence[Row], took_s: float, load: float) -> None:
        """Append a finished task and sync the file to disk."""
        entry = {
            "task": task,
            "taken": time.strftime("%Y-%m-%dT%H:%M:%S%z"),
            "took_s": round(took_s, 1),
            "load_before": load,
            "rows": [asdict(row) for row in rows],
        }
        with self.path.open("a", encoding="utf-8") as file:
            file.write(json.dumps(entry) + "\n")
            file.flush()
            sync_file(file.fileno())
        self.tasks[task] = entry

    def rows(self) -> list[Row]:
        return [Row(**row) for entry in self.tasks.values() for row in entry["rows"]]


def works_of(short: bool, json_file: Path, console: Console) -> dict[str, Work]:
    """Return the function that runs each task, keyed by task name, in running order."""

    def of(task: Task) -> Work:
        return lambda say: run_task(task, say)

    found: dict[str, Work] = {task.name: of(task) for task in tasks_of(short)}
    found[KERNELS] = lambda say: asyncio.to_thread(_libraries, PATTERNS[:-1] if short else PATTERNS, say)
    found[PEERS] = lambda say: _beside_peers(short, json_file.with_suffix(".consensus.json"), say)
    return found


def _libraries(counts: Sequence[int], say: Say) -> list[Row]:
    """Time the pruned kernel against the SIMD batch on one cycle's 20 windows, for each library size in `counts`."""
    rows = []
    for number, count in enumerate(counts):
        say(f"{count:,}", number / len(counts))
        rows.append(library_row(count))
    return rows


async def _beside_peers(short: bool, scratch: Path, say: Say) -> list[Row]:
    """Measure durable decisions per second in batches of 1 and 16, against PySyncObj and etcd if installed."""
    say("rounds", 0.0)
    cases = cases_of(["RAFT", "BFT"], [4], [1], [1, 16], [True], False)
    try:
        await bench_consensus(cases, 6, 0.8 if short else 2.0, 0, scratch, Console(quiet=True))
        return [Row(**row) for row in json.loads(scratch.read_text(encoding="utf-8"))["rows"]]
    finally:
        scratch.unlink(missing_ok=True)


async def bench_all(
    short: bool, json_file: Path, only: str, console: Console, works: Mapping[str, Work] | None = None
) -> tuple[list[Row], list[str]]:
    """Run the unfinished tasks and write `json_file`. Return its rows and a message for each failed task.

    `only` selects the tasks whose name contains that text. The next run retries a failed task. Raises SessionError if
    no task matches, or if the file of finished tasks belongs to another run.
    """
    works = works_of(short, json_file, console) if works is None else works
    chosen = {name: work for name, work in works.items() if only in name}
    if not chosen:
        raise SessionError(f"no benchmark task has {only!r} in its name; the tasks are {', '.join(works)}")
    head = {"form": "short" if short else "full", "machine": machine(), "began": time.strftime("%Y-%m-%dT%H:%M:%S%z")}
    store = BenchStore(json_file.with_name(json_file.name + ".partial"), head)
    failed = []
    columns = (TextColumn("{task.description}", markup=False), BarColumn(), MofNCompleteColumn(), TimeElapsedColumn())
    with Progress(*columns, console=remarks(console)) as progress:
        whole = progress.add_task("tasks", total=len(chosen), completed=sum(name in store.tasks for name in chosen))
        for name, work in chosen.items():
            if name in store.tasks:
                continue
            part = progress.add_task(name, total=100)

            def say(doing: str, at: float, name: str = name, part: Any = part) -> None:
                progress.update(part, completed=round(at * 100), description=f"{name}: {doing}")

            began, load = time.monotonic(), round(os.getloadavg()[0], 2)
            try:
                rows = await work(say)
            except (SessionError, RuntimeError, OSError, ValueError) as error:
                failed.append(f"{name}: {error}")
            else:
                store.keep(name, rows, time.monotonic() - began, load)
            progress.remove_task(part)
            progress.advance(whole)
    # Sort into the plan's order, which may differ from the order of completion.
    store.tasks = {name: store.tasks[name] for name in works if name in store.tasks}
    rows = store.rows()
    write_rows(json_file, _settings(store, works), rows)
    console.print(table_of("all", rows))
    if len(store.tasks) == len(works):
        store.path.unlink()
    return rows, failed


def _settings(store: BenchStore, works: Mapping[str, Work]) -> dict[str, Any]:
    """Describe the run, with each swarm's non-default settings, because a row's name shows only the main one."""
    changed = {task.name: task.settings for task in tasks_of(store.head["form"] == "short")}
    return {
        "form": store.head["form"],
        "began": store.head["began"],
        "tasks": {
            name: {key: entry[key] for key in ("taken", "took_s", "load_before")} | {"settings": changed.get(name, {})}
            for name, entry in store.tasks.items()
        },
        "missing": [name for name in works if name not in store.tasks],
        "interval": "95 %: typical values of replicates A B B A; of consensus, order statistics over rounds",
    }


def run_bench_all(short: bool, json_file: Path, only: str, console: Console) -> tuple[list[Row], list[str]]:
    """Run `bench_all` in a new event loop."""
    return asyncio.run(bench_all(short, json_file, only, console))
