"""Records a measured round of voting now and then, for replay.

A row of the table holds `MeasuredRounds` as MessagePack, compressed with zlib. Older recordings lack the table.
"""

from __future__ import annotations

import asyncio
import time
import zlib
from collections.abc import Awaitable, Callable
from typing import Final

import duckdb
import msgspec

from core.model.records import SwarmSnapshot
from core.timing.rounds.model import Absence, MeasuredRounds, Procedure

ROUNDS_TABLE: Final = "voting_rounds"
INTERVAL_S: Final = 10.0
SAMPLED_S: Final = 1.5
"""Time after a cycle until the nodes have a complete sample that is at least as new."""
UNPACKED_BYTES_MAX: Final = 4_000_000


class RoundsTable:
    def __init__(self, database: Callable[[], duckdb.DuckDBPyConnection]) -> None:
        """`database()` returns the recording's current connection."""
        self._database = database

    def _exists(self) -> bool:
        query = "FROM system.main.duckdb_tables() WHERE table_name = ?"
        return bool(self._database().execute(query, (ROUNDS_TABLE,)).fetchall())

    def add(self, taken_ns: int, rounds: MeasuredRounds) -> None:
        packed = zlib.compress(msgspec.msgpack.encode(rounds))
        self._database().execute(f"CREATE TABLE IF NOT EXISTS {ROUNDS_TABLE} (taken_ns BIGINT, rounds BLOB)")
        self._database().execute(f"INSERT INTO {ROUNDS_TABLE} VALUES (?, ?)", (taken_ns, packed))

    def copy_newer_half(self) -> None:
        """Copy the newer rows to the attached database `half`."""
        if self._exists():
            is_newer = f"rowid >= (SELECT count(*) // 2 FROM {ROUNDS_TABLE})"
            self._database().execute(f"CREATE TABLE half.{ROUNDS_TABLE} AS FROM {ROUNDS_TABLE} WHERE {is_newer}")

    def at(self, at_ns: int) -> MeasuredRounds:
        """Return the last rounds that were recorded by Unix time `at_ns`. Raises ValueError if they are damaged."""
        query = f"SELECT rounds FROM {ROUNDS_TABLE} WHERE taken_ns <= ? ORDER BY taken_ns DESC LIMIT 1"
        try:
            if not self._exists():
                return MeasuredRounds(absence=Absence.NOT_RECORDED)
            row = self._database().execute(query, (at_ns,)).fetchone()
            if row is None:
                return MeasuredRounds(absence=Absence.RECORDED_LATER)
            unpacked = zlib.decompressobj().decompress(row[0], UNPACKED_BYTES_MAX)
            return msgspec.msgpack.decode(unpacked, type=MeasuredRounds)
        except (duckdb.Error, zlib.error, msgspec.MsgspecError, TypeError):
            raise ValueError("the recorded vote is damaged, or from a newer release") from None


class RoundSchedule:
    """Fetches the rounds every `INTERVAL_S` while cycles run, and sooner after a change of procedure or leader."""

    def __init__(self, fetch: Callable[[], Awaitable[MeasuredRounds]], keep: Callable[[MeasuredRounds], None]) -> None:
        self._fetch = fetch
        self._keep = keep
        self._last_cycle = 0
        self._situation: tuple[int, int, Procedure] | None = None
        self._due_s = 0.0
        self._kept: MeasuredRounds | None = None
        self._task: asyncio.Task[None] | None = None

    def fetch_if_due(self, snapshot: SwarmSnapshot) -> None:
        is_fetching = self._task is not None and not self._task.done()
        if is_fetching or not snapshot.cycles:
            return
        record = snapshot.cycles[-1]
        situation = (record.epoch, record.term, Procedure.of(record.toggles))
        is_due = time.monotonic() >= self._due_s or situation != self._situation
        if is_due and record.cycle > self._last_cycle:
            self._last_cycle = record.cycle
            self._situation = situation
            self._due_s = time.monotonic() + INTERVAL_S
            self._task = asyncio.create_task(self._fetch_soon())

    async def _fetch_soon(self) -> None:
        await asyncio.sleep(SAMPLED_S)
        rounds = await self._fetch()
        if rounds.latest is not None and rounds != self._kept:
            self._kept = rounds
            self._keep(rounds)

    async def close(self) -> None:
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])
