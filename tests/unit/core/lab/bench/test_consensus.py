"""The consensus benchmark's wait for a failover."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from core.lab.bench.consensus import measure
from core.lab.bench.consensus.cluster import ConsensusCluster
from core.lab.bench.worker import ClusterError


def test_a_failover_that_decides_nothing_times_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    status = {"epoch": 1, "is_leader": True, "decided": 1, "last_commit_s": 0.0}
    monkeypatch.setattr(measure, "FAILOVER_TIMEOUT_S", 0.05)
    monkeypatch.setattr(ConsensusCluster, "running", (0, 1, 2, 3))
    monkeypatch.setattr(ConsensusCluster, "ask", AsyncMock(return_value=status))
    monkeypatch.setattr(ConsensusCluster, "kill", AsyncMock())
    with pytest.raises(ClusterError, match="after the leader was killed: timed out"):
        asyncio.run(measure.fail_over(ConsensusCluster(tmp_path, 4, "RAFT", "none", {}), 1))
