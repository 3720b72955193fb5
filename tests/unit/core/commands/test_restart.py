"""`start`, `attach` and a repeated command restart a stored session in the same way."""

from __future__ import annotations

import io
import signal
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from rich.console import Console

from core.commands.launch import start
from core.commands.restart import restart, start_lock
from core.exchanges.connectors import live_venue
from core.exchanges.connectors.live_permit import sign_permit, store_permit
from core.session.settings import ConfigError, load_settings
from core.session.store import OPERATOR_ID, Session, SessionError, create_session
from net.identity import Identity
from tests.support.sessions.bots import bot_session
from tests.support.sessions.running import session_that_runs
from tests.support.sessions.settings_file import change_stored
from tui.cli.commands import build_parser

pytestmark = pytest.mark.slow

BOT = {"market": "binance:AAAUSDT", "venue_address": "wss://venue.invalid/ws", "existing_holdings": "trade"}


@pytest.fixture
def spawn(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Mock:
    """Stand in for the supervisor's process, for whatever waits for it, and for the exchange. Nothing connects."""
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    monkeypatch.setenv("TRADETUI_VENUE_API_KEY", "key")
    monkeypatch.setattr(live_venue, "SANDBOX_HOSTS", ("venue.invalid",))
    monkeypatch.setattr("core.orders.takeover.recognition.recognise_account", Mock())
    monkeypatch.setattr("core.commands.hosts.start._wait_until_up", Mock(return_value=""))
    monkeypatch.setattr("tui.cli.monitor._attend", Mock())
    monkeypatch.setattr("core.commands.swarm.starting.damage_of", Mock(return_value=""))  # The stub has no market.
    monkeypatch.setattr("core.commands.swarm.run.follow_run", AsyncMock(return_value=True))
    spawn = Mock(return_value=Mock(pid=1))
    monkeypatch.setattr(start, "_spawn_supervisor", spawn)
    return spawn


def printed_by(words: list[str]) -> str:
    arguments = build_parser().parse_args(words)
    output = io.StringIO()
    assert arguments.run(arguments, Console(file=output)) == 0
    return output.getvalue()


@pytest.mark.parametrize("command", ["start", "attach", "run"])
def test_a_start_that_ends_early_says_that_no_swarm_manages_the_positions(
    command: str, spawn: Mock, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    bot_session("bot", **BOT)
    flags = [f"--{name.replace('_', '-')}={value}" for name, value in BOT.items()]
    words = ["run", *flags] if command == "run" else [command, "bot"]
    state = "session bot is stopped: no swarm manages its positions"

    with pytest.raises(ConfigError, match=state):
        printed_by(words)
    monkeypatch.setattr("core.commands.restart.confirm_trust", lambda *_: signal.raise_signal(signal.SIGTERM))
    output = io.StringIO()
    arguments = build_parser().parse_args(words)
    with pytest.raises(KeyboardInterrupt):
        arguments.run(arguments, Console(file=output))
    assert f"interrupted; {state}" in output.getvalue() + capsys.readouterr().err


@pytest.mark.parametrize("command", ["start", "attach", "run"])
def test_each_command_makes_the_same_checks_and_warns_about_the_account(command: str, spawn: Mock) -> None:
    session = bot_session("bot", **BOT)
    flags = [f"--{name.replace('_', '-')}={value}" for name, value in BOT.items()]
    words = ["run", "--cycles=1", *flags] if command == "run" else [command, "bot"]

    with pytest.raises(ConfigError, match="this host has no valid permit"):
        printed_by(words)
    settings = session.settings()
    operator = Identity.load(session.key_file("operator-0"), OPERATOR_ID)
    store_permit(session, settings, sign_permit(session, settings, operator))
    with start_lock(session), pytest.raises(SessionError, match="another command is starting session bot"):
        printed_by(words)
    change_stored(session.settings_file, "gateway_protocol", "fix")
    with pytest.raises(ConfigError, match="FIX has been removed"):
        printed_by(words)
    change_stored(session.settings_file, "gateway_protocol", "binance")
    spawn.assert_not_called()

    assert "may sell whatever the account holds of its instruments, and later deposits" in printed_by(words)
    assert [call.args[0] for call in spawn.call_args_list] == [session.directory]


@pytest.fixture
def recorded(spawn: Mock) -> Session:
    return create_session(load_settings())


@pytest.mark.parametrize("command", ["start", "attach"])
def test_missing_prices_are_found_before_anything_starts(command: str, recorded: Session, spawn: Mock) -> None:
    """A repeated command resumes only on a live market, which needs no price file."""
    change_stored(recorded.settings_file, "data", "/none/mine.csv")
    with pytest.raises(ConfigError, match=r"/none/mine\.csv: no file"):
        printed_by([command, str(recorded.directory)])
    spawn.assert_not_called()


def test_a_refused_restart_leaves_the_running_swarm_alone(recorded: Session, monkeypatch: pytest.MonkeyPatch) -> None:
    stop = AsyncMock()
    monkeypatch.setattr("core.commands.restart.stop_session", stop)
    session_that_runs(recorded.directory, monkeypatch)
    with pytest.raises(SessionError, match="another command has just started"):
        restart(recorded, Console(quiet=True), live=False)
    change_stored(recorded.settings_file, "data", "/none/mine.csv")
    with pytest.raises(ConfigError, match="no file"):
        printed_by(["start", "--restart", str(recorded.directory)])
    stop.assert_not_awaited()
