"""A supervisor whose child processes are small shell scripts."""

from __future__ import annotations

from pathlib import Path

import pytest

from core.commands.launch.supervisor import Supervisor
from core.session.settings import load_settings, write_settings
from core.session.store import Session, SupervisorStatus

NODE = """#!/bin/sh
# python -m core.commands.launch.process NAME DIRECTORY
{body}
"""
OBEYS = "echo ready; exec cat"


def supervised(folder: Path, monkeypatch: pytest.MonkeyPatch, body: str) -> tuple[Session, Supervisor]:
    """A running swarm whose processes run `body`; those of nodes 0 to 3 are not started."""
    session, settings = Session(folder / "session"), load_settings(restart_delay_ms=0)
    session.directory.mkdir()
    write_settings(settings, session.settings_file)
    script = folder / "node.sh"
    script.write_text(NODE.format(body=body), encoding="utf-8")
    script.chmod(0o700)
    monkeypatch.setattr("core.commands.launch.supervisor.sys.executable", str(script))
    monkeypatch.setattr("core.commands.launch.supervisor.GATEWAY_BACK_S", 0.0)
    supervisor = Supervisor(session, settings)
    supervisor._ready = True
    return session, supervisor


def told(session: Session) -> SupervisorStatus:
    state = session.read_swarm()
    assert state is not None
    return state


def states_of(session: Session, name: str) -> list[str]:
    return [process.state for process in told(session).processes if process.name == name]
