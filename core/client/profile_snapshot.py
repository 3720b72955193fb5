"""Writes the export folder of the key `e`: the cycle's profile, the spans, the toggles and a screenshot.

After an experiment it holds a pair: the profile under both sets of toggles, with the cost of each function and wait per
decision.
"""

from __future__ import annotations

import csv
import json
import re
import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Any, Protocol

from core.analysis.experiment_run import ToggledSwarm, put_back
from core.analysis.statistics import in_condition, is_current, span_summary, under
from core.client.profile.gathered import SUMMARY_FILE
from core.client.slow_cycle_trace import SLOW_CYCLES_FILE, slow_cycle_trace
from core.model.records import CycleRecord, SwarmSnapshot
from core.model.toggles import Toggles, in_words
from core.runtime.plain_text import as_cell
from core.runtime.session import machine
from core.runtime.settings import Settings
from core.runtime.waiting import wait_until
from core.tracing.stacks import self_times_us

SETTLED_CYCLES = 10

SETTLE_TIMEOUT_S = 60.0


@dataclass(frozen=True, slots=True)
class FunctionCost:
    """Self time of one function in each of two profiles, in µs per committed decision."""

    function: str
    first_us: float
    second_us: float

    @property
    def change_us(self) -> float:
        return self.second_us - self.first_us


@dataclass(frozen=True, slots=True)
class LeaderProfile:
    """A profile of the cycle: its files, and the number of decisions for which its time stands."""

    toggles: Toggles
    files: dict[str, bytes]
    decisions: int


@dataclass(frozen=True, slots=True)
class PairDiff:
    """The difference between two profiles. `functions` is sorted by the size of the change, largest first."""

    first: Toggles
    second: Toggles
    first_decisions: int
    second_decisions: int
    functions: tuple[FunctionCost, ...]

    @property
    def total_us(self) -> tuple[float, float]:
        """The total time of each profile, including waits, in µs per decision."""
        return sum(f.first_us for f in self.functions), sum(f.second_us for f in self.functions)


class ProfiledSwarm(ToggledSwarm, Protocol):
    """The part of a swarm client that `take_pair` needs."""

    @property
    def cycles(self) -> Sequence[CycleRecord]: ...

    async def profile(self, seconds: float) -> dict[str, Any]: ...


def difference(first: LeaderProfile, second: LeaderProfile) -> PairDiff:
    """Compare two profiles by function. Raises ValueError if either has no decisions or no stacks."""
    costs = []
    for letter, side in (("A", first), ("B", second)):
        if side.decisions < 1:
            raise ValueError(
                f"cannot compare the A/B profiles: the swarm committed no decision during profile {letter}; try again "
                "while the swarm trades"
            )
        if "profile.folded" not in side.files:
            raise ValueError("profiling failed: the profile has no stacks (samples of the call stack)")
        costs.append({name: us / side.decisions for name, us in self_times_us(side.files["profile.folded"]).items()})
    names = costs[0].keys() | costs[1].keys()
    functions = [FunctionCost(name, costs[0].get(name, 0.0), costs[1].get(name, 0.0)) for name in names]
    functions.sort(key=lambda each: (-abs(each.change_us), each.function))
    return PairDiff(first.toggles, second.toggles, first.decisions, second.decisions, tuple(functions))


async def take_pair(
    swarm: ProfiledSwarm, first: Toggles, second: Toggles, seconds: float, tell: Callable[[str], None]
) -> tuple[LeaderProfile, LeaderProfile]:
    """Profile the cycle for `seconds` under `first` and then under `second`, and always restore the toggles.

    `tell` receives a message if they cannot be restored. Raises TimeoutError if the swarm does not settle under either
    set of toggles; errors of `swarm` propagate.
    """
    before = swarm.snapshot().toggles
    try:
        sides = [await _side(swarm, toggles, seconds) for toggles in (first, second)]
    finally:
        await put_back(swarm, before, tell)
    return sides[0], sides[1]


async def _side(swarm: ProfiledSwarm, toggles: Toggles, seconds: float) -> LeaderProfile:
    answer = await swarm.set_toggles(toggles)
    if not await wait_until(lambda: _settled(swarm.cycles, toggles), SETTLE_TIMEOUT_S, 0.05):
        raise TimeoutError(
            f"the swarm did not complete {SETTLED_CYCLES} cycles with toggles {toggles.label()} within"
            f" {SETTLE_TIMEOUT_S:g} s; the swarm's response to the switch: {answer}"
        )
    reply = await swarm.profile(seconds)
    return LeaderProfile(toggles, reply["files"], int(reply["decisions"]))


