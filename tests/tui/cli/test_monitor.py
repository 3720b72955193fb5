"""`tradetui` and `tradetui attach`: whose swarm the monitor shows, who started it, and with which settings."""

from __future__ import annotations

import asyncio
import io
import sys
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from rich.console import Console

import core.commands.launch.start
import tui.cli.commands
import tui.cli.monitor
import tui.cli.serve
from core.model.records import Severity
from core.observe.client.place import RemotePlace
from core.session.process.gpu import CPU_INSTEAD
from core.session.settings import load_settings
from core.session.store import GATEWAY_ID, Session, SessionError, create_session
from core.session.store.attendance import Attendance
from net.identity import Identity, Roster, RosterEntry
from tests.support.command_line import said
from tests.support.sessions.bots import bot_session
from tests.support.sessions.running import session_that_runs
from tests.support.tui.fixtures import FakeClient, FakeSession
from tui.cli.commands import build_parser
from tui.cli.monitor import left_elsewhere


class Shown:
    """What was started and shown in place of a swarm and a monitor."""

    def __init__(self) -> None:
        self.started: list[Path] = []
        self.monitor: dict[str, Any] = {}
        self.said = io.StringIO()

    def command(self, *words: object) -> int:
        arguments = build_parser().parse_args([str(word) for word in words])
        return arguments.run(arguments, Console(file=self.said, width=300))


@pytest.fixture
def shown(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Shown:
    shown = Shown()
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))

    def start(settings: object, *, session: Session, **_: object) -> core.commands.launch.start.StartedSwarm:
        shown.started.append(session.directory)
        return core.commands.launch.start.StartedSwarm(session, Mock())

    async def show(session: Session, opening: Any) -> tuple[bool, None, None]:
        shown.monitor = asdict(opening) | {"directory": session.directory}
        return False, None, None

    monkeypatch.setattr(core.commands.launch.start, "start_swarm", start)
    monkeypatch.setattr(tui.cli.monitor, "_show", show)
    return shown


@pytest.fixture
def session(shown: Shown, tmp_path: Path) -> Session:
    """Stopped."""
    return create_session(load_settings(), tmp_path / "home" / "sessions" / "one")


@pytest.mark.slow
def test_whoever_only_looks_on_does_not_start_a_stopped_swarm(
    shown: Shown, session: Session, monkeypatch: pytest.MonkeyPatch
) -> None:
    served: list[Session] = []
    monkeypatch.setattr(tui.cli.serve, "serve", lambda session, *_, **__: served.append(session))
    for words in (("attach", "--read-only"), ("serve",)):
        with pytest.raises(SessionError, match=r"^the swarm of session one is not running; `tradetui attach --session"):
            shown.command(*words, "--session", session.directory)
    assert (shown.started, shown.monitor, served) == ([], {}, [])
    shown.command("attach", "--session", session.directory)
    assert shown.started == [session.directory]
    assert shown.monitor["owns_swarm"], "this command started it"


@pytest.mark.slow
def test_a_second_monitor_did_not_start_the_swarm_and_says_which_settings_are_not_applied(
    shown: Shown, session: Session, monkeypatch: pytest.MonkeyPatch
) -> None:
    session_that_runs(session.directory, monkeypatch)
    config = session.directory / "my.toml"
    config.write_text("nodes = 5\n", encoding="utf-8")
    shown.command("--nodes", 7, "--gateways", 2, "--config", config)
    assert shown.started == []
    assert shown.monitor["directory"] == session.directory
    assert not shown.monitor["owns_swarm"]
    notice = shown.monitor["notice"]
    assert notice.startswith("not applied: --config, --nodes, --gateways; one has its own settings")
    assert notice in shown.said.getvalue()
    shown.command()
    assert shown.monitor["notice"] == ""
    shown.command("attach", "--read-only")
    assert (shown.monitor["read_only"], shown.monitor["owns_swarm"]) == (True, False)


@pytest.mark.slow
def test_only_another_market_or_account_gets_a_dialog(
    shown: Shown, session: Session, monkeypatch: pytest.MonkeyPatch
) -> None:
    session_that_runs(session.directory, monkeypatch)
    shown.command("--nodes", 7, "--step", session.settings().step)
    assert shown.monitor["mismatch"] == ""
    shown.command("--venue-address", "ws://127.0.0.1:9")
    assert "session one at the embedded venue" in shown.monitor["mismatch"]
    assert "These differ: venue_address." in shown.monitor["mismatch"]


