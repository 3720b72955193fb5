"""What a monitor reads from a session's folder."""

from __future__ import annotations

from core.model.phase import RunState
from core.observe.client import place
from core.session.settings import load_settings, write_settings
from core.session.store import Session, SupervisorStatus


def test_a_lost_supervisor_is_a_failure_with_a_remedy(tmp_path, monkeypatch):
    session = Session(tmp_path)
    write_settings(load_settings(), session.settings_file)
    session.write_swarm(SupervisorStatus(supervisor_pid=1, started_ns=0, phase="running", ready=True))
    local = place.LocalPlace(session, read_only=True)
    monkeypatch.setattr(place, "is_alive", lambda *_: True)
    assert local.read_news().phase == "running"
    monkeypatch.setattr(place, "is_alive", lambda *_: False)
    phase = local.read_news().phase
    assert RunState.of(phase) is RunState.FAILED
    assert phase.endswith(f"`tradetui start {tmp_path}` restarts it")
