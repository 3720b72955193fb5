"""`python -m tests.bench log`: compares the time of a synced append in our log, SQLite and LMDB.

This benchmark justifies the nodes' custom log: a database would have to come within a factor of 1.5 to replace it. It
measures one process alone, then as many processes as a swarm has nodes on one disk. Those processes have separate files
and all use the same kind of store at a time.
"""

from __future__ import annotations

import asyncio
import importlib
import importlib.util
import sqlite3
import time
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final

from core.lab.bench.harness import Rows, Run, alternate, scratch, timed
from core.lab.bench.rows import row_of_pairs
from core.lab.bench.worker import answer_commands, running_worker
from core.session.process.module_command import module_command
from net.storage.files import SQLITE_FULL_SYNC
from net.storage.log import DurableLog

APPENDS: Final = 200
"""Number of synced appends in one measurement."""

PROCESSES: Final = 4
SLICE_S: Final = 0.25
"""How long all processes append to one kind of store before they move to the next."""
RECORD: Final = bytes(range(256))
OURS: Final = "ours"

Append = Callable[[], object]


async def bench_log(run: Run, rounds: int) -> Rows:
    """Measure the µs per append in this process, then the total records per second of `PROCESSES` workers."""
    run.title = f"time to append {len(RECORD)} bytes and sync them to disk"
    run.settings = {"rounds": rounds, "record_bytes": len(RECORD), "appends": APPENDS, "slice_s": SLICE_S}
    with _open_stores() as stores:
        sides = {name: timed(append, APPENDS, clock=time.perf_counter) for name, append in stores.items()}
        us = await alternate(sides, rounds)
    others = [name for name in stores if name != OURS]
    yield [row_of_pairs("log.append_synced", "µs", us[OURS], other, us[other]) for other in others]
    async with AsyncExitStack() as stack:
        start = partial(running_worker, "the log benchmark", module_command(__name__))
        workers = [await stack.enter_async_context(start()) for _ in range(PROCESSES)]
        await asyncio.gather(*(worker.ready() for worker in workers))

        async def together(store: str) -> float:
            replies = await asyncio.gather(*(worker.ask(store=store, seconds=SLICE_S) for worker in workers))
            return float(sum(reply["rate"] for reply in replies))

        rates = await alternate({store: partial(together, store) for store in stores}, rounds)
    name = f"log.append_synced.{PROCESSES}_processes"
    yield [row_of_pairs(name, "records/s", rates[OURS], other, rates[other], higher_is_better=True) for other in others]


@contextmanager
def _open_stores() -> Iterator[dict[str, Append]]:
    """Open every installed store, and yield for each a function that appends a record and syncs it."""
    with scratch() as folder, ExitStack() as stack:
        stores = {OURS: _ours(folder, stack), "SQLite, WAL, synchronous FULL": _sqlite(folder, stack)}
        if importlib.util.find_spec("lmdb") is not None:
            stores["LMDB"] = _lmdb(folder, stack)
        yield stores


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


async def _append_for(stores: dict[str, Append], command: dict[str, Any]) -> dict[str, Any]:
    append, count, began = stores[command["store"]], 0, time.perf_counter()
    while (took := time.perf_counter() - began) < command["seconds"]:
        append()
        count += 1
    return {"rate": count / took}


if __name__ == "__main__":
    with _open_stores() as STORES:
        asyncio.run(answer_commands(partial(_append_for, STORES)))