@pytest.mark.slow
def test_a_repeated_command_resumes_its_own_bot_beside_another_swarm_and_then_only_shows_it(
    shown: Shown, session: Session, monkeypatch: pytest.MonkeyPatch
) -> None:
    words = ("--market", "binance:AAAUSDT", "--market-address", "http://127.0.0.1:9")
    bot = bot_session("bot", market=words[1], market_address=words[3], cycles=5)
    monkeypatch.setattr("core.commands.swarm.starting.damage_of", Mock(return_value=""))  # The stub has no market.
    session_that_runs(session.directory, monkeypatch)
    for more in ((), ("--session", bot.directory)):
        shown.started.clear()
        shown.command(*words, *more)
        assert shown.started == [bot.directory]
        assert (shown.monitor["owns_swarm"], shown.monitor["notice"]) == (True, "")
    assert bot.settings().cycles == 0

    session_that_runs(bot.directory, monkeypatch)
    shown.command(*words)
    assert shown.started == [bot.directory]
    assert shown.monitor["directory"] == bot.directory
    assert (shown.monitor["owns_swarm"], shown.monitor["notice"]) == (False, "")


@pytest.mark.slow
def test_the_monitor_repeats_the_warnings_of_a_takeover(
    shown: Shown, session: Session, monkeypatch: pytest.MonkeyPatch
) -> None:
    session.add_event(Severity.INFO, "takeover", "taking over 5 AAA")
    session.add_event(Severity.WARNING, "takeover", "cannot manage 7 CCC")
    monkeypatch.setattr(
        "core.commands.swarm.starting.start_bot", Mock(return_value=Mock(session=session, earlier=None))
    )
    shown.command()
    assert shown.monitor["takeover_warnings"] == ("cannot manage 7 CCC",)


