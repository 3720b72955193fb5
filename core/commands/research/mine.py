"""`tradetui mine`: builds a pattern library from history, on this machine or on a Dask cluster."""

from __future__ import annotations

import argparse
import math
import time
from pathlib import Path

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn
from rich.table import Table

from core.model.market.errors import MarketDataError
from core.session.process.consoles import print_error, remarks
from core.strategy.patterns.mining.clustering import MinedLibrary, MiningSettings, mine, remove_work, save_library
from core.strategy.patterns.mining.workers import DaskCluster, LocalProcesses, Workers, WorkersError
from kernels import cache

SHOWN = 8
SIGNIFICANT = 0.05
"""Largest p-value at which a library is reported as better than chance."""


def run_mine(arguments: argparse.Namespace, console: Console) -> int:
    """Run `tradetui mine`. Return exit code 2 for invalid market data or arguments, 1 if workers are unavailable."""
    settings = MiningSettings(
        source=arguments.data,
        window=arguments.window,
        patterns=arguments.k,
        horizon=arguments.horizon,
        stride=arguments.stride,
        iterations=arguments.iterations,
        seed=arguments.seed,
        reading=arguments.data_reading,
    )
    try:
        mine_library(settings, arguments.processes, arguments.scheduler, arguments.out, console)
    except (MarketDataError, ValueError, OSError, WorkersError) as error:
        print_error(error, console)
        return 1 if isinstance(error, WorkersError) else 2
    return 0


def mine_library(
    settings: MiningSettings, processes: int, scheduler: str | None, out: Path, console: Console
) -> MinedLibrary:
    """Mine a pattern library, write it to `out` and print a summary.

    Finished tasks are kept in `OUT.work` until the library is written, so that an interrupted run can resume. Raises
    what `mine` raises, OSError if `out` cannot be written, and ValueError if `processes` < 1.
    """
    if processes < 1:
        raise ValueError(f"--processes {processes}: must be at least 1")
    # Select the cache folder of compiled kernels first, so that the workers inherit it.
    cache.use()
    began = time.perf_counter()
    work = out.with_name(out.name + ".work")
    workers: Workers = DaskCluster(scheduler) if scheduler else LocalProcesses(processes)
    columns = (TextColumn("{task.description}", markup=False), BarColumn(), MofNCompleteColumn(), TimeElapsedColumn())
    with Progress(*columns, console=remarks(console), transient=True) as progress:
        bar = progress.add_task("reading")

        def report(stage: str, done: int, total: int) -> None:
            progress.update(bar, description=stage, completed=done, total=total)

        try:
            library = mine(settings, workers, work, report)
        except KeyboardInterrupt:
            remarks(console).print(
                f"mining stopped; finished work is in {work}, run the same command again to continue"
            )
            raise
        finally:
            workers.close()
    try:
        save_library(out, settings, library)
    except OSError as error:
        raise OSError(
            f"{out} cannot be written ({error.strerror or error}); finished work is in {work}, run the same"
            " command again to continue"
        ) from error
    remove_work(settings, work)
    console.print(_table(settings, library))
    console.print(
        "the rank correlation between the patterns' in-sample and out-of-sample returns is "
        f"{library.rank_correlation:+.3f} (p = {library.p_value:.3f}, tested against {library.shifts} time-shifted "
        f"copies of the returns): {_verdict(library)}"
    )
    console.print(f"wrote {len(library.patterns)} patterns to {out} in {time.perf_counter() - began:.1f} s")
    remarks(console).print(f"to trade with these patterns: tradetui --patterns {out}", style="dim")
    return library


def _verdict(library: MinedLibrary) -> str:
    if 1 / (library.shifts + 1) > SIGNIFICANT:
        return "too few rows out of sample for a conclusion; mine a longer recording, or with a shorter window"
    return "no better than chance" if library.p_value > SIGNIFICANT else "better than chance"


def _table(settings: MiningSettings, library: MinedLibrary) -> Table:
    table = Table(
        *("pattern", "members", "return after, %", "members out", "out of sample, %"),
        title=f"{settings.source}, {settings.window} steps: the largest of {len(library.patterns)} patterns, "
        f"{library.iterations} iterations",
        show_edge=False,
    )
    for k in range(min(SHOWN, len(library.patterns))):
        out = library.forward_return_out[k]
        table.add_row(
            f"instrument {library.instrument[k]}, row {library.end_row[k]}",
            f"{library.members[k]}",
            f"{100 * library.forward_return[k]:+.3f}",
            f"{library.members_out[k]}",
            "" if math.isnan(out) else f"{100 * out:+.3f}",
        )
    return table
