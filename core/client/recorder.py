"""The recorder process: attaches like a monitor, receives updates once per second, and writes several seconds at a
time. It also sends alerts (`core.client.alerting`).

A write costs nearly the same for one row as for many, and it syncs the disk on which the nodes wait: see
`MOMENTS_A_WRITE`.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from pathlib import Path

import duckdb

from core.client.alerting import SessionAlerter
from core.client.client import SwarmClient
from core.client.market_keeper import keep_market
from core.client.pushes import OrderChanges
from core.client.recording import Moment, RecordingError, SessionRecording
from core.model.records import CycleRecord, EventRow, OrderRow, Severity, SwarmSnapshot
from core.runtime.process_care import give_way
from core.runtime.session import Session

PUSH_INTERVAL_S = 1.0
"""So often it is told, and keeps the state of the swarm."""
MOMENTS_A_WRITE = 5
"""A recorder that is killed loses as many seconds; nodes and gateway tell its successor what they still keep."""
CYCLES_KEPT = 4_096
"""Cycles remembered; as many as a node resends to a new subscriber."""
ORDERS_KNOWN = 6_000
"""Orders remembered; more than the gateway resends to a new subscriber."""
HEARD_ALL_S = 5.0
"""A recorder is ready once every process has told it something, or after this time: one may be away for long. The
supervisor ends no node before that, so that the last cycles are told to somebody."""
HEARD_ALL_POLL_S = 0.05
ORDERS_WAITING_MAX = 50_000
"""Changed orders in a second; what is beyond is not recorded, and an event says how many."""


def recording_file(session: Session) -> Path:
    """Where the recording of a session is."""
    return session.directory / "recording.duckdb"


class Recorder:
    """Finds out what is new since the last write."""

    def __init__(self, recording: SessionRecording, bytes_max: int) -> None:
        self._recording = recording
        self._bytes_max = bytes_max
        self._cycles = recording.newest_cycles(CYCLES_KEPT)
        self._past_cycle = recording.newest_dropped_cycle()
        """Every cycle up to this one is recorded or was deleted to limit the file's size."""
        if len(self._cycles) == CYCLES_KEPT:
            self._past_cycle = max(self._past_cycle, min(self._cycles))
        self._events: frozenset[EventRow] = frozenset()
        self._orders: dict[str, OrderRow] = {}
        self._moments: list[Moment] = []

    @property
    def waiting(self) -> int:
        """Moments taken and not written yet."""
        return len(self._moments)

    def lacks(self, snapshot: SwarmSnapshot) -> bool:
        """Whether it has cycles that were neither written nor taken."""
        return bool(self._new_cycles(snapshot.cycles))

    def take(self, snapshot: SwarmSnapshot, changed: Sequence[OrderRow] | None = None) -> None:
        """Keep what is new for the next write.

        `changed` are the orders that may have changed, in the order in which they did; without it, the snapshot's.
        """
        cycles = self._new_cycles(snapshot.cycles)
        events = self._new_events(snapshot.events)
        orders = [
            order
            for order in (reversed(snapshot.orders) if changed is None else changed)
            if self._orders.get(order.client_order_id) != order
        ]
        if not cycles and not events and not orders and not snapshot.nodes:
            return
        self._moments.append(Moment(snapshot, tuple(cycles), tuple(events), tuple(orders)))
        self._cycles.update(record.cycle for record in cycles)
        if len(self._cycles) > 2 * CYCLES_KEPT:
            self._cycles = set(sorted(self._cycles)[-CYCLES_KEPT:])
            self._past_cycle = min(self._cycles)
        for order in orders:
            self._orders.pop(order.client_order_id, None)
            self._orders[order.client_order_id] = order
        while len(self._orders) > ORDERS_KNOWN:
            del self._orders[next(iter(self._orders))]

    def write(self) -> int:
        """Append what was taken; returns how many old cycles had to go for it. Blocks for some tens of ms."""
        if not self._moments:
            return 0
        self._recording.append(self._moments)
        self._moments = []
        if self._recording.bytes_on_disk() > self._bytes_max:
            return self._recording.drop_older_half()
        return 0

    def _new_cycles(self, cycles: Sequence[CycleRecord]) -> list[CycleRecord]:
        """Return the cycles not yet recorded. A former leader's cycles may arrive after its successor's."""
        return [record for record in cycles if record.cycle > self._past_cycle and record.cycle not in self._cycles]

    def _new_events(self, events: tuple[EventRow, ...]) -> list[EventRow]:
        """Return the events neither seen last time nor recorded. Past events are sent again on every attach."""
        fresh = [event for event in events if event not in self._events]
        self._events = frozenset(events)
        if not fresh:
            return fresh
        times = [event.time_ns for event in fresh]
        known = {event for moment in self._moments for event in moment.events}
        known |= self._recording.events_between(min(times), max(times))
        return [event for event in fresh if event not in known]


