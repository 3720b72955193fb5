"""Runs programs and swarms with planted stalls, and pairs each stall with the explanation of its cycle.

`python -m tests.support.causes.planting [SEED]` plants every cause everywhere, with stalls of 30 to 300 ms, and prints
the confusion table. Run it on an idle machine.
"""

from __future__ import annotations

import asyncio
import json
import os
import random
import shutil
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from pathlib import Path
from typing import NamedTuple
from unittest import mock

from core.model.records import Fault
from core.model.traced_cycles import CycleCause, TracedCycle
from core.recorder.recording import SessionRecording
from tests.support.causes.stalls import Stalls
from tests.support.processes.swarm import running_swarm
from tests.support.waiting import until

HERE = Path(__file__).parent
KINDS = tuple(Stalls.KINDS)
UNSAMPLED = ("compute_in_c", "hog_in_c")
"""These keep the interpreter lock throughout, so their place is not promised; `main` counts how often it is found."""
STARTS_MAX = 10
"""The plans assume that node 0 leads, but another node sometimes wins the first election."""
STYLES = ("plain", "busy", "threaded", "asyncio")
PLACES = ("node-0", "node-2", "gateway", "venue", "strategy")


class Outcome(NamedTuple):
    planted: dict
    traced: TracedCycle | None

    def __str__(self) -> str:
        if self.traced is None:
            return "missed"
        parts = ", ".join(f"{cause} {ms:.0f}" for cause, ms in self.traced.verdict.excess_ms.items() if ms > 1)
        return f"{self.traced.verdict.process} at {self.traced.verdict.where or '?'} ({parts})"

    @property
    def found(self) -> str:
        return "missed" if self.traced is None else self.traced.verdict.cause.value

    @property
    def is_right(self) -> bool:
        return self.found == self.planted["cause"] and self.traced.verdict.process == self.planted["process"]

    @property
    def function(self) -> str:
        """The function that the explanation names, without its class."""
        return self.traced.verdict.where.rpartition(":")[0].replace(":", ".").rpartition(".")[2]

    @property
    def is_right_despite_load(self) -> bool:
        """Whether the explanation is right, or would be without the wait for a processor that other tests cause."""
        if self.found != CycleCause.CPU_QUEUE or self.planted["cause"] == CycleCause.CPU_QUEUE:
            return self.is_right and self.planted["function"] in (None, *UNSAMPLED, self.function)
        others = [each for each in self.traced.path if each.cause is not CycleCause.CPU_QUEUE]
        times_ns = Counter()
        for each in others:
            times_ns[each.cause, each.process] += each.end_ns - each.start_ns
        return times_ns.most_common(1)[0][0] == (self.planted["cause"], self.planted["process"])


def misjudged(found: list[Outcome]) -> dict[tuple[str, str], list[str]]:
    """Return the explanations of each kind of stall that was not explained rightly in most of its cycles."""
    by_kind = defaultdict(list)
    for each in found:
        by_kind[each.planted["cause"], each.planted["function"]].append(each)
    return {
        kind: list(map(str, alike))
        for kind, alike in by_kind.items()
        if 2 * sum(each.is_right_despite_load for each in alike) <= len(alike)
    }


def outcomes(folder: Path, traced: tuple[TracedCycle, ...]) -> list[Outcome]:
    slow = [each for each in traced if each.verdict is not None]
    rows = map(json.loads, (folder / "planted.jsonl").read_text(encoding="utf-8").splitlines())
    return [
        Outcome(row, next((each for each in slow if 0 <= row["at_ns"] - each.started_ns <= each.ms * 1e6), None))
        for row in rows
    ]


def prepare(folder: Path, plan: object) -> None:
    """Copy the planting code into `folder`, where it counts as the user's, and write the plan."""
    for name in ("stalls.py", "bot.py", "swarm_hook.py"):
        shutil.copy(HERE / name, folder)
    (folder / "plan.json").write_text(json.dumps(plan), encoding="utf-8")


