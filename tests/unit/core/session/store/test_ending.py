"""How a session's last run ended."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from core.session.store import ProcessState, Session, SupervisorStatus
from core.session.store.ending import Ending, last_ending, read_end, record_end

STATUS = SupervisorStatus(1, 5, "running", True, (ProcessState("gateway", 2, "running", 0),))


@pytest.mark.parametrize(
    ("phase", "cause", "ending"),
    [
        ("stopped", None, Ending.STOPPED),
        ("stopped", "", Ending.STOPPED),
        ("stopped", "it received SIGHUP", Ending.INTERRUPTED),
        ("stopped", "failed: gateway keeps dying", Ending.FAILED),
        ("failed: venue cannot run", None, Ending.FAILED),
        ("running", None, Ending.CRASHED),
        ("running", "its supervisor died", Ending.CRASHED),
        ("stopping", "", Ending.CRASHED),
    ],
)
def test_the_last_phase_and_the_record_decide(tmp_path: Path, phase: str, cause: str | None, ending: Ending) -> None:
    session = Session(tmp_path)
    session.write_swarm(replace(STATUS, phase=phase))
    if cause is not None:
        record_end(session, cause)
    assert last_ending(session)[0] is ending


def test_a_status_that_a_power_loss_emptied_is_a_crash_and_none_at_all_is_not(tmp_path: Path) -> None:
    session = Session(tmp_path)
    assert last_ending(session)[0] is Ending.STOPPED
    session.swarm_file.write_bytes(b"")
    assert last_ending(session)[0] is Ending.CRASHED


def test_an_order_does_not_cover_the_next_run(tmp_path: Path) -> None:
    session = Session(tmp_path)
    session.write_swarm(STATUS)
    record_end(session)
    session.write_swarm(replace(STATUS, started_ns=6))
    assert read_end(session) is None
