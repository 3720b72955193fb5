"""A recording keeps measured rounds, and says when it has none."""

from __future__ import annotations

import asyncio
from contextlib import closing
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from core.model.toggles import BASELINE
from core.observe.recorder.recording import SessionRecording
from core.observe.recorder.rounds import ROUNDS_TABLE, RoundSchedule
from core.timing.rounds.model import Absence, MeasuredRounds, Round


def of_term(term: int) -> MeasuredRounds:
    return MeasuredRounds(
        Round(leader=0, term=term, toggles=BASELINE, started_unix_ns=0, length_ns=1, delays=6, lanes=(), messages=())
    )


@pytest.mark.slow
def test_rounds_are_found_by_time_until_they_are_deleted_or_damaged(tmp_path: Path) -> None:
    with closing(SessionRecording(tmp_path / "recording.duckdb")) as recording:
        assert recording.rounds.at(15) == MeasuredRounds(absence=Absence.NOT_RECORDED)
        recording.rounds.add(10, of_term(1))
        recording.rounds.add(20, of_term(2))
        assert recording.rounds.at(15) == of_term(1)
        recording.drop_older_half()
        assert recording.rounds.at(15) == MeasuredRounds(absence=Absence.RECORDED_LATER)
        assert recording.rounds.at(25) == of_term(2)
        recording._db.execute(f"UPDATE {ROUNDS_TABLE} SET rounds = 'x'")
        with pytest.raises(ValueError, match="damaged"):
            recording.rounds.at(25)


def test_rounds_are_fetched_only_after_a_cycle_and_kept_only_if_new(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("core.observe.recorder.rounds.SAMPLED_S", 0)
    monkeypatch.setattr("core.observe.recorder.rounds.INTERVAL_S", 0)
    fetch = AsyncMock(side_effect=[of_term(1), of_term(1), of_term(2)])
    kept: list[MeasuredRounds] = []

    async def record() -> None:
        schedule = RoundSchedule(fetch, kept.append)
        for cycle in (1, 1, 2, 2, 3):
            schedule.fetch_if_due(Mock(cycles=[Mock(cycle=cycle, epoch=1, term=1)]))
            await schedule._task

    asyncio.run(record())
    assert (fetch.await_count, kept) == (3, [of_term(1), of_term(2)])
