"""`tradetui sweep`: runs every combination of toggles and settings, and estimates the effect of each."""

from __future__ import annotations

import argparse
from dataclasses import asdict
from typing import Any

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn
from rich.table import Table

from core.commands.launch.sweep import Executor, OneAfterAnother, SweepFile, sweep
from core.commands.launch.sweep_run import SweepSpec, execute, read_spec
from core.model.errors import SessionError
from core.observe.analysis.designs import EffectEstimate
from core.session.process.consoles import print_error, remarks
from core.session.process.output_file import write_json


def run_sweep(arguments: argparse.Namespace, console: Console) -> int:
    spec = read_spec(arguments.spec)
    _warn_of_outside_venue(spec, console)
    file = SweepFile(arguments.db or arguments.spec.with_suffix(".duckdb"), spec)
    executor: Executor = _dask(arguments.scheduler) if arguments.scheduler else OneAfterAnother()
    columns = (TextColumn("{task.description}", markup=False), BarColumn(), MofNCompleteColumn(), TimeElapsedColumn())
    try:
        with Progress(*columns, console=remarks(console), transient=True) as progress:
            bar = progress.add_task("runs", total=None)
            failed = sweep(spec, file, executor, lambda done, of: progress.update(bar, completed=done, total=of))
        for each in failed:
            print_error(each, console)
        if failed:
            remarks(console).print("run the same command again to retry the sweep's failed runs", style="dim")
            return 1
        _show(spec, file, arguments, console)
    finally:
        executor.close()
        file.close()
    return 0


def _warn_of_outside_venue(spec: SweepSpec, console: Console) -> None:
    """Warn on behalf of the runs, whose own output is not shown."""
    if spec.settings.get("venue_address") or any(factor.name == "venue_address" for factor in spec.factors):
        remarks(console).print(
            "a sweep takes nothing over from the account's earlier sessions, and each run leaves its positions without "
            "a stop; use an account of its own",
            style="yellow",
        )


def _dask(address: str) -> Any:
    from core.strategy.patterns.mining.workers import DaskCluster, WorkersError

    try:
        return DaskCluster(address, run=execute)
    except WorkersError as error:
        raise SessionError(str(error)) from None


def _show(spec: SweepSpec, file: SweepFile, arguments: argparse.Namespace, console: Console) -> None:
    try:
        found = file.write_effects()
    except ValueError as error:
        raise SessionError(str(error)) from None
    console.print(table_of(spec, found, arguments.scheduler is not None))
    if arguments.json is not None:
        document = {
            "spec": spec.as_dict(),
            "runs": [asdict(each) for each in file.finished()],
            "effects": [asdict(each) for each in found],
        }
        write_json(arguments.json, document)


def table_of(spec: SweepSpec, found: list[EffectEstimate], together: bool) -> Table:
    """Return a table of the effects on the mean cycle time. Set `together` if workers shared a machine."""
    count = len(spec.cells()) * spec.replicates
    note = (
        "above 1: faster; × marks an interaction: the factor by which one effect changes when the other is on;"
        " least squares on the logarithms of mean cycle times"
    )
    if together:
        note += "; workers on the same machine slow each other down"
    table = Table(title=f"{count} runs of {spec.cycles} cycles", caption=note, show_edge=False)
    table.add_column("effect")
    for column in ("times as fast", "95 %"):
        table.add_column(column, justify="right")
    for each in found:
        interval = "no degree of freedom" if each.low is None else f"{each.low:.3f}–{each.high:.3f}"
        table.add_row(each.name, f"{each.ratio:.3f}", interval)
    return table
