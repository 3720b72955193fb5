"""Hosts as home directories, for commands that start no process."""

from __future__ import annotations

from pathlib import Path

import pytest

from core.commands.hosts.founding import init_swarm
from core.session.settings import load_settings
from core.session.store import Session
from tests.support.command_line import said
from tests.support.processes.joined_hosts import Run


@pytest.fixture
def on(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Run:
    """Run a command on a host, which is a home directory of its own."""

    def run(host: str, *words: str) -> tuple[int, str, str]:
        monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / host))
        code, out, err = said(capsys, monkeypatch, *words)
        return code, out.strip(), " ".join(err.split())

    return run


@pytest.fixture
def operator(tmp_path: Path) -> Session:
    return init_swarm(load_settings(), tmp_path / "operator")
