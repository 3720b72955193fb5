"""The interface between the monitor and whatever runs cycles: a swarm, a profiled program or a recording."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Protocol

from core.model.program import ProgramStatus
from core.model.records import CycleRecord, EventRow, SwarmSnapshot, VenueState
from core.model.toggles import BASELINE, Toggles


class CycleSource(Protocol):
    """What a monitor displays: a swarm, a profiled program or a recording.

    If `snapshot().loop` describes a swarm, the source is also a `SwarmClient`. A method that fails raises SessionError
    with a message for the user.
    """

    owns_swarm: bool
    """True if this command started the swarm or program, False if it attached to one."""

    seekable: bool
    """True for a recording (`core.observe.recorder.replay`)."""

    read_only: bool
    """True if nothing can be changed."""

    @property
    def may_stop(self) -> bool:
        """True if this monitor can end the swarm or program."""

    def snapshot(self) -> SwarmSnapshot:
        """Return the latest state without blocking, even while nothing is connected."""

    @property
    def cycles(self) -> Sequence[CycleRecord]:
        """The latest records, by increasing cycle number. Numbers have gaps if only some cycles are timed."""

    async def press(self, key: str) -> str:
        """Apply the toggle or preset that is bound to `key`, and return a message for the user."""

    async def set_toggles(self, toggles: Toggles) -> str:
        """Request exactly these toggles from the next cycle on, and return the outcome in a sentence."""

    async def export_profile(self, directory: Path, seconds: float) -> Path:
        """Sample the loop for `seconds`, write a new folder below `directory`, and return that folder."""

    def keep_experiment(self, values: dict[str, object]) -> None:
        """Store a finished experiment (`core.observe.analysis.experiment_log.to_dict`) with the session."""

    async def close(self) -> None:
        """Disconnect; the swarm or program continues."""


def program_snapshot(
    program: ProgramStatus,
    *,
    taken_ns: int,
    session: str,
    toggles: Toggles = BASELINE,
    cycles: tuple[CycleRecord, ...] = (),
    cycles_total: int = 0,
    events: tuple[EventRow, ...] = (),
    captions: tuple[str, ...] = (),
) -> SwarmSnapshot:
    """Return the snapshot of a program, which has no nodes, venue or orders.

    `taken_ns` is the Unix time of the last sign of life; `cycles_total` also counts cycles that were not timed.
    """
    return SwarmSnapshot(
        taken_ns=taken_ns,
        session=session,
        market="",
        nodes=(),
        leader=None,
        venue=VenueState.UNKNOWN,
        gateway_connected=False,
        toggles=toggles,
        cycles=cycles,
        cycles_total=cycles_total,
        decisions_total=0,
        denied_total=0,
        orders_sent_total=0,
        orders_filled_total=0,
        orders_rejected_total=0,
        orders=(),
        positions=(),
        cash=0.0,
        equity=0.0,
        events=events,
        captions=captions,
        program=program,
    )
