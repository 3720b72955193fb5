"""A recording keeps measured rounds, and says when it has none."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from core.model.toggles import BASELINE
from core.recorder.recording import SessionRecording
from core.recorder.rounds import ROUNDS_TABLE
from core.tracing.rounds.model import Absence, MeasuredRounds, Round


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
        assert recording.rounds.at(15).latest is None
        assert recording.rounds.at(25) == of_term(2)
        recording._db.execute(f"UPDATE {ROUNDS_TABLE} SET rounds = 'x'")
        with pytest.raises(ValueError, match="damaged"):
            recording.rounds.at(25)
