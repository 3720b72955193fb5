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
import time
from collections import Counter
from pathlib import Path
from typing import NamedTuple
from unittest import mock

from core.model.records import Fault, SwarmSnapshot
from core.model.traced_cycles import CycleCause
from core.observe.recorder.recording import SessionRecording
from tests.support.causes.outcome import Outcome
from tests.support.causes.stalls import Stalls
from tests.support.processes.swarm import RunningSwarm, running_swarm
from tests.support.waiting import until

HERE = Path(__file__).parent
KINDS = tuple(Stalls.KINDS)
PLANTINGS_MAX = 8
"""How often a stall is planted while the load keeps it from being judged. A wrong explanation is never retried."""
CYCLES_BETWEEN = 10
NODES = range(4)
STYLES = ("plain", "busy", "threaded", "asyncio")
PLACES = ("leader", "follower", "gateway", "venue", "strategy")


def planted_in(folder: Path) -> list[dict]:
    """Return the stalls that have ended, as `Stalls.logged` wrote them."""
    lines = (folder / "planted.jsonl").read_text(encoding="utf-8").split("\n")
    return [json.loads(line) for line in lines[:-1]]


def middle_ns_of(planted: dict) -> int:
    return (planted["start_ns"] + planted["end_ns"]) // 2


def outcome_of(planted: dict, snapshot: SwarmSnapshot) -> Outcome:
    middle_ns = middle_ns_of(planted)
    slow = [each for each in snapshot.traced if each.verdict is not None]
    traced = next((each for each in slow if 0 <= middle_ns - each.started_ns <= each.ms * 1e6), None)
    cycles = [each for each in snapshot.cycles if each.started_ns <= middle_ns]
    return Outcome(planted, traced, [each.wall_ms for each in cycles if each.leader == cycles[-1].leader])


def prepare(folder: Path, plan: object) -> None:
    """Copy the planting code into `folder`, where it counts as the user's, and write the plan."""
    for name in ("stalls.py", "bot.py", "swarm_hook.py"):
        shutil.copy(HERE / name, folder)
    (folder / "planted.jsonl").touch()
    (folder / "plan.json").write_text(json.dumps(plan), encoding="utf-8")


def plant_in_program(folder: Path, style: str, stalls: list[tuple[str, float]]) -> list[Outcome]:
    """Profile the program with `stalls`, each a kind and seconds. The command's result is in `result.json`."""
    prepare(folder, stalls)
    command = [sys.executable, "-c", "from tui.entry import main; main()", "profile", "--json", "result.json"]
    command += ["--session", "session", "--", sys.executable, "bot.py", style, str(folder)]
    subprocess.run(command, cwd=folder, check=True, timeout=600, env=os.environ | {"TRADETUI_HOME": str(folder)})
    recording = SessionRecording(folder / "session" / "recording.duckdb", read_only=True)
    try:
        snapshot = recording.snapshot(2**62, 10_000, 1, 1)
        return [outcome_of(each, snapshot) for each in planted_in(folder)]
    finally:
        recording.close()


class Stall(NamedTuple):
    place: str
    """One of `PLACES`."""
    kind: str
    seconds: float