def plant_in_program(folder: Path, style: str, stalls: list[tuple[str, float]]) -> list[Outcome]:
    """Profile the program with `stalls`, each a kind and seconds. The command's result is in `result.json`."""
    prepare(folder, stalls)
    command = [sys.executable, "-c", "from tui.entry import main; main()", "profile", "--json", "result.json"]
    command += ["--session", "session", "--", sys.executable, "bot.py", style, str(folder)]
    subprocess.run(command, cwd=folder, check=True, timeout=600, env=os.environ | {"TRADETUI_HOME": str(folder)})
    recording = SessionRecording(folder / "session" / "recording.duckdb", read_only=True)
    try:
        return outcomes(folder, recording.snapshot(2**62, 10, 1, 1).traced)
    finally:
        recording.close()


async def plant_in_swarm(folder: Path, plans: dict, *, cut_off: int | None = None, **flags: object) -> list[Outcome]:
    """Run a swarm with the stalls that `plans` gives by process. With a node `cut_off`, the quorum needs the rest."""
    prepare(folder, plans)
    (folder / "sitecustomize.py").write_text(f"import swarm_hook\nswarm_hook.install({str(folder)!r})\n", "utf-8")
    path = os.pathsep.join(filter(None, [str(folder), os.environ.get("PYTHONPATH")]))
    log, count = folder / "planted.jsonl", sum(map(len, plans.values()))
    for _ in range(STARTS_MAX):
        shutil.rmtree(folder / "session", ignore_errors=True)
        with mock.patch.dict(os.environ, PYTHONPATH=path):
            async with running_swarm(folder, election_timeout_ms=5_000, **flags) as swarm:
                if swarm.client.cycles[-1].leader != 0:
                    continue
                tracer = swarm.client.trace_slow_cycles()
                if cut_off is not None:
                    await swarm.client.set_fault(cut_off, Fault.SILENT)
                await swarm.cycles(30)
                (folder / "go").touch()
                await until(lambda: log.exists() and log.read_bytes().count(b"\n") == count, 300, "all stalls")
                await swarm.cycles(3)
                await tracer.catch_up()
                return outcomes(folder, swarm.snapshot().traced)
    raise AssertionError("node 0 never won the first election")


def plant_in_place(folder: Path, place: str, stalls: list[tuple[str, float]]) -> list[Outcome]:
    if place in STYLES:
        return plant_in_program(folder, place, stalls)
    flags = {"toggles": "optimised,-c", "cut_off": 3 if place == "node-2" else None}
    if place == "strategy":
        flags["strategy"] = str(shutil.copy(HERE / "stalling_strategy.py", folder))
    return asyncio.run(plant_in_swarm(folder, {place: stalls}, **flags))


def main(seed: str = "1", *places: str) -> None:
    found: list[Outcome] = []
    for place in places or (*STYLES, *PLACES):
        chance = random.Random(seed + place)
        kinds = [*KINDS, *["task"] * 2 * (place not in ("plain", "busy", "threaded", "strategy"))] * 2
        stalls = [(kind, chance.uniform(0.03, 0.3)) for kind in chance.sample(kinds, len(kinds))]
        with tempfile.TemporaryDirectory() as folder:
            fresh = plant_in_place(Path(folder), place, stalls)
        found += fresh
        for each in fresh:
            if not each.is_right or each.planted["function"] not in (None, each.function):
                print(
                    f"{place}: {each.planted['ms']:.0f} ms of {each.planted['cause']} in {each.planted['function']}:",
                    each,
                )
    table = Counter((each.planted["cause"], each.found) for each in found)
    columns = [*CycleCause, "missed"]
    print("planted \\ found".ljust(20), *(name[:7].rjust(7) for name in columns))
    for cause in list(CycleCause)[:-1]:
        print(cause.ljust(20), *(str(table[cause, name] or "").rjust(7) for name in columns))
    wrong = sum(not each.is_right and each.found not in ("unknown", "missed") for each in found)
    placed = [each for each in found if each.is_right and each.planted["function"]]
    print(
        f"{sum(each.is_right for each in found)} of {len(found)} have the right cause and process, {wrong} a wrong one"
    )
    print(
        f"{sum(each.function == each.planted['function'] for each in placed)} of {len(placed)} name the right function"
    )


if __name__ == "__main__":
    main(*sys.argv[1:])
