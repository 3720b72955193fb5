"""The comparison of plans and the watch over the leader cost no healthy leader its office.

The leader meets partial fills, halts, late bars, changes of parameters and restarts of followers, on bars of a second
or an hour. Short bars also have a backlog, unless the leader waits for each order. A seed continues for at least 50
bars, and until each of these has occurred. It fails if the view or term changes, a node checks only the limits, or a
node refuses a plan. Two refusals are allowed: for other prices around a halt or a late bar, and by a node that has just
started.
"""

from __future__ import annotations

import pytest

from tests.support.agreement.honest_run import Scenario, run_scenario
from tests.support.tiers import sized
from tests.support.virtual.stand_ins import virtual_machine

SOAK_SEEDS = 40
SOAK_BARS = 50


@pytest.mark.virtual
@pytest.mark.parametrize("scenario", [Scenario(0), Scenario(15)], ids=str)
@pytest.mark.ci_cases("0-bft-1s-targets")
@pytest.mark.events_max(100_000, "it trades until each random trouble has shown, at 2,200 events per bar")
def test_the_leader_stays_through_ordinary_trouble(scenario, tmp_path, monkeypatch):
    run_scenario(scenario, tmp_path, monkeypatch, bars=sized(10, full=SOAK_BARS))


@pytest.mark.prove
@pytest.mark.parametrize("scenario", [Scenario(seed) for seed in range(SOAK_SEEDS)], ids=str)
def test_many_seeds(scenario, tmp_path, monkeypatch):
    with virtual_machine(scenario.seed + 1, has_quic=False):
        run_scenario(scenario, tmp_path, monkeypatch, bars=SOAK_BARS)
