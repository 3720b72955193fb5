"""A session is one directory however it is spelled, and one supervisor holds it."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from core.commands.launch.start import new_session
from core.market.load import load_market
from core.model.market.errors import MarketDataError
from core.model.market.spec import Instruments
from core.session.settings import load_settings, write_settings
from core.session.store import (
    Session,
    SessionError,
    SupervisorStatus,
    create_session,
    find_session,
    running_sessions,
    sessions_root,
)
from tests.support.market.recordings import capture, panel, write_capture


@pytest.fixture
def running(tmp_path: Path) -> Iterator[Session]:
    """A session under `tmp_path/home`, and a process that has its directory on its command line, as a supervisor."""
    session = Session((tmp_path / "home" / "sessions" / "one").resolve())
    session.directory.mkdir(parents=True)
    write_settings(load_settings(), session.settings_file)
    command = ["sh", "-c", "echo; read line", "sh", str(session.directory)]
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert process.stdout is not None
    process.stdout.readline()  # before it runs it has no command line
    session.write_swarm(SupervisorStatus(process.pid, 0, "running", True))
    yield session
    process.communicate()


def test_a_running_session_is_found_by_any_spelling_of_its_directory(
    running: Session, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    link = tmp_path / "link"
    link.symlink_to(running.directory)
    monkeypatch.chdir(tmp_path)
    for spelling in (running.directory, link, Path("home/sessions/../sessions/one"), Path("link")):
        found = find_session(spelling)
        assert found.running() is not None, spelling
        assert found == running


def test_where_nothing_runs_the_last_session_is_offered_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))
    with pytest.raises(SessionError, match=r"start one with `tradetui`$"):
        find_session(None)
    for name in ("20260102-030405-7", "20260102-030406-8"):
        (sessions_root() / name).mkdir(parents=True)
        write_settings(load_settings(), sessions_root() / name / "session.toml")
    with pytest.raises(SessionError, match=r"`tradetui attach 20260102-030406-8`$"):
        find_session(None)


def test_the_owner_of_a_stopped_bot_is_told_of_its_positions(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))
    (sessions_root() / "bot").mkdir(parents=True)
    write_settings(load_settings(venue_address="ws://127.0.0.1:9"), sessions_root() / "bot" / "session.toml")
    with pytest.raises(SessionError, match=r"bot, traded at an exchange, where its positions stay open"):
        find_session(None)


def test_a_running_session_below_a_relative_home_is_found_and_not_dropped_as_old(
    running: Session, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TRADETUI_HOME", "home")
    assert sessions_root().is_absolute()
    assert running_sessions() == [running]
    os.utime(running.directory, (0, 0))
    newer = sessions_root() / "two"
    newer.mkdir()
    write_settings(load_settings(), newer / "session.toml")
    new_session(load_settings(kept_sessions=1))
    assert running.settings_file.exists()


@pytest.mark.slow
def test_after_the_clock_was_set_back_the_sessions_of_before_go_first(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))
    made = [create_session(load_settings(), sessions_root() / name) for name in ("a", "b", "c")]
    for session, ahead_s in zip(made, (3_600, 7_200, -60), strict=True):
        os.utime(session.settings_file.parent, (time.time() + ahead_s,) * 2)
    new_session(load_settings(kept_sessions=2))
    assert [session.directory.exists() for session in made] == [False, True, True]


def test_a_session_that_is_made_through_a_link_is_known_by_where_it_is(tmp_path: Path) -> None:
    (tmp_path / "there").mkdir()
    (tmp_path / "link").symlink_to(tmp_path / "there")
    assert create_session(load_settings(), tmp_path / "link" / "one").directory == (tmp_path / "there/one").resolve()


@pytest.mark.slow
def test_a_session_keeps_its_instruments_and_their_units_whatever_its_data_becomes(tmp_path: Path) -> None:
    sheet = panel(symbols=("AAA", "BBB"))
    path = sheet.write(tmp_path / "mine.csv")
    session = create_session(load_settings(data=str(path)), tmp_path / "one")
    traded = session.instruments()
    assert traded == Instruments(("AAA", "BBB"), tick_size=1e-5, lot_size=1.0)
    sheet.rows[-1][-1] += 0.001
    sheet.write(path)
    assert load_market(path).spec.tick_size == 0.001
    assert load_market(path, traded).spec.traded == traded
    panel(symbols=("AAA", "CCC")).write(path)
    with pytest.raises(
        MarketDataError, match=r"the market data holds AAA, CCC, the session trades AAA, BBB\. Restore the data"
    ):
        load_market(path, traded)


@pytest.mark.slow
def test_a_capture_is_read_in_the_units_of_its_session(tmp_path: Path) -> None:
    path = write_capture(tmp_path / "mine", {"btcusdt": capture()})
    finer = replace(load_market(path).spec.traded, tick_size=0.0001, lot_size=0.001)
    data = load_market(path, finer)
    assert data.spec.traded == finer
    assert (data.closes(0, 50) == load_market(path).closes(0, 50)).all()


@pytest.mark.slow
def test_a_second_supervisor_of_a_session_ends_with_a_sentence_and_leaves_the_first_ones_word(tmp_path: Path) -> None:
    session = Session(tmp_path.resolve())
    write_settings(load_settings(), session.settings_file)
    told = SupervisorStatus(1, 0, "running", True)
    session.write_swarm(told)
    with session.supervised():
        with pytest.raises(SessionError, match="is already running under a supervisor process"), session.supervised():
            pass
        ended = subprocess.run(
            [sys.executable, "-m", "core.commands.launch.supervisor", str(session.directory)],
            capture_output=True,
            text=True,
            encoding="utf-8",
        )
    assert ended.returncode == 1
    assert ended.stderr.startswith(
        f"supervisor: {session.directory} is already running under a supervisor process; `tradetui attach"
    )
    assert session.read_swarm() == told
    assert not (session.directory / "log").exists(), "no process was started"
    with session.supervised():
        """The first one is gone."""
