"""The description of what a bot holds, and which stop orders rest."""

from __future__ import annotations

from pathlib import Path

import pytest
from msgspec.structs import replace

from core.model.protection import Cover, StopCheck
from core.model.records import Severity
from core.session.left_stops import REFRESH_NS, UNKNOWN_HOLDINGS, Holdings, HoldingsFile, describe_left
from core.session.store import Session, SupervisorStatus
from tests.support.command_line import said

RESTING = StopCheck(Cover.RESTING, trigger_price=95.0, quantity=100.0)
HELD = Holdings(10**9, {"AAPL": 100.0, "KO": 10.0}, stops={"AAPL": RESTING}, is_connected=True)
LINES = [
    "still open, with no stop order at the venue: 10 KO",
    "still open: 100 AAPL",
    "AAPL: a stop order for 100 at 95 rests at the venue",
    "no other stop acts while the swarm is stopped",
]
DATED = f"as last known at 1970-01-01 00:00:01 UTC, {LINES[0]}"


@pytest.fixture
def session(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Session:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))
    session = Session(tmp_path / "sessions" / "desk")
    session.directory.mkdir(parents=True)
    session.settings_file.write_text('venue_address = "ws://127.0.0.1:1"', encoding="utf-8")
    return session


@pytest.mark.parametrize(
    ("is_final", "since_ns", "first"), [(True, 0, LINES[0]), (False, 0, DATED), (True, 10**10, DATED)]
)
def test_only_the_state_that_a_stop_has_just_left_needs_no_time(
    session: Session, is_final: bool, since_ns: int, first: str
) -> None:
    HoldingsFile(session).store(replace(HELD, is_final=is_final))
    assert describe_left(session, since_ns) == [first, *LINES[1:]]


def test_holdings_are_stored_when_they_change_or_age(session: Session) -> None:
    file = HoldingsFile(session)
    file.store(HELD)
    assert not file.lacks(replace(HELD, time_ns=HELD.time_ns + 1))
    assert file.lacks(replace(HELD, time_ns=HELD.time_ns + REFRESH_NS))
    assert file.lacks(replace(HELD, stops={}))


def test_a_session_of_1_0_is_described_only_by_its_last_run(session: Session) -> None:
    session.add_event(Severity.INFO, "stops", LINES[2])
    session.write_swarm(SupervisorStatus(1, 0, "stopped", True))
    assert describe_left(session)[0].endswith(LINES[2])
    session.write_swarm(SupervisorStatus(1, 2**62, "running", True))
    assert describe_left(session) == [UNKNOWN_HOLDINGS]


@pytest.mark.parametrize(("name", "code"), [(["desk"], 1), ([], 2)])
def test_status_describes_a_stopped_bot_and_keeps_its_exit_code(
    session: Session, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], name: list[str], code: int
) -> None:
    HoldingsFile(session).store(HELD)
    (session.folder("node-0") / "log").touch()
    exit_code, output, _ = said(capsys, monkeypatch, "status", *name)
    assert exit_code == code
    assert LINES[2] in output