class SwarmPlanting:
    """Requests stalls from whichever processes have the wanted roles at the time."""

    def __init__(self, swarm: RunningSwarm, folder: Path, silent_node: int | None) -> None:
        self._swarm = swarm
        self._folder = folder
        self._silent_node = silent_node

    async def plant(self, stalls: list[Stall]) -> Outcome:
        """Plant overlapping stalls until the last one can be judged, and return its outcome."""
        outcome = None
        for _ in range(PLANTINGS_MAX):
            planted = await self._plant_once(stalls)
            if planted is None:
                continue
            outcome = await self._explained(planted)
            if outcome.is_judged:
                break
        assert outcome is not None, f"all {PLANTINGS_MAX} plantings of {stalls} failed: {self._swarm.events()[-6:]}"
        return outcome

    async def _plant_once(self, stalls: list[Stall]) -> dict | None:
        """Begin each stall as soon as the previous one has begun, and return the log's row for the last one.

        Return None if the stalls did not overlap, or after an election, which abandons the running cycle.
        """
        term = self._term()
        count = len(planted_in(self._folder))
        processes = [self._process_at(each.place) for each in stalls]
        begun = 0
        for process, stall in zip(processes, stalls, strict=True):
            if await self._begin(process, stall, term):
                begun += 1
        await until(lambda: len(planted_in(self._folder)) >= count + begun, what=f"the end of {stalls}")
        await self._until_cycles_since(time.time_ns())
        if self._term() != term:
            print(f"an election interrupted {stalls}")
            return None
        rows = planted_in(self._folder)[count:]
        (last,) = [each for each in rows if each["process"] == processes[-1]]
        if any(each["end_ns"] < last["start_ns"] for each in rows):
            print(f"the stalls did not overlap: {rows}")
            return None
        return last

    async def _explained(self, planted: dict) -> Outcome:
        """Wait until the tracer has reached a stall's cycle or a later one, because any one request may time out."""

        def has_reached_stall() -> bool:
            traced = self._swarm.snapshot().traced or ()
            return any(each.started_ns + each.ms * 1e6 >= middle_ns_of(planted) for each in traced)

        await until(has_reached_stall, what=f"a trace of any cycle since {planted}", every_s=0.2)
        return outcome_of(planted, self._swarm.snapshot())

    def _term(self) -> tuple[int, int]:
        """Return the latest cycle's leader and term."""
        latest = self._swarm.client.cycles[-1]
        return latest.leader, latest.term

    def _process_at(self, place: str) -> str:
        leader, _ = self._term()
        if place == "follower":
            return f"node-{max(set(NODES) - {leader, self._silent_node})}"
        if place in ("leader", "strategy"):
            return f"node-{leader}"
        return place

    async def _begin(self, process: str, stall: Stall, term: tuple[int, int]) -> bool:
        """Request a stall, and return whether it has begun. An election withdraws the request."""
        draft = self._folder / "request"
        draft.write_text(json.dumps([stall.kind, stall.seconds]), encoding="utf-8")
        request = draft.rename(self._folder / f"{process}.{stall.place}")
        await until(lambda: not request.exists() or self._term() != term, 300, f"the start of {stall}")
        try:
            request.unlink()
        except FileNotFoundError:
            return True
        return False

    async def _until_cycles_since(self, since_ns: int) -> None:
        await until(lambda: self._swarm.client.cycles[-CYCLES_BETWEEN].started_ns > since_ns, what="usual cycles")


async def plant_in_swarm(
    folder: Path, plan: list[list[Stall]], *, silences_a_node: bool = False, **flags: object
) -> list[Outcome]:
    """Run a swarm, plant each group of overlapping stalls, and return the outcome of each group's last stall.

    With a silent node, the quorum needs all the others.
    """
    processes = {stall.place for group in plan for stall in group}
    if processes - {"gateway", "venue"}:
        processes |= {f"node-{node}" for node in NODES}
    prepare(folder, sorted(processes))
    (folder / "sitecustomize.py").write_text(f"import swarm_hook\nswarm_hook.install({str(folder)!r})\n", "utf-8")
    path = os.pathsep.join(filter(None, [str(folder), os.environ.get("PYTHONPATH")]))
    with mock.patch.dict(os.environ, PYTHONPATH=path):
        async with running_swarm(folder, **flags) as swarm:
            swarm.client.trace_slow_cycles()
            silent_node = None
            if silences_a_node:
                silent_node = (swarm.client.cycles[-1].leader - 1) % len(NODES)
                await swarm.client.set_fault(silent_node, Fault.SILENT)
            await swarm.cycles(30)
            planting = SwarmPlanting(swarm, folder, silent_node)
            return [await planting.plant(group) for group in plan]


def plant_in_place(folder: Path, place: str, stalls: list[tuple[str, float]]) -> list[Outcome]:
    if place in STYLES:
        return plant_in_program(folder, place, stalls)
    flags = {"toggles": "optimised,-c", "silences_a_node": place == "follower"}
    if place == "strategy":
        flags["strategy"] = str(shutil.copy(HERE / "stalling_strategy.py", folder))
    return asyncio.run(plant_in_swarm(folder, [[Stall(place, *each)] for each in stalls], **flags))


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
    for cause in sorted({planted for planted, _ in table}):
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
