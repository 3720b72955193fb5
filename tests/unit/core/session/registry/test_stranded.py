"""Swarms that have lost their folder or their supervisor."""

import asyncio
import shutil
import signal

import pytest

from core.commands.launch.start import new_session
from core.session.registry.index import register
from core.session.registry.stranded import refuse_occupied_folder, stop_swarm
from core.session.settings import Settings
from core.session.store import SessionError
from tests.support.processes.registered import idle_member, idle_process, stored_session


def test_a_frozen_member_without_a_supervisor_is_stopped_and_no_other(tmp_path):
    session = stored_session(Settings(), tmp_path / "desk")
    with idle_member(session.directory) as member, idle_member(tmp_path / "other") as other:
        member.send_signal(signal.SIGSTOP)
        assert asyncio.run(stop_swarm(session))
        assert member.wait() == -signal.SIGTERM
        assert other.poll() is None


def test_no_session_is_created_where_a_deleted_one_still_runs(tmp_path, monkeypatch):
    monkeypatch.setattr("core.session.registry.stranded.EXIT_WAIT_S", 0.0)
    with idle_member(tmp_path / "desk"), pytest.raises(SessionError, match="is still running"):
        new_session(Settings(), tmp_path / "desk")


def test_an_early_supervisor_with_its_predecessors_id_does_not_occupy_the_folder(tmp_path):
    session = stored_session(Settings(), tmp_path / "desk")
    with idle_process("-m", "core.commands.launch.early_supervisor", session.directory, is_leader=True) as early:
        register(session, early.pid)
        shutil.rmtree(session.directory)
        refuse_occupied_folder(session.directory)
