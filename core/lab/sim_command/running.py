"""Simulates many seeds in worker processes, or replays one, and prints the results."""

from __future__ import annotations

import time
from collections import Counter
from concurrent.futures import ProcessPoolExecutor, as_completed
from dataclasses import asdict, replace
from pathlib import Path

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeRemainingColumn
from rich.table import Table

from core.lab.simulation.runs import GATEWAY_FAMILY, GATEWAY_KINDS, run_gateway_seed, run_gateway_seeds
from core.session.process.consoles import remarks
from core.session.process.output_file import write_json
from core.session.process.process_care import tune_garbage_collection
from net.simulation.families import BROKEN, FAMILIES, KINDS, Tally, Violation, run_seeds
from net.simulation.scenario import Scenario

CHUNK = 20
"""Number of seeds in each task given to a worker process."""
KINDS_OF_FAMILY = {
    **{family: tuple(kinds) for family, kinds in FAMILIES.items()},
    GATEWAY_FAMILY: tuple(GATEWAY_KINDS),
    "all": (*KINDS, *GATEWAY_KINDS),
}


def simulate(
    family: str, seeds: int, first: int, events: int, jobs: int, json_file: Path | None, console: Console
) -> bool:
    """Simulate `seeds` clusters, spread evenly over the cluster kinds of `family`. Return False on a violation."""
    kinds = KINDS_OF_FAMILY[family]
    shares = {name: seeds // len(kinds) + (at < seeds % len(kinds)) for at, name in enumerate(kinds)}
    tallies = {name: Tally() for name in kinds}
    began = time.perf_counter()
    length = "" if family == GATEWAY_FAMILY else f", {events:,} events or more in each"
    remarks(console).print(f"simulating {seeds:,} clusters{length}; results come at the end", style="dim")
    columns = (TextColumn("seeds"), BarColumn(), MofNCompleteColumn(), TimeRemainingColumn())
    with (
        Progress(*columns, console=remarks(console), transient=True) as progress,
        ProcessPoolExecutor(jobs, initializer=tune_garbage_collection) as pool,
    ):
        task = progress.add_task("seeds", total=seeds)
        work = {
            pool.submit(_run_seeds, name, first + at, min(CHUNK, shares[name] - at), events): name
            for at in range(0, max(shares.values()), CHUNK)
            for name in kinds
            if at < shares[name]
        }
        for done in as_completed(work):
            tally = done.result()
            tallies[work[done]].add(tally)
            progress.advance(task, tally.seeds)
            for violation in tally.violations:
                _show(violation, events, console)
    took_s = time.perf_counter() - began
    total = Tally()
    for tally in tallies.values():
        total.add(tally)
    console.print(_table(tallies))
    console.print(", ".join(f"{count:,} {what}" for what, count in total.counts.most_common() if count))
    console.print(
        f"{total.seeds:,} seeds, {total.events:,} events, {total.decided:,} decisions in {took_s:.1f} s: "
        f"{total.seeds / took_s:.1f} seeds/s, {total.events / took_s:,.0f} events/s, "
        f"{len(total.violations)} violations"
    )
    if json_file is not None:
        document = {"seconds": took_s, "first": first, "total": _values(total)}
        document["kinds"] = {name: _values(tally) for name, tally in tallies.items()}
        write_json(json_file, document)
    return not total.violations


def _run_seeds(name: str, first: int, count: int, events: int) -> Tally:
    return run_gateway_seeds(name, first, count) if name in GATEWAY_KINDS else run_seeds(name, first, count, events)


def _values(tally: Tally) -> dict[str, object]:
    # `asdict` would rebuild the Counter from its (key, count) pairs, and so count the pairs.
    return asdict(replace(tally, counts=Counter())) | {"counts": dict(tally.counts)}


def replay(name: str, seed: int, events: int, console: Console) -> bool:
    """Run one seed and print everything that happened. Return False on a violation."""
    if name in GATEWAY_KINDS:
        return _replay_gateways(name, seed, console)
    scenario = Scenario(seed, KINDS[name])
    failed: Exception | None = None
    try:
        scenario.run(events)
    except BROKEN as error:
        failed = error
    for line in scenario.cluster.trace:
        console.print(line)
    cluster = scenario.cluster
    said = f"{type(failed).__name__}: {failed}" if failed is not None else "no violation"
    console.print(f"{name}, seed {seed}: {cluster.events:,} events, {len(cluster.truth):,} decisions; {said}")
    return failed is None


def _replay_gateways(name: str, seed: int, console: Console) -> bool:
    scenario, error = run_gateway_seed(name, seed)
    world = scenario.world
    for line in world.trace:
        console.print(line)
    counts = f"{world.scheduler.events:,} events, {world.counts['orders']} orders, {world.counts['fills']} fills"
    console.print(f"{name}, seed {seed}: {counts}; {error or 'no violation'}")
    return not error


def _show(violation: Violation, events: int, console: Console) -> None:
    console.print(f"{violation.kind}, seed {violation.seed}: {violation.error}", style="bold red")
    for line in violation.trace:
        console.print(f"  {line}")
    if violation.steps:
        console.print(f"  shortened to {len(violation.steps)} simulation steps that still cause the violation:")
    for step in violation.steps:
        console.print(f"  {step}")
    command = f'tradetui sim --replay {violation.seed} --kind "{violation.kind}"'
    length = "" if violation.kind in GATEWAY_KINDS else f" --events {events}"
    console.print(f"  to replay this failure: {command}{length}", soft_wrap=True)


def _table(tallies: dict[str, Tally]) -> Table:
    table = Table("kind", "seeds", "events per seed", "at least", "decisions", "violations")
    for name, tally in tallies.items():
        table.add_row(
            name,
            f"{tally.seeds:,}",
            f"{tally.events / max(1, tally.seeds):,.0f}",
            f"{tally.events_min:,}",
            f"{tally.decided:,}",
            str(len(tally.violations)),
        )
    return table
