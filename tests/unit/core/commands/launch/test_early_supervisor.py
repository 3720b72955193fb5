"""A supervisor that starts before its session: when it is started, taken and ended, and where its errors go."""

from __future__ import annotations

import os
import time

import pytest

from core.commands.launch import early_supervisor
from core.commands.launch.start import new_session, start_swarm
from core.session.home import unnamed_session_directory
from core.session.settings import Settings
from core.session.store import SupervisorStatus, sessions_root

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _nothing_waits_afterwards(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    yield
    early_supervisor.discard()


def test_it_ends_with_its_command_and_leaves_no_file(tmp_path):
    early_supervisor.launch(str(tmp_path / "new"), owned=False)
    early = early_supervisor.take(tmp_path / "new", owned=False)
    early.process.stdin.close()
    assert early.process.wait() == 0
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(("name", "owned"), [("other", True), ("new", False)])
def test_one_that_waits_for_something_else_is_ended(tmp_path, name, owned):
    early_supervisor.launch(str(tmp_path / "new"), owned=True)
    process = early_supervisor._waiting.process
    assert early_supervisor.take(tmp_path / name, owned=owned) is None
    assert process.returncode is not None
    assert early_supervisor._waiting is None


def test_a_guessed_name_never_decides_where_a_session_is_stored(tmp_path):
    early_supervisor.launch(str(tmp_path / "guessed"), owned=True)
    assert new_session(Settings()).directory.parent == sessions_root()


def test_an_unnamed_session_is_created_where_the_supervisor_expects_it(monkeypatch):
    early_supervisor.launch(None, owned=True)
    planned = early_supervisor.planned_directory()
    monkeypatch.setattr(time, "strftime", lambda form, moment: "a-second-later")
    assert new_session(Settings()).directory == planned
    assert planned.parent == sessions_root()


def test_none_is_started_for_a_session_that_exists():
    session = new_session(Settings())
    for name in (session.directory.name, str(session.directory)):
        early_supervisor.launch(name, owned=False)
        assert early_supervisor._waiting is None


def test_a_running_swarm_is_noticed_and_a_damaged_status_is_not():
    session = new_session(Settings())
    for phase, expected in (("running", True), ("stopped", False)):
        session.write_swarm(SupervisorStatus(os.getpid(), 0, phase, False))
        assert early_supervisor.may_be_running() is expected
    for text in ("", "[]", '{"supervisor_pid": "x", "phase": "running"}'):
        session.swarm_file.write_text(text, encoding="utf-8")
        assert not early_supervisor.may_be_running()


def test_what_it_printed_and_raised_while_importing_reaches_the_log(tmp_path, monkeypatch):
    (tmp_path / "uvloop.py").write_text("print('loading', flush=True); raise ImportError('broken')", encoding="utf-8")
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join(filter(None, (str(tmp_path), os.environ.get("PYTHONPATH")))))
    early_supervisor.launch(None, owned=False)
    session = new_session(Settings())
    started = start_swarm(Settings(), owned=False, session=session)
    assert "core.commands.launch.early_supervisor" in started.supervisor.args
    assert started.supervisor.wait() == 1
    lines = (session.folder("log") / "supervisor.log").read_text(encoding="utf-8").splitlines()
    assert (lines[0], lines[-1]) == ("loading", "ImportError: broken")


def test_two_unnamed_sessions_of_one_second_get_different_folders(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))
    first = unnamed_session_directory()
    first.mkdir(parents=True)
    assert unnamed_session_directory() > first
