"""Splits the time of `quic_coordination` into transport, remote work, the leader's work and waiting.

The span's name suggests QUIC, but most of its time is spent in other nodes. Every node records when it moves packets
and when it works, and each instant of the span is assigned to the first of these that applies:

1. remote work: another node judges proposals, or handles or applies entries;
2. the leader's work: it builds or applies entries;
3. transport: some node encodes, decodes, encrypts, sends or receives;
4. waiting: no node does any of that. Packets are in flight, or nodes wait for the disk or a CPU core.

While the replica runs, only its CPU time counts as busy. The other intervals are short, and count in full.
"""

from __future__ import annotations

import time
import types
from collections.abc import Callable, Coroutine, Generator
from typing import Any, Final, TypeVar

import numpy as np
from numpy.typing import NDArray

from core.model.spans import INDEX
from core.timing.cycle_trace import OFF_CPU, CycleTrace, SwarmTrace
from net.transport.settings import HANDLING, RECEIVING, SENDING

PARTS: Final = ("transport", "remote work", "leader's work", "waiting")

Intervals = list[tuple[int, int]]
_Result = TypeVar("_Result")
_COORDINATION: Final = INDEX["quic_coordination"]
_ENCODING: Final = INDEX["quic_message_serialization"], INDEX["quic_network_send"]


def split_coordination(trace: SwarmTrace, cycle: CycleTrace) -> dict[str, Intervals]:
    """Split a cycle's coordination time into the categories in `PARTS`, as (start, end) intervals in ns.
    The result is empty unless every node's trace covers the cycle."""
    spans = np.array(cycle.intervals, np.int64).reshape(-1, 3)
    whole = spans[spans[:, 0] == _COORDINATION, 1:]
    nodes = {each.node for each in trace.activity}
    if not whole.size or cycle.leader not in nodes or any(each.since_ns > whole.min() for each in trace.activity):
        return {}
    first_ns, last_ns = int(whole.min()), int(whole.max())
    rows = {each.node: [_overlapping(each.intervals, first_ns, last_ns)] for each in trace.activity}
    for work in trace.work:
        if work.node in nodes and work.end_ns > first_ns and work.start_ns < last_ns:
            rows[work.node].append(np.array([(HANDLING, work.start_ns, work.end_ns)]))
    encoding = spans[np.isin(spans[:, 0], _ENCODING)]
    encoding[:, 0] = SENDING
    rows[cycle.leader].append(encoding)
    by_node = {node: np.concatenate(parts) for node, parts in rows.items()}
    edges = np.concatenate([whole.ravel(), *(each[:, 1:].ravel() for each in by_node.values())])
    edges = np.unique(edges.clip(first_ns, last_ns))
    # From here on, each array has one element for each segment between two edges.
    transport, remote, own = np.zeros((3, edges.size - 1), np.bool_)
    for node, each in by_node.items():
        running = ~_covered(edges, each[each[:, 0] == OFF_CPU, 1:])
        sending, receiving, handling = (
            running & _covered(edges, each[each[:, 0] == kind, 1:]) for kind in (SENDING, RECEIVING, HANDLING)
        )
        # Receiving encloses handling, which may enclose sending.
        transport |= sending | receiving
        (own if node == cycle.leader else remote)[handling & ~sending] = True
    parts = np.select([~_covered(edges, whole), remote, own, transport], [-1, 1, 2, 0], default=3)
    starts, ends = edges[:-1], edges[1:]
    return {
        name: list(zip(starts[parts == k].tolist(), ends[parts == k].tolist(), strict=True))
        for k, name in enumerate(PARTS)
    }


def _overlapping(packed: bytes, first_ns: int, last_ns: int) -> NDArray[np.int64]:
    """Return the rows of (kind, start, end) that touch a cycle. A trace covers many, and sorting them all is costly."""
    rows = np.frombuffer(packed, np.int64).reshape(-1, 3)
    touching: NDArray[np.int64] = rows[(rows[:, 2] >= first_ns) & (rows[:, 1] <= last_ns)]
    return touching


def _covered(edges: NDArray[np.int64], intervals: NDArray[np.int64]) -> NDArray[np.bool_]:
    """Return whether each segment between consecutive `edges` lies in one of `intervals`, rows of (start, end)."""
    begun, ended = (np.searchsorted(np.sort(column), edges[:-1], "right") for column in intervals.T)
    return begun > ended


async def with_steps_timed(
    work: Coroutine[Any, Any, _Result], record: Callable[[tuple[int, int, int]], None]
) -> _Result:
    """Await `work`, calling `record((HANDLING, start_ns, end_ns))` for each stretch that it runs between awaits."""
    return await _timed_steps(work, record)


@types.coroutine
def _timed_steps(
    work: Coroutine[Any, Any, _Result], record: Callable[[tuple[int, int, int]], None]
) -> Generator[Any, Any, _Result]:
    resume: Callable[[Any], Any] = work.send
    value: Any = None
    while True:
        start_ns = time.perf_counter_ns()
        try:
            awaited = resume(value)
        except StopIteration as stop:
            result: _Result = stop.value
            return result
        finally:
            record((HANDLING, start_ns, time.perf_counter_ns()))
        try:
            resume, value = work.send, (yield awaited)
        except BaseException as error:
            resume, value = work.throw, error
