"""What a toggle could do at most."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.loop import SWARM_SPANS
from core.model.toggles import BASELINE, FIELD_OF_KEY, OPTIMISED, Consensus, DtwKernel, Serialization, Toggles
from core.observe.analysis.stages import ACTS_ON
from core.observe.analysis.statistics import span_table
from core.observe.analysis.what_if import what_if
from tests.support.recorded.key_gains import measured_gain, snapshot_of
from tests.support.tui.fixtures import FakeSession


def cycles_with(toggles=BASELINE):
    return [replace(each, toggles=toggles) for each in FakeSession(seed=1, cycles=50).cycles]


def test_a_limit_is_never_beaten_by_what_the_spans_say():
    cycles = cycles_with()
    coordination = span_table(cycles).shares()["quic_coordination"]
    found = what_if(cycles, {}, ["b"])
    assert found.ratio == pytest.approx(1 / (1 - coordination + coordination / 20))
    assert found.assumption == "consensus (QUIC) ÷20"
    assert what_if(cycles, {}, ["b", "c"]).ratio > found.ratio
    assert what_if(cycles, {}, ["z"]).ratio == pytest.approx(1.0)
    on = what_if(cycles_with(replace(BASELINE, batching=True)), {}, ["b"])
    assert (round(on.ratio, 9), on.assumption) == (1.0, "b is on already")


@pytest.mark.parametrize(
    ("toggles", "key", "saves"),
    [
        (replace(BASELINE, dtw_kernel=DtwKernel.PYTHON), "d", True),
        (replace(BASELINE, dtw_kernel=DtwKernel.NUMBA), "d", True),
        (BASELINE, "d", True),
        (replace(BASELINE, dtw_kernel=DtwKernel.TOPK), "d", False),
        (replace(BASELINE, serialization=Serialization.CAPNP), "s", True),
        (replace(BASELINE, serialization=Serialization.MSGPACK_COLUMNS), "s", False),
        (BASELINE, "m", True),
        (replace(BASELINE, consensus=Consensus.RAFT), "m", False),
        (OPTIMISED, "p", False),
    ],
)
def test_a_press_saves_time_where_it_leads_to_a_faster_value(toggles: Toggles, key: str, saves: bool) -> None:
    found = what_if(cycles_with(toggles), {}, [key])
    assert (found.ratio > 1.0 + 1e-9, "on already" not in found.assumption) == (saves, saves)


def test_every_toggle_says_where_it_acts():
    assert set(ACTS_ON) == set(FIELD_OF_KEY)
    assert all(span in SWARM_SPANS for spans in ACTS_ON.values() for span in spans)


@pytest.mark.parametrize(
    ("name", "key"),
    [
        ("b,s,m=raft,p,c@REGION", "o"),
        ("m=raft,p,c@DATA_CENTRE", "o"),
        ("b,s,o,p@REGION", "m"),
        ("b,s,m=raft,c@SLOW_EXCHANGE", "p"),
        ("b,s,m=raft@NONE", "c"),
    ],
)
def test_a_limit_lies_above_the_measured_gain_but_not_far(name, key):
    snapshot = snapshot_of(name)
    limit = what_if(snapshot.cycles, {}, [key])
    assert 1.0 <= limit.ratio / measured_gain(name, key) < 2.0


def test_async_confirmation_cannot_outrun_the_venue():
    cycles = snapshot_of("s,m=raft@SLOW_EXCHANGE").cycles
    at_venue = span_table(cycles).shares()["order_execution"]
    assert what_if(cycles, {}, ["b", "c"]).ratio < 2 / at_venue
