"""`tradetui bench log`: compares the time of a synced append in our log, SQLite and LMDB.

This benchmark justifies the nodes' custom log: a database would have to come within a factor of 1.5 to replace it. It
measures one process alone, then as many processes as a swarm has nodes on one disk. Those processes have separate files
and all use the same kind of store at a time.
"""

from __future__ import annotations

import importlib
import importlib.util
import multiprocessing
import sqlite3
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, Final

from rich.console import Console

from core.bench.rows import Row, interleaved, row_of_pairs, table_of, write_rows
from net.storage.files import SQLITE_FULL_SYNC
from net.storage.log import DurableLog

APPENDS: Final = 200
"""Number of synced appends in one measurement."""

PROCESSES: Final = 4

SLICE_S: Final = 0.25
"""How long all processes append to one kind of store before they move to the next."""

STOP_TIMEOUT_S: Final = 10.0


class LogBenchError(RuntimeError):
    """A benchmark process exited early."""


def bench_log(rounds: int, json_file: Path | None, console: Console, slice_s: float = SLICE_S) -> None:
    """Measure every store in `rounds` interleaved rounds, print the rows and write `json_file`.

    Raises ValueError for fewer than 6 rounds, and LogBenchError if a child process dies.
    """
    with tempfile.TemporaryDirectory(prefix="tradetui-bench-") as folder:
        rows = [*_alone(Path(folder), rounds), *_together(Path(folder), rounds, slice_s)]
    console.print(table_of(f"time to append {len(RECORD)} bytes and sync them to disk", rows))
    if json_file is not None:
        settings = {"rounds": rounds, "record_bytes": len(RECORD), "appends": APPENDS, "slice_s": slice_s}
        write_rows(json_file, settings, rows)


def _alone(folder: Path, rounds: int) -> list[Row]:
    """Measure the microseconds per append in a single process."""

    def appends(append: Append) -> None:
        for _ in range(APPENDS):
            append()

    with ExitStack() as stack:
        stores = open_stores(folder, stack)
        seconds = interleaved({name: partial(appends, append) for name, append in stores.items()}, rounds)
    micros = {name: [each / APPENDS * 1e6 for each in taken] for name, taken in seconds.items()}
    ours = micros.pop(OURS)
    return [row_of_pairs("log.append_synced", "µs", ours, name, theirs) for name, theirs in micros.items()]


def _together(folder: Path, rounds: int, slice_s: float) -> list[Row]:
    """Measure the total records per second of `PROCESSES` concurrent processes."""
    with ExitStack() as stack:
        links = [_start(folder / f"process-{k}", stack) for k in range(PROCESSES)]
        ready = [_answer(link) for link in links]
        rates: dict[str, list[float]] = {name: [] for name in ready[0]}

        def append_together(name: str) -> None:
            for link in links:
                link.send((name, slice_s))
            rates[name].append(sum(_answer(link) for link in links))

        interleaved({name: partial(append_together, name) for name in rates}, rounds)
    # Drop each store's first run, the warm-up.
    measured = {name: each[1:] for name, each in rates.items()}
    ours = measured.pop(OURS)
    name, unit = f"log.append_synced.{PROCESSES}_processes", "records/s"
    return [row_of_pairs(name, unit, ours, other, theirs, higher_is_better=True) for other, theirs in measured.items()]


def _start(folder: Path, stack: ExitStack) -> Connection:
    """Start a process with its stores in `folder`, and return the pipe to it. `stack` stops the process."""
    folder.mkdir()
    spawn = multiprocessing.get_context("spawn")
    link, far_end = spawn.Pipe()
    process = spawn.Process(target=serve_appends, args=(folder, far_end), daemon=True)
    process.start()
    # Close our copy of the child's end; otherwise the pipe would stay open after the child exits.
    far_end.close()

    def stop() -> None:
        with suppress(OSError):
            link.send(None)
        process.join(STOP_TIMEOUT_S)
        if process.is_alive():
            process.kill()
        link.close()

    stack.callback(stop)
    return link


def _answer(link: Connection) -> Any:
    try:
        return link.recv()
    except EOFError:
        raise LogBenchError("a benchmark process exited early; see its output above") from None


# The stores, each wrapped as a function that appends a record and syncs it, and the child process that calls them.

RECORD: Final = bytes(range(256))

OURS: Final = "ours"

Append = Callable[[], object]


def open_stores(folder: Path, stack: ExitStack) -> dict[str, Append]:
    """Open every installed store in `folder`, ours first, and return their append functions. `stack` closes them."""
    stores: dict[str, Append] = {OURS: _ours(folder, stack), "SQLite, WAL, synchronous FULL": _sqlite(folder, stack)}
    if importlib.util.find_spec("lmdb") is not None:
        stores["LMDB"] = _lmdb(folder, stack)
    return stores


def serve_appends(folder: Path, link: Connection) -> None:
    """Run in a child process: send the names of the stores, then serve requests until None arrives.

    Each request is (store name, seconds); the response is the records per second appended during that time.
    """
    with ExitStack() as stack:
        stores = open_stores(folder, stack)
        link.send(list(stores))
        while (told := link.recv()) is not None:
            name, seconds = told
            link.send(_rate(stores[name], seconds))


def _rate(append: Append, seconds: float) -> float:
    count, began = 0, time.perf_counter()
    while (took := time.perf_counter() - began) < seconds:
        append()
        count += 1
    return count / took


def _ours(folder: Path, stack: ExitStack) -> Append:
    log = stack.enter_context(DurableLog(folder / "log"))

    def append() -> None:
        log.append(RECORD)
        log.sync()

    return append


def _sqlite(folder: Path, stack: ExitStack) -> Append:
    database = sqlite3.connect(folder / "sqlite", isolation_level=None)
    stack.callback(database.close)
    database.execute(SQLITE_FULL_SYNC)
    for pragma in ("journal_mode=WAL", "synchronous=FULL"):
        database.execute(f"PRAGMA {pragma}")
    database.execute("CREATE TABLE log (number INTEGER PRIMARY KEY, record BLOB)")
    return lambda: database.execute("INSERT INTO log (record) VALUES (?)", (RECORD,))


def _lmdb(folder: Path, stack: ExitStack) -> Append:
    lmdb: Any = importlib.import_module("lmdb")
    environment = stack.enter_context(lmdb.open(str(folder / "lmdb"), map_size=1 << 30))
    number = 0

    def append() -> None:
        nonlocal number
        with environment.begin(write=True) as transaction:
            transaction.put(number.to_bytes(8, "big"), RECORD, append=True)
        number += 1

    return append
