"""Writes the export folder of the key `e`: the cycle's profile and a trace. `core.observe.report.export` adds the page.

After an experiment it holds a pair: the profile under both sets of toggles, with the cost of each function and wait per
decision.
"""

from __future__ import annotations

import csv
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Any, Protocol

from core.model.records import CycleRecord, SwarmSnapshot
from core.model.text.plain_text import as_cell
from core.model.toggles import Toggles
from core.observe.analysis.experiment_run import ToggledSwarm, put_back
from core.observe.analysis.statistics import in_condition, span_summary, under
from core.session.process.waiting import wait_until
from core.timing.stacks import FOLDED_FILE, HTML_FILE, SESSION_FILE, self_times_us

SETTLED_CYCLES = 10

SETTLE_TIMEOUT_S = 60.0
TRACE_FILE = "trace.json"
DIFF_FILE = "diff.csv"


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
        if FOLDED_FILE not in side.files:
            raise ValueError("profiling failed: the profile has no stacks (samples of the call stack)")
        costs.append({name: us / side.decisions for name, us in self_times_us(side.files[FOLDED_FILE]).items()})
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
    """Write the profiles to the folders `a` and `b`, and `diff.csv`. Raises OSError."""
    for name, side in (("a", first), ("b", second)):
        (folder / name).mkdir(parents=True)
        _write_files(folder / name, side.files)
    with (folder / DIFF_FILE).open("w", newline="", encoding="utf-8") as file_:
        writer = csv.writer(file_)
        writer.writerow(["function", "a_self_us_per_decision", "b_self_us_per_decision", "b_minus_a_us"])
        for each in diff.functions:
            writer.writerow([each.function, each.first_us, each.second_us, each.change_us])


def _write_files(folder: Path, files: Mapping[str, bytes]) -> None:
    """Write those of `files` that belong in an export. Their names come from another process, so are untrusted."""
    for name in files.keys() & {HTML_FILE, SESSION_FILE, TRACE_FILE}:
        (folder / name).write_bytes(files[name])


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


def write_export(directory: Path, snapshot: SwarmSnapshot, files: Mapping[str, bytes]) -> Path:
    """Write a profile's files to a new folder below `directory`, and return that folder. Raises OSError."""
    folder = new_export_folder(directory, f"cycle-{snapshot.cycles_total}")
    _write_files(folder, files)
    return folder


def write_spans(path: Path, snapshot: SwarmSnapshot) -> None:
    """Write a CSV of span statistics over the cycles with the current toggles: one row per span, `untimed` last.

    Cycles that ran on the numpy fallback are omitted, unless there are no others
    (`core.observe.analysis.statistics.under`).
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
