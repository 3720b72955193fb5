"""The split of coordination into transport, work and waiting: from the nodes' records to a recorded sample."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import msgpack
import pytest

from core.model.records import CoordinationSample
from core.model.spans import INDEX
from core.observe.recorder.coordination_samples import CoordinationSampler
from core.observe.recorder.recording import pack_snapshot, snapshot_from_dict
from core.timing.coordination import split_coordination, with_steps_timed
from core.timing.cycle_trace import WORK_KEPT, CycleTrace, SwarmTrace, TraceBuffer, gathered
from net.transport.settings import HANDLING, RECEIVING, SENDING
from tests.support.recorded.sitting import load

MS = 1_000_000


def nodes(cycle: int = 1) -> tuple[TraceBuffer, TraceBuffer]:
    """Return a leader and a follower after one round, whose coordination lasts from 10 to 30 ms."""
    leader, follower = TraceBuffer(0), TraceBuffer(1)
    leader.cycles.append(CycleTrace(cycle, 0, 5 * MS, 35 * MS, ((INDEX["quic_coordination"], 10 * MS, 30 * MS),)))
    for node, kind, start_ms, end_ms in (
        (leader, HANDLING, 8, 13),
        (leader, SENDING, 11, 12),
        (follower, RECEIVING, 15, 18),
        (follower, HANDLING, 16, 18),
        (leader, RECEIVING, 17, 19),
        (follower, SENDING, 23, 24),
        (leader, HANDLING, 28, 33),
    ):
        node.activity.append((kind, start_ms * MS, end_ms * MS))
    follower.add_consensus(20 * MS, 25 * MS, 4 * MS)
    return leader, follower


def trace_of(*buffers: TraceBuffer, after_ns: int = 0) -> SwarmTrace:
    return gathered(msgpack.unpackb(msgpack.packb(each.to_dict(after_ns))) for each in buffers)


def test_each_instant_of_coordination_belongs_to_exactly_one_part() -> None:
    trace = trace_of(*nodes())
    parts = split_coordination(trace, trace.cycles[0])
    by_ms = {name: [ms for a, b in intervals for ms in range(a // MS, b // MS)] for name, intervals in parts.items()}
    assert by_ms == {
        "transport": [11, 15, 18, 23],
        "remote work": [16, 17, 20, 21, 24],
        "leader's work": [10, 12, 28, 29],
        "waiting": [13, 14, 19, 22, 25, 26, 27],
    }


def test_a_cycle_is_not_split_if_a_node_no_longer_has_its_intervals() -> None:
    leader, follower = nodes()
    cut = trace_of(leader, follower, after_ns=12 * MS)
    assert split_coordination(cut, cut.cycles[0]) == {}
    follower.activity.extend([(SENDING, 40 * MS, 41 * MS)] * WORK_KEPT)
    overrun = trace_of(leader, follower)
    assert split_coordination(overrun, overrun.cycles[0]) == {}


def test_timing_a_coroutine_passes_on_its_result_and_its_cancellation() -> None:
    async def work(wait_s: float) -> str:
        await asyncio.sleep(wait_s)
        return "done"

    async def run() -> None:
        steps: list[tuple[int, int, int]] = []
        assert await with_steps_timed(work(0), steps.append) == "done"
        assert [kind for kind, _, _ in steps] == [HANDLING, HANDLING]
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(with_steps_timed(work(60), steps.append), 0.001)

    asyncio.run(run())


def test_a_sample_is_recorded_under_the_toggles_of_its_cycle() -> None:
    snapshot = load()[0]
    record = snapshot.cycles[-1]

    async def fetch(window_ns: int) -> SwarmTrace:
        return trace_of(*nodes(record.cycle))

    async def run() -> list[tuple[CoordinationSample, ...]]:
        sampler, recorded = CoordinationSampler(fetch), []
        for cycles in (snapshot.cycles[:-1], snapshot.cycles[:-1], snapshot.cycles, snapshot.cycles):
            packed = pack_snapshot(sampler.annotate(replace(snapshot, cycles=cycles)))
            recorded.append(snapshot_from_dict(msgpack.unpackb(packed)).coordination)
            await asyncio.sleep(0)
        return recorded

    sample = CoordinationSample(record.toggles, 1, (4.0, 5.0, 4.0, 7.0))
    assert asyncio.run(run()) == [(), (), (sample,), (sample,)]
