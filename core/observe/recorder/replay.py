"""Replays a recording as a series of snapshots, from any point and at any speed."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from core.model.book_ladder import BookLadder
from core.model.orders.history import DeniedDecision, OrderHistory
from core.model.phase import KILLED_PHASE
from core.model.price_chart import PriceChart
from core.model.records import CycleRecord, ProcessUse, SwarmSnapshot
from core.model.signals import SignalSource
from core.model.toggles import key_between
from core.observe.client.profile_snapshot import write_export, write_spans
from core.observe.client.pushes import CYCLES_KEPT, EVENTS_KEPT, ORDERS_KEPT
from core.observe.client.signals.reader import SignalReader
from core.observe.recorder.idle_states import repeat_ns
from core.observe.recorder.recording import SessionRecording
from core.observe.recorder.signals_table import RecordedArchive
from core.timing.rounds.model import MeasuredRounds

READ_AGAIN_S = 0.1
CHART_POINTS_MAX = 400
"""Maximum number of points in a chart. Each one requires unpacking a state of the whole swarm."""
RECORDER_DELAY_NS = 30 * 10**9
"""A state that is overdue by this much was not recorded, because the swarm or its recorder was down."""
NOTHING_CHANGES = "this is a recording: nothing can be changed"


class Replay:
    """A `CycleSource` that plays the recording of a swarm or a program."""

    owns_swarm = False
    may_stop = False
    seekable = True
    read_only = True
    operator = None

    def __init__(
        self,
        recording: SessionRecording,
        speed: float,
        clock: Callable[[], float] = time.monotonic,
        *,
        was_killed: bool = False,
    ) -> None:
        """A `speed` of 2 plays twice as fast, and 0 pauses. Raises RecordingError for an empty recording."""
        self.recording = recording
        self._clock = clock
        self._was_killed = was_killed
        self.first_ns, self.last_ns = recording.span_ns()
        self.speed = speed
        self._from_ns = self.first_ns
        self._since_s = clock()
        self._read_ns = -1
        self._snapshot: SwarmSnapshot | None = None
        self._steps = RecordedArchive(recording.signals, lambda: self.now_ns)
        self.signals: SignalSource = SignalReader(self._steps)

    @property
    def now_ns(self) -> int:
        """The current position of the replay in Unix time. It stops at the end of the recording."""
        return min(self.last_ns, self._from_ns + int((self._clock() - self._since_s) * self.speed * 1e9))

    def seek(self, at_ns: int) -> None:
        """Continue playing from `at_ns`, clamped to the recording."""
        self._from_ns = min(self.last_ns, max(self.first_ns, at_ns))
        self._since_s = self._clock()
        self._read_ns = -1

    def seek_to_cycle(self, cycle: int) -> None:
        """Continue playing from the end of `cycle`. Raises RecordingError if it was not recorded."""
        self.seek(self.recording.end_of_cycle_ns(cycle))

    def end_of_step_ns(self, step: int, *, after: int) -> int | None:
        """Return the Unix time at which the first kept step from `step` on, or else the last one, is complete.

        Return None if no step later than `after` is kept. Raises ValueError or RecordingError for damage.
        """
        located = self._steps.locate(step, after=after)
        if located is None:
            return None
        decided_ns, cycle = located
        if cycle is None:
            return decided_ns
        return max(decided_ns, self.recording.end_of_cycle_ns(cycle))

    def toggle_marks(self) -> list[tuple[int, str]]:
        """Return (Unix ns, key) for each toggle change. `key` is the one key press that causes it, or else ""."""
        try:
            changes = self.recording.toggle_changes()
        except ValueError:  # toggles of a later release: `snapshot` reports them when they are reached
            return []
        return [(at_ns, key if len(key := key_between(old, new)) == 1 else "") for at_ns, old, new in changes]

    def fault_marks(self) -> list[int]:
        """Return the Unix time of each injected fault and each error."""
        return self.recording.fault_times_ns()

    def snapshot(self) -> SwarmSnapshot:
        now_ns = self.now_ns
        due = self._snapshot is None or abs(now_ns - self._read_ns) >= READ_AGAIN_S * 1e9 or now_ns == self.last_ns
        if due and now_ns != self._read_ns:
            self._snapshot = self._read(now_ns)
            self._read_ns = now_ns
        assert self._snapshot is not None
        return self._snapshot

    def _read(self, at_ns: int) -> SwarmSnapshot:
        """Return the snapshot at `at_ns`. The last state before an unclean end must not pass for a running swarm."""
        snapshot = self.recording.snapshot(at_ns, CYCLES_KEPT, EVENTS_KEPT, ORDERS_KEPT)
        if self._was_killed and at_ns == self.last_ns:
            return replace(snapshot, phase=KILLED_PHASE)
        if snapshot.program is None and at_ns - snapshot.recorded_ns > repeat_ns(snapshot) + RECORDER_DELAY_NS:
            return replace(snapshot, taken_ns=snapshot.recorded_ns)  # The monitor then shows it as stale.
        return snapshot

    @property
    def cycles(self) -> Sequence[CycleRecord]:
        return self.snapshot().cycles

    async def press(self, key: str) -> str:
        return f"{key}: {NOTHING_CHANGES}"

    async def _refuse(self, *_: Any, **__: Any) -> Any:
        raise ValueError(NOTHING_CHANGES)

    take_control = give_up_control = change_trading = export_pair = _refuse
    set_toggles = kill_node = set_fault = set_condition = _refuse

    async def rounds(self) -> MeasuredRounds:
        """Return the last rounds of voting that were recorded. Raises ValueError if they are damaged."""
        return self.recording.rounds.at(self.now_ns)

    async def ladder(self, instrument: str, levels: int) -> BookLadder:
        raise ValueError("cannot show the book in a replay: a recording does not keep order books")

    async def chart(self, instrument: str, steps: int) -> PriceChart:
        """Return a chart of up to `steps` points, one per second."""
        return self.recording.chart(instrument, self.now_ns, min(steps, CHART_POINTS_MAX))

    async def order_history(self, order: str) -> OrderHistory:
        raise ValueError(
            "cannot show an order's steps in a replay: a recording keeps an order's state, but not its history"
        )

    async def denied_decisions(self) -> list[DeniedDecision]:
        raise ValueError(
            "cannot list these orders in a replay: a recording keeps how many were vetoed or denied, not which"
        )

    async def process_use(self, node: int) -> ProcessUse:
        raise ValueError("cannot show process details in a replay: a recording has no processes")

    def keep_experiment(self, values: dict[str, object]) -> None:
        """Do nothing: a recording is read-only."""

    async def export_profile(self, directory: Path, seconds: float) -> Path:
        """Export the current snapshot without a profile, because there is no process to sample."""
        return write_export(directory, self.snapshot(), {})

    async def close(self) -> None:
        self.recording.close()


def write_csv(replay: Replay, cycle: int | None, path: Path) -> None:
    """Write the span statistics at the end of `cycle` as CSV, like the monitor's key `e`. None means the last cycle."""
    if cycle is None:
        replay.seek(replay.last_ns)
    else:
        replay.seek_to_cycle(cycle)
    write_spans(path, replay.snapshot())
