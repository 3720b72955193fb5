import numpy as np
import pytest

from core.model.loop import Span, SpanTree
from core.model.records import program_cycle
from core.model.toggles import BASELINE
from core.observe.program.slowdowns.own_times import OwnTimes

TREE = SpanTree((Span("step"), *(Span(name, "step") for name in ("sleep", "caller", "helper"))))


def cycle(queue_ms):
    """Return a cycle that sleeps for 5 ms, and whose `caller` computes for 2 ms in a shared helper."""
    ms = 2.0 + queue_ms
    arrays = map(np.array, ([1] * 4, [5 + ms, 5, ms, ms], [0, 5, 0, ms], [0.0] * 4))
    return program_cycle(TREE, 1, 0, 5 + ms, 0.0, BASELINE, *arrays, run_queue_ms=queue_ms)


def test_a_wait_for_a_processor_is_deducted_in_full_from_each_stage_that_it_lengthened():
    times = OwnTimes()
    times.take(cycle(0.0))
    wall_ms, net_ms = times.take(cycle(30.0))
    assert wall_ms == pytest.approx([0, 5, 32, 32])
    assert net_ms == pytest.approx([0, 5, 2, 2])