def _settled(cycles: Sequence[CycleRecord], toggles: Toggles) -> bool:
    latest = list(islice(reversed(cycles), SETTLED_CYCLES))
    return len(latest) == SETTLED_CYCLES and all(record.toggles == toggles for record in latest)


def write_pair(folder: Path, first: LeaderProfile, second: LeaderProfile, diff: PairDiff) -> None:
    """Write the profiles to the folders `a` and `b`, and `diff.csv`. Raises OSError, or ValueError for a bad name."""
    for name, side in (("a", first), ("b", second)):
        (folder / name).mkdir(parents=True)
        for file, data in side.files.items():
            if not FILE_NAME.fullmatch(file):
                raise ValueError(f"the node sent a file named {file!r}, which is not a valid name for a profile file")
            (folder / name / file).write_bytes(data)
        toggles = {"toggles": side.toggles.as_dict(), "label": side.toggles.label(), "decisions": side.decisions}
        (folder / name / "toggles.json").write_text(json.dumps(toggles, indent=1) + "\n", encoding="utf-8")
    with (folder / "diff.csv").open("w", newline="", encoding="utf-8") as file_:
        writer = csv.writer(file_)
        writer.writerow(["function", "a_self_us_per_decision", "b_self_us_per_decision", "b_minus_a_us"])
        for each in diff.functions:
            writer.writerow([each.function, each.first_us, each.second_us, each.change_us])
    sides = " and ".join(f"`{name}/` with {in_words(side.toggles)}" for name, side in (("a", first), ("b", second)))
    write_index(folder, f"The cycle was profiled twice: {sides}.")


INDEX_FILE = "README.md"
_OPENED_BY = {
    "profile.html": ("where the cycle spends its time, as a tree to unfold", "a browser"),
    "profile.speedscope.json": ("the same as a flame graph", "<https://www.speedscope.app>: drop the file there"),
    "profile.txt": ("the same as text", "any editor"),
    "profile.folded": ("the same as folded stacks", "`flamegraph.pl`, `inferno-flamegraph`"),
    "profile.pyisession": ("the same in pyinstrument's format", "`pyinstrument --load FILE`"),
    "diff.csv": ("what each function and wait costs in `a` and in `b`, µs per decision", "a spreadsheet"),
    SUMMARY_FILE: ("the cycle's time with and without sampling, and who was not sampled", "any editor"),
    "processes.html": ("all the work of each process, also off the cycle's path", "a browser"),
    "processes.folded": ("the same as folded stacks", "`flamegraph.pl`, `inferno-flamegraph`, speedscope"),
    "processes.pyisession": ("the same in pyinstrument's format", "`pyinstrument --load FILE`"),
    "screen.svg": ("a screenshot of the monitor", "a browser"),
    "trace.json": ("the last cycles on one time axis, with every process", "<https://ui.perfetto.dev>"),
    SLOW_CYCLES_FILE: ("slow and usual cycles, with causes and critical paths", "<https://ui.perfetto.dev>"),
    "spans.csv": ("how long each part of a cycle takes", "a spreadsheet"),
    "spans.parquet": ("the same table", "DuckDB, pandas, Polars"),
    "toggles.json": ("which optimisations were on", "any editor"),
    "details.json": ("the session, its settings and the machine", "any editor"),
    "results.md": ("what each key did, as on screen 2", "any editor"),
    "results.csv": ("the same table, with the numbers of the measured cycles", "a spreadsheet"),
}
"""For each file of a snapshot, its contents and the program that opens it, in recommended reading order."""


def write_index(folder: Path, about: str) -> None:
    """Write a README that lists the known files in `folder`, with the program that opens each."""
    files = sorted(path.relative_to(folder) for path in folder.rglob("*") if path.name in _OPENED_BY)
    files.sort(key=lambda path: list(_OPENED_BY).index(path.name))
    rows = map(_index_row, files)
    lines = ["# Profile snapshot", "", about, "", "| file | what it holds | opens with |", "|---|---|---|", *rows]
    (folder / INDEX_FILE).write_text("\n".join(lines) + "\n", encoding="utf-8")


def add_to_index(folder: Path, names: Sequence[str]) -> None:
    """List further known files in the README of `folder`. Raises OSError."""
    with (folder / INDEX_FILE).open("a", encoding="utf-8") as index:
        index.writelines(f"{_index_row(Path(name))}\n" for name in names)


def _index_row(path: Path) -> str:
    return f"| `{path.as_posix()}` | {' | '.join(_OPENED_BY[path.name])} |"


FILE_NAME = re.compile(r"[a-z0-9][a-z0-9._-]{0,63}")