@pytest.mark.slow
def test_who_leaves_is_told_how_to_come_back(
    shown: Shown, session: Session, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    session_that_runs(session.directory, monkeypatch)
    shown.command()
    assert "`tradetui` shows it again, `tradetui stop` ends it" in shown.said.getvalue()
    elsewhere = create_session(load_settings(), tmp_path / "a place")
    session_that_runs(elsewhere.directory, monkeypatch)
    shown.command("--session", elsewhere.directory)
    place = f"'{elsewhere.directory}'"
    assert f"`tradetui attach {place}` shows it again, `tradetui stop {place}` ends it" in shown.said.getvalue()
    monkeypatch.setattr("core.session.store.directory.is_alive", lambda *_: False)
    shown.command("attach", elsewhere.directory)
    assert shown.said.getvalue().endswith(f"a place is no longer running; `tradetui attach {place}` starts it again\n")


def test_who_leaves_a_swarm_elsewhere_is_told_how_it_was_last_seen() -> None:
    last = FakeSession(seed=5, cycles=3).snapshot()
    assert left_elsewhere("desk:7000", last) == "trading continues at desk:7000"
    assert left_elsewhere("desk:7000", replace(last, trading="halted")) == "trading is halted at desk:7000"
    gone = replace(last, nodes=tuple(replace(node, reachable=False) for node in last.nodes))
    for silent in (gone, replace(last, nodes=())):
        assert left_elsewhere("desk:7000", silent).startswith("no node of the swarm at desk:7000 responds")


def test_two_swarms_at_one_address_share_no_experiments(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("platformdirs.user_state_path", lambda name: tmp_path / "state")
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    me = Identity.load_or_create(tmp_path / "me.key", 210)

    def place(session: str, port: int = 7000) -> RemotePlace:
        node, gateway = (Identity.load_or_create(tmp_path / f"{session}-{id}.key", id) for id in (0, GATEWAY_ID))
        entries = [
            RosterEntry(0, "node-0", "node", node.public_key, ("127.0.0.1", port)),
            RosterEntry(GATEWAY_ID, "gateway", "gateway", gateway.public_key, ("127.0.0.1", 7100)),
            RosterEntry(210, "me", "observer", me.public_key),
        ]
        Roster(entries).save(tmp_path / "roster.toml")
        return RemotePlace(f"127.0.0.1:{port}", tmp_path / "roster.toml", tmp_path / "me.key")

    place("one").keep_experiment({"key": "b"})
    assert [each["key"] for each in place("one").kept_experiments()] == ["b"]
    assert [each["key"] for each in place("one", 7001).kept_experiments()] == ["b"], "the same swarm elsewhere"
    assert place("two").kept_experiments() == []

    # The file is below TRADETUI_HOME. One that an earlier release wrote to the state directory is still read.
    assert not (tmp_path / "state").exists()
    (tmp_path / "home").rename(tmp_path / "state")
    place("one").keep_experiment({"key": "s"})
    assert [each["key"] for each in place("one").kept_experiments()] == ["b", "s"]


@pytest.mark.slow
def test_a_swarm_that_is_being_stopped_is_not_shown_but_another_started(
    shown: Shown, session: Session, monkeypatch: pytest.MonkeyPatch
) -> None:
    session_that_runs(session.directory, monkeypatch)
    state = session.read_swarm()
    assert state is not None
    session.write_swarm(replace(state, phase="stopping"))
    shown.command()
    assert shown.started == [shown.monitor["directory"]] != [session.directory]


def test_the_first_monitor_started_the_swarm_with_the_settings_that_were_given(shown: Shown) -> None:
    shown.command("--nodes", 7)
    (directory,) = shown.started
    assert Session(directory).settings().nodes == 7
    assert shown.monitor["directory"] == directory
    assert (shown.monitor["owns_swarm"], shown.monitor["notice"]) == (True, "")


def test_a_stopped_session_whose_recording_is_gone_is_not_started(
    shown: Shown, session: Session, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    session.settings_file.write_text('data = "/none/mine.csv"\n', encoding="utf-8")
    for words in (("attach", "--session"), ("pnl",)):
        monkeypatch.setattr(sys, "argv", ["tradetui", *words, str(session.directory)])
        monkeypatch.setattr(tui.cli.commands, "must_have_terminal", lambda: None)
        with pytest.raises(SystemExit) as ended:
            tui.cli.commands.main()
        assert ended.value.code == 2
        assert "/none/mine.csv: no file, directory or bundled data set" in capsys.readouterr().err
    assert shown.started == []


def test_ctrl_c_during_the_start_stops_the_swarm(shown: Shown, session: Session, monkeypatch) -> None:
    stop = AsyncMock()
    monkeypatch.setattr("core.session.registry.stranded.stop_swarm", stop)
    monkeypatch.setattr(tui.cli.monitor, "_show", Mock(side_effect=KeyboardInterrupt))
    shown.command("attach", "--session", session.directory)
    stop.assert_awaited_once()


def test_quitting_repeats_why_the_gpu_is_not_used(capsys: pytest.CaptureFixture[str]) -> None:
    swarm = FakeSession()
    reason = CPU_INSTEAD + "there is no card"
    for node in ("node 0", "node 1"):
        swarm.event(node, reason, Severity.WARNING)
    app = Mock(unsettled=False, settle=AsyncMock(return_value=[]))
    asyncio.run(tui.cli.monitor._leave(app, FakeClient(swarm)))
    assert capsys.readouterr().err == reason + "\n"


@pytest.mark.slow
@pytest.mark.parametrize("failure", [ZeroDivisionError, KeyboardInterrupt])
def test_the_warning_about_stops_comes_last_even_if_the_conclusion_fails(
    failure: type[BaseException], session: Session, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    app = Mock(is_web=False, complete_results=AsyncMock(side_effect=failure))
    monkeypatch.setattr(tui.cli.monitor, "_show", AsyncMock(return_value=(True, None, app)))
    monkeypatch.setattr(tui.cli.commands, "must_have_terminal", lambda: None)
    monkeypatch.setattr("core.session.registry.stranded.stop_swarm", AsyncMock())
    monkeypatch.setattr("core.session.left_stops.describe_left", Mock(return_value=["AAA has no stop"]))
    monkeypatch.setattr("core.observe.recorder.notify.files.describe_undelivered", Mock(return_value=["1 alert waits"]))
    (session.directory / "alerts" / "queue").mkdir(parents=True)

    code, _, errors = said(capsys, monkeypatch, "attach", str(session.directory))
    assert code == (130 if failure is KeyboardInterrupt else 0)
    assert ("conclusion could not be computed: ZeroDivisionError" in errors) == (failure is ZeroDivisionError)
    assert errors.splitlines()[-2:] == ["1 alert waits", "AAA has no stop"]
    assert not Attendance(session).is_required
