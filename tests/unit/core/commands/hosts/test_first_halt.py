"""`tradetui kill` halts the gateways before it imports the rest of the program."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from core.commands.hosts.first_halt import halt_gateways
from core.model.messages import unpack
from core.model.state.signed_changes import TradingState, decode_trading
from core.session.settings import load_settings
from core.session.store import OPERATOR_ID, create_session
from tests.support.sessions.served import host_of, served

pytestmark = pytest.mark.slow


def test_only_a_valid_command_sends_the_halt(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    session = create_session(load_settings(), tmp_path / "session")
    folder = str(host_of(session, "operator-0").directory)
    monkeypatch.setattr("core.commands.hosts.first_halt.WAIT_S", 30.0)
    with served(session, monkeypatch, ("gateway",)) as swarm:
        for words in ([folder, "--help"], [folder, "--reasno", "x"], [folder, "--reason", "a test"]):
            halt_gateways(words)
    (halt,) = (decode_trading(unpack(message.body)["change"]) for message in swarm.members["gateway"].commands)
    assert (halt.state, halt.reason) == (TradingState.HALTED, "a test")
    assert halt.is_signed({OPERATOR_ID: session.roster().get(OPERATOR_ID).public_key})


def test_the_halt_does_not_wait_for_slow_imports() -> None:
    code = "import sys, core.commands.hosts.first_halt; print({'pydantic', 'duckdb', 'numba'} & sys.modules.keys())"
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "set()\n"