def complete_recording(session: Session, snapshot: SwarmSnapshot, mb_max: int) -> None:
    """Record the cycles of `snapshot` that a stopped session's recording lacks: a recorder may have been killed, or a
    busy machine may have kept it from its work. Raises RecordingError where the file cannot be written.
    """
    recording = SessionRecording(recording_file(session))
    try:
        recorder = Recorder(recording, mb_max * 1_000_000)
        if recorder.lacks(snapshot):
            recorder.take(snapshot)
            recorder.write()
    except duckdb.Error as error:
        raise RecordingError(
            f"the recording {recording.path} is missing cycles and cannot be written: {error}"
        ) from error
    finally:
        recording.close()


async def run_recorder_process(
    session: Session, stopping: asyncio.Event, ready: Callable[[], None], mb_max: int | None = None
) -> None:
    """The body of process `recorder`: run until `stopping` is set. `mb_max` is the session's unless it is given."""
    give_way()
    mb_max = session.settings().recording_mb_max if mb_max is None else mb_max
    recording = SessionRecording(recording_file(session))
    recorder = Recorder(recording, mb_max * 1_000_000)
    changes = OrderChanges(ORDERS_WAITING_MAX)
    client = SwarmClient(
        session,
        owns_swarm=False,
        keep_cycles=CYCLES_KEPT,
        push_interval_s=PUSH_INTERVAL_S,
        read_only=True,
        order_changes=changes,
    )
    await client.connect()
    settings = session.settings()
    keeping = asyncio.create_task(keep_market(session)) if settings.market else None

    def complain(sentence: str) -> None:
        session.add_event(Severity.WARNING, "recorder", sentence)

    alerter = SessionAlerter(session, complain)
    try:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(HEARD_ALL_S):
                while not client.has_heard_all and not stopping.is_set():
                    await asyncio.sleep(HEARD_ALL_POLL_S)
        ready()
        is_last = False
        while not is_last:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(PUSH_INTERVAL_S):
                    await stopping.wait()
            is_last = stopping.is_set()  # and not later: what came during a write is written, too
            changed, lost = changes.take()
            snapshot = client.snapshot()
            recorder.take(snapshot, changed)
            await alerter.look(snapshot, changed)
            dropped = 0
            if is_last or recorder.waiting >= MOMENTS_A_WRITE:
                dropped = await asyncio.to_thread(recorder.write)
            if lost:
                text = f"{lost:,} orders changed faster than they could be recorded and are missing from the recording"
                session.add_event(Severity.WARNING, "recorder", text)
            if dropped:
                text = f"the recording reached {mb_max} MB: its oldest {dropped:,} cycles were deleted"
                session.add_event(Severity.WARNING, "recorder", text)
    finally:
        if keeping is not None:
            keeping.cancel()
            await asyncio.gather(keeping, return_exceptions=True)
        await alerter.close()
        await client.close()
        recording.close()
