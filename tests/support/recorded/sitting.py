"""A recording of a real swarm, for tests; `python -m tests.support.recorded.sitting` records it again.

It holds the baseline for a while, then the optimised preset.
"""

from __future__ import annotations

import asyncio
import tempfile
import zlib
from dataclasses import astuple, replace
from pathlib import Path
from typing import Any

import msgpack
import numpy as np

from core.model.book_ladder import BookLadder
from core.model.messages import cycle_from_dict, cycle_to_dict
from core.model.price_chart import PriceChart
from core.model.records import CycleRecord, SwarmSnapshot
from core.model.spans import NAMES
from core.observe.recorder.recording import pack_snapshot, snapshot_from_dict
from tests.support.processes.swarm import running_swarm

ARRAYS = ("count", "inclusive_ms", "exclusive_ms", "background_ms")
RECORDING = Path(__file__).with_name("sitting.msgpack.z")
BASELINE_CYCLES = 60
OPTIMISED_CYCLES = 240


def save(snapshot: SwarmSnapshot, ladder: BookLadder, folded: bytes, chart: PriceChart, path: Path = RECORDING) -> None:
    """Write a snapshot with all its cycles, a book and prices of one instrument, and the leader's sampled stacks."""
    values = msgpack.unpackb(pack_snapshot(snapshot))
    values["ladder"], values["folded"] = ladder.to_dict(), folded
    values["chart"] = chart.to_dict() | {"fills": [astuple(fill) for fill in chart.fills]}
    values["cycles"] = [cycle_to_dict(record) for record in snapshot.cycles]
    path.write_bytes(zlib.compress(msgpack.packb(values), 9))


def _cycle(values: dict[str, Any]) -> CycleRecord:
    """Decode a cycle. Spans that were introduced after the sitting was saved took no time."""
    record = cycle_from_dict(values)
    missing = len(NAMES) - len(record.count)
    arrays = {name: np.pad(getattr(record, name), (0, missing)) for name in ARRAYS}
    return replace(record, **arrays)


def load(path: Path = RECORDING) -> tuple[SwarmSnapshot, BookLadder | None, bytes | None]:
    """What `save` wrote; older recordings hold no book and no stacks."""
    values: dict[str, Any] = msgpack.unpackb(zlib.decompress(path.read_bytes()))
    book, folded = values.pop("ladder", None), values.pop("folded", None)
    values.pop("chart", None)
    cycles = tuple(_cycle(row) for row in values["cycles"])
    ladder = None if book is None else BookLadder.from_dict(book)
    return replace(snapshot_from_dict(values), cycles=cycles), ladder, folded


async def record() -> None:
    """Run a swarm under the baseline, press 9, and keep what its monitor saw."""
    with tempfile.TemporaryDirectory() as folder:
        async with running_swarm(Path(folder)) as swarm:
            await swarm.cycles(BASELINE_CYCLES, 300)
            print(await swarm.client.press("9"))
            await swarm.cycles(OPTIMISED_CYCLES, 300)
            await asyncio.sleep(0.5)
            snapshot = swarm.snapshot()
            ladder = await swarm.client.ladder(snapshot.positions[0].instrument, 25)
            chart = await swarm.client.chart(ladder.instrument, 400)
            folded = (await swarm.client.profile(2.0))["files"]["profile.folded"]
            save(replace(snapshot, session="recording", settings={}), ladder, folded, chart)
    print(f"{len(snapshot.cycles)} cycles in {RECORDING}, {RECORDING.stat().st_size} bytes")


if __name__ == "__main__":
    asyncio.run(record())
