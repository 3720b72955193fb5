"""`tradetui bench all`: measures all of docs/reference/bench.md, in one run that can be interrupted and resumed.

Each finished task is a line in a `.partial` file; a run with the same options on the same machine resumes from there.
"""

from __future__ import annotations

import asyncio
import json
import os
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import uvloop
from rich.console import Console

from core.lab.bench.backtest.measure import bench_backtest
from core.lab.bench.consensus.measure import bench_consensus
from core.lab.bench.harness import Rows, Run, collect, timestamp
from core.lab.bench.latency.measure import OpenVenue, bench_latency
from core.lab.bench.published.comparisons import library_rows, run_task
from core.lab.bench.published.document import FILE_BYTES_MAX
from core.lab.bench.published.plan import BACKTEST_BARS, tasks_of
from core.lab.bench.published.toggles import ALL_ON, KEYS, bench_toggles
from core.lab.bench.rows import ROUNDS_MIN, Row
from core.lab.bench.speed.calls import bench_calls
from core.lab.bench.speed.delays import mode_rows
from core.lab.bench.speed.live_delays import FULL, SHORT, TOGGLES, live_rows
from core.session.store import SessionError, machine
from net.bounded import LimitError, parse_json, read_bytes
from net.storage.files import sync_file

PATTERNS = (1_000, 10_000, 100_000, 1_000_000)
"""Library sizes at which the kernel is timed alone: from about 100,000, a cycle would exceed the heartbeat timeout."""
SHORT_LIMIT_S = 18.5 * 60
"""Time limit of `bench all --short`."""
SHORT_TASK_LIMIT_S = 720.0
"""Leaves time for other tasks if one hangs. A task cannot be resumed, so the longest must fit on a slow machine."""


@dataclass(frozen=True, slots=True)
class Part:
    """One task of `tradetui bench all`. `settings` holds the non-default settings of the task's swarm."""

    measure: Callable[[], Rows]
    settings: Mapping[str, Any] = field(default_factory=dict)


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
        if whole and any(whole[0].get(key) != head.get(key) for key in ("form", "machine")):
            raise SessionError(
                f"{path} was written with different options, packages or hardware: delete the file, or give another "
                "file to --json"
            )
        if whole:
            self.head |= whole[0]
        path.write_text("".join(json.dumps(each) + "\n" for each in [self.head, *whole[1:]]), encoding="utf-8")

    def keep(self, task: str, rows: Sequence[Row], took_s: float, load: float) -> None:
        """Append a finished task and sync the file to disk."""
        entry = {
            "task": task,
            "taken": timestamp(),
            "took_s": round(took_s, 1),
            "load_before": load,
            "rows": [asdict(row) for row in rows],
        }
        with self.path.open("a", encoding="utf-8") as file:
            file.write(json.dumps(entry) + "\n")
            file.flush()
            sync_file(file.fileno())
        self.tasks[task] = entry


def parts_of(short: bool, open_venue: OpenVenue) -> dict[str, Part]:
    """Return the tasks by name, in running order."""
    quiet = Run(Console(quiet=True))

    def consensus() -> Rows:
        """Measure durable decisions per second in batches of 1 and 16, against PySyncObj and etcd if installed."""
        return bench_consensus(
            quiet,
            modes=["raft", "bft"],
            nodes=[4],
            in_flight=[1],
            batch=[1, 16],
            durability=["strict"],
            seconds=0.8 if short else 2.0,
            repetitions=ROUNDS_MIN,
        )

    latency = partial(bench_latency, quiet, open_venue, ROUNDS_MIN, 4 if short else 20, None, "", None)
    live = partial(live_rows, quiet, plan=SHORT if short else FULL, open_venue=open_venue)
    libraries = PATTERNS[:-1] if short else PATTERNS
    keys = [key for key in KEYS if key != ALL_ON]  # The first task compares all on with all off.
    return {
        **{task.name: Part(partial(run_task, task), task.settings) for task in tasks_of(short)},
        **{f"pattern libraries, {count:,}": Part(partial(library_rows, count)) for count in libraries},
        **{f"message delays, {mode}": Part(partial(mode_rows, mode, short)) for mode in ("raft", "auto", "bft")},
        **{f"live delays, {mode}": Part(partial(live, mode)) for mode in TOGGLES},
        "order latency": Part(latency),
        "consensus beside others": Part(consensus),
        **{f"toggle {key} under its condition": Part(partial(bench_toggles, quiet, [key], short)) for key in keys},
        "backtests": Part(partial(bench_backtest, quiet, BACKTEST_BARS, ROUNDS_MIN, ())),
        "Python calls": Part(partial(bench_calls, quiet, [20], 60, 0, None)),
    }


async def _measured(part: Part, limit_s: float | None) -> list[Row]:
    try:
        async with asyncio.timeout(limit_s) as limit:
            return await collect(part.measure(), [])
    except TimeoutError:
        if limit.expired():
            raise SessionError("stopped at the time limit of --short") from None
        raise


def bench_all(short: bool, json_file: Path, only: str, console: Console, parts: Mapping[str, Part]) -> list[str]:
    """Run the unfinished tasks, write `json_file`, and return a message for each failed task.

    `only` selects the tasks whose name contains that text. The next run retries a failed task. Raises SessionError if
    no task matches, or if the file of finished tasks belongs to another run.
    """
    if not any(only in name for name in parts):
        raise SessionError(f"no benchmark task has {only!r} in its name; the tasks are {', '.join(parts)}")
    run, failed, deadline_s = Run(console, "all"), [], time.monotonic() + SHORT_LIMIT_S
    head = {"form": "short" if short else "full", "machine": machine(), "began": timestamp(), "run": run.identity}
    store = BenchStore(json_file.with_name(json_file.name + ".partial"), head)
    chosen = [name for name in parts if only in name and name not in store.tasks]
    for number, name in enumerate(chosen, 1):
        began_s, load = time.monotonic(), round(os.getloadavg()[0], 2)
        if short and began_s > deadline_s:
            failed.append(f"{name}: not started within the time limit of --short")
            continue
        run.say(f"measuring {name} ({number} of {len(chosen)})")
        try:
            rows = uvloop.run(_measured(parts[name], min(deadline_s - began_s, SHORT_TASK_LIMIT_S) if short else None))
        except Exception as error:  # Whatever fails in one task, the others are still worth measuring.
            failed.append(f"{name}: {str(error) or type(error).__name__}")
            run.say(f"failed: {failed[-1]}")
        else:
            store.keep(name, rows, time.monotonic() - began_s, load)
    done = {name: store.tasks[name] for name in parts if name in store.tasks}
    run.identity = store.head["run"]
    run.settings = {
        "form": store.head["form"],
        "began": store.head["began"],
        "tasks": {
            name: {key: entry[key] for key in ("taken", "took_s", "load_before")} | {"settings": parts[name].settings}
            for name, entry in done.items()
        },
        "missing": [name for name in parts if name not in done],
        "interval": "95 %: means of replicates A B B A; of consensus, order statistics over rounds",
    }
    run.report([Row(**row) for entry in done.values() for row in entry["rows"]], json_file)
    if len(done) == len(parts):
        store.path.unlink()
    return failed
