"""Stalls in the processes of a real swarm. Other tests may add waits for a processor, so those are left aside."""

from __future__ import annotations

import asyncio
import sys

import pytest

from tests.support.causes.planting import misjudged, plant_in_place, plant_in_swarm

pytestmark = [pytest.mark.swarm, pytest.mark.skipif(sys.platform != "linux", reason="the evidence comes from /proc")]


@pytest.mark.parametrize(
    ("place", "kinds"),
    [
        ("node-0", ["compute", "collect", "receive"]),
        ("node-2", ["sleep", "freeze"]),
        ("gateway", ["acquire", "task"]),
        ("venue", ["compute", "freeze"]),
        ("strategy", ["sleep"]),
    ],
)
def test_planted_stalls_get_their_cause_process_and_place(place, kinds, tmp_path):
    assert misjudged(plant_in_place(tmp_path, place, [(kind, 0.3) for kind in kinds * 3])) == {}


def test_a_slow_follower_outside_the_quorum_is_not_the_cause(tmp_path):
    plans = {"node-0": [("receive", 0.3)] * 3, "node-3": [("sleep", 0.6)] * 3}
    found = asyncio.run(plant_in_swarm(tmp_path, plans, toggles="optimised"))
    assert misjudged([each for each in found if each.planted["process"] == "node-0"]) == {}
