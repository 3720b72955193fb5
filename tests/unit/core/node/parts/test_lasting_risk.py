"""The day's opening equity reaches the disk."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import Mock

import pytest

from core.node.parts.lasting_risk import LastingRisk
from core.strategy.judgement import PreTradeLimits
from tests.support.waiting import until


def test_the_file_is_written_at_once_and_synced_after_the_cycle(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sync_file = Mock()
    monkeypatch.setattr("core.node.parts.lasting_risk.sync_file", sync_file)
    file = tmp_path / "day.json"

    async def open_day() -> None:
        LastingRisk(PreTradeLimits(), file, Mock()).open_day(10**18, lap=0, equity=1_234)
        assert b"1234" in file.read_bytes()
        assert not sync_file.called
        await until(lambda: sync_file.called, what="the sync")

    asyncio.run(open_day())
