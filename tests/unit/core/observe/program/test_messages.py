"""The decoder of the probe's messages, on valid and on damaged bytes."""

from __future__ import annotations

import json
import random
from contextlib import suppress
from typing import Any

import numpy as np
import pytest

from core.observe.program.messages import Cycles, Decoder, ProbeError
from core.timing.probe.agent.link import VERSION


def frame(head: dict[str, Any], numbers: list[int] | None = None) -> bytes:
    text, body = json.dumps(head).encode(), np.array(numbers or [], np.int64).tobytes()
    return len(text).to_bytes(4, "little") + len(body).to_bytes(4, "little") + text + body


TOTALS = {"type": "cycles", "total": 1, "skipped": 0, "dropped": 0, "clock_ns": 5}
HELLO = {"type": "hello", "version": VERSION, "pid": 7, "argv": ["bot.py"], "python": "3.9.0"}
SPANS = [{"type": "span", "id": i, "name": f"m:f{i}", "role": "named", "state": "timed", "known": []} for i in range(3)]
START = b"".join(map(frame, [HELLO, *SPANS, {"type": "nodes", "nodes": [[0, 1], [1, 2]]}]))
CYCLE = [1, 0, 1_000, 2_000, 0, 900, -1, 0, 3, 1, 0, 0, -1, 1_200, 1_500, 2, 1_500, 1_600, 1, 1_100, 1_700, 2, 4, 40]


def test_a_cycle_is_decoded_from_any_pieces_with_its_pause_cut_out() -> None:
    decoder = Decoder()
    *_, message = (each for byte in START + frame(TOTALS, CYCLE) for each in decoder.feed(bytes([byte])))
    assert isinstance(message, Cycles)
    (cycle,) = message.cycles
    assert (cycle.started_ns, cycle.wall_ns, cycle.cpu_ns, cycle.run_queue_ns) == (1_005, 700, 900, None)
    assert cycle.intervals.tolist() == [[2, 1, 2, 200, 300], [1, -1, 1, 100, 400]]
    assert cycle.folded.tolist() == [[2, 1, 2, 4, 40]]


@pytest.mark.parametrize(
    "data",
    [
        b"GET / HTTP/1.1\r\n",
        frame(HELLO | {"version": VERSION + 1}),
        frame({"type": "nodes", "nodes": [[9, 1]]}),
        frame({"type": "progress", "open": [[9, 1]], "background": []}),
        frame({"type": "samples", "frames": [], "stacks": [[True, [0], 1, 1, 1]], "count": 1, "ns": 1}),
        frame(TOTALS, CYCLE[:-1]),
        frame(TOTALS, [1, 0, 2_000, 1_000, 0, 0, 0, 0, 0, 0, 0, 0]),
    ],
    ids=["other protocol", "version", "node", "span", "frame", "cut off", "ends before it starts"],
)
def test_invalid_messages_are_refused(data: bytes) -> None:
    with pytest.raises(ProbeError):
        list(Decoder().feed(START + data))


def test_damaged_numbers_give_an_error_or_a_consistent_cycle() -> None:
    rng, decoded = random.Random(1), 0
    for _ in range(500):
        numbers = CYCLE.copy()
        numbers[rng.randrange(len(numbers))] = rng.choice([-(2**63), -2, -1, 0, 1, 2, 3, 1_550, 2**63 - 1])
        with suppress(ProbeError):
            *_, message = Decoder().feed(START + frame(TOTALS, numbers))
            assert isinstance(message, Cycles)
            for cycle in message.cycles:
                decoded += 1
                assert all(0 <= start <= end <= cycle.wall_ns for *_, start, end in cycle.intervals.tolist())
                assert set(cycle.intervals[:, 0].tolist() + cycle.folded[:, 0].tolist()) <= {1, 2}
    assert decoded > 100