def why_unwritable(directory: Path) -> str:
    """Return why no export can be written below `directory`, which need not exist; empty if one can."""
    try:
        existing = next(each for each in (directory, *directory.absolute().parents) if each.exists())
        with tempfile.TemporaryFile(dir=existing, buffering=0) as file:
            file.write(b"\0")
    except OSError as error:
        return error.strerror or str(error)
    return ""


def new_export_folder(directory: Path, suffix: str) -> Path:
    """Create a folder below `directory` that is named after the current time and ignored by git. Raises OSError."""
    folder = directory / f"{time.strftime('%Y%m%d-%H%M%S')}-{suffix}"
    folder.mkdir(parents=True)
    (folder / ".gitignore").write_text("# Written by tradetui. Delete this file to commit the folder.\n*\n", "utf-8")
    return folder


def write_export(
    directory: Path, snapshot: SwarmSnapshot, settings: Settings | None, svg: str, files: dict[str, bytes]
) -> Path:
    """Write a snapshot to a new folder below `directory`, and return that folder.

    A profiled program has no `settings`. `files` came from another process and must have plain names. Raises ValueError
    for any other name, OSError if the folder cannot be written.
    """
    for name in files:
        if not FILE_NAME.fullmatch(name):
            raise ValueError(f"the node sent a file named {name!r}, which is not a valid name for a profile file")
    folder = new_export_folder(directory, f"cycle-{snapshot.cycles_total}")
    for name, data in files.items():
        (folder / name).write_bytes(data)
    (folder / "screen.svg").write_text(svg, encoding="utf-8")
    toggles = {"toggles": snapshot.toggles.as_dict(), "label": snapshot.toggles.label()}
    details = {"session": snapshot.session, "captions": snapshot.captions, "cycles": snapshot.cycles_total}
    about = f"Cycle {snapshot.cycles_total:,}"
    if (program := snapshot.program) is None:
        (folder / "toggles.json").write_text(json.dumps(toggles, indent=1) + "\n", encoding="utf-8")
        details |= {"market": snapshot.market, "leader": snapshot.leader}
        details["settings"] = {} if settings is None else settings.model_dump()
        about += f", optimisations: {in_words(snapshot.toggles)}"
    else:
        details |= {"command": program.command, "switches": program.loop.in_words(snapshot.toggles)}
    details["machine"] = machine()
    (folder / "details.json").write_text(json.dumps(details, indent=1) + "\n", encoding="utf-8")
    write_spans(folder / "spans.csv", snapshot)
    if any(is_current(record, snapshot) for record in snapshot.cycles):
        write_spans_parquet(folder / "spans.csv", folder / "spans.parquet")
    if snapshot.traced:
        (folder / SLOW_CYCLES_FILE).write_text(slow_cycle_trace(snapshot.traced), encoding="utf-8")
    else:
        about += f". There is no `{SLOW_CYCLES_FILE}`, because no cycle had been traced"
    write_index(folder, f"{about}.")
    return folder


def write_spans_parquet(csv_file: Path, path: Path) -> None:
    """Convert the CSV table of spans to Parquet. Raises duckdb.Error if it cannot be written."""
    from core.market import sql  # Imports DuckDB, which commands that write no snapshot do not need.

    source, target = sql.input_file(csv_file), sql.output_file(path)
    with sql.connect(reads=[csv_file], writes=[path]) as database:
        database.sql(f"COPY (SELECT * FROM read_csv({source}, header = true)) TO {target} (FORMAT parquet)")


def write_spans(path: Path, snapshot: SwarmSnapshot) -> None:
    """Write a CSV of span statistics over the cycles with the current toggles: one row per span, `untimed` last.

    Cycles that ran on the numpy fallback are omitted, unless there are no others (`core.analysis.statistics.under`).
    """
    cycles = under(in_condition(snapshot.cycles, snapshot.condition), snapshot.toggles, len(snapshot.cycles))
    with path.open("w", encoding="utf-8", newline="") as file:
        writer = csv.writer(file)
        if not cycles:
            writer.writerow(["no cycle has run under the present toggles yet"])
            return
        tree = snapshot.loop.spans
        summary = span_summary(cycles, tree)
        columns = list(summary[tree.root])
        writer.writerow(["span", "cycles", *columns])
        for name in tree.family(tree.root):
            writer.writerow([as_cell(name), len(cycles), *(summary[name][column] for column in columns)])
        untimed = sum(record.untimed_ms for record in cycles)
        writer.writerow(["untimed", len(cycles), *("" if c != "exclusive_ms" else untimed for c in columns)])
