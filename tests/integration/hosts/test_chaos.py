"""Seeded faults on real processes, judged by the exchange's record (docs/internals/testing.md)."""

from __future__ import annotations

from pathlib import Path

import pytest

from core.model.cores import usable_cores
from tests.support.chaos.campaign import run_campaign
from tests.support.chaos.run import Plan
from tests.support.hosts.sandbox import why_unavailable

pytestmark = [pytest.mark.prove, pytest.mark.swarm]


@pytest.mark.timeout(3_600)
@pytest.mark.parametrize("mode", ["bft", "raft"])
def test_no_order_is_doubled_lost_or_beyond_the_limits_and_trading_resumes(tmp_path: Path, mode: str) -> None:
    if reason := why_unavailable():
        pytest.skip(reason)
    failures = run_campaign([Plan(seed, mode) for seed in range(1, 11)], tmp_path, jobs=usable_cores())
    assert not failures, "\n".join(failures)
