"""`attach` asks before it restarts a session from elsewhere that would run something."""

import io
import json
import shutil

import pytest
from rich.console import Console

import core.commands.launch.start
import tui.cli.monitor
from core.session.settings import load_settings
from core.session.store import Session, SessionError, create_session
from tui.cli.commands import build_parser


class User:
    """Runs commands up to the point where a swarm would start, and answers their questions."""

    def __init__(self, monkeypatch):
        self.monkeypatch, self.started, self.questions, self.said = monkeypatch, 0, 0, ""

        def start(_, *, session, **__):
            self.started += 1
            return core.commands.launch.start.StartedSwarm(session, None)

        async def show(*_, **__):
            return False, None, None

        monkeypatch.setattr(core.commands.launch.start, "start_swarm", start)
        monkeypatch.setattr("core.session.store.attendance.Attendance.require", lambda _: None)
        monkeypatch.setattr(tui.cli.monitor, "_show", show)

    def run(self, *words, answer="", terminal=True):
        def ask(_):
            self.questions += 1
            return answer

        self.monkeypatch.setattr("builtins.input", ask)
        self.monkeypatch.setattr("sys.stdin.isatty", lambda: terminal)
        arguments, said = build_parser().parse_args([str(word) for word in words]), io.StringIO()
        try:
            arguments.run(arguments, Console(file=said))
        finally:
            self.said = said.getvalue()


@pytest.fixture
def user(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    return User(monkeypatch)


@pytest.fixture
def received(tmp_path):
    """Return a function that makes a session as another user would, in the directory `received`."""

    def make(**settings):
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TRADETUI_HOME", str(tmp_path / "their home"))
            return create_session(load_settings(**settings), tmp_path / "received")

    return make


@pytest.fixture
def strategy(tmp_path):
    (file := tmp_path / "trend.py").write_text(f"open({str(tmp_path / 'ran')!r}, 'w')\n", encoding="utf-8")
    return str(file)


@pytest.mark.slow
@pytest.mark.parametrize("command", [("attach",), ("--session",)])
def test_nothing_starts_unless_the_answer_is_yes(user, received, strategy, tmp_path, command):
    session = received(strategy=strategy, on_alert="notify --urgent", headlines="http://127.0.0.1:9/feed?key=SECRET")
    with pytest.raises(SessionError, match="nothing was started"):
        user.run(*command, session.directory)
    assert (user.questions, user.started) == (1, 0)
    assert not (tmp_path / "ran").exists()
    assert user.said.splitlines()[-3:] == [
        f"  - run the strategy file {session.directory}/strategy/trend.py",
        "  - run this command for each alert: notify --urgent",
        "  - read headlines from http://127.0.0.1:9/***?***",
    ]


@pytest.mark.slow
def test_a_yes_is_remembered_outside_the_session_until_the_code_changes(user, received, strategy):
    session = received(strategy=strategy)
    files = sorted(session.directory.rglob("*"))
    user.run("attach", session.directory, answer="y")
    user.run("attach", session.directory)
    assert (user.questions, user.started) == (1, 2)
    assert set(session.directory.rglob("*")).difference(files) == {session.directory / "start.lock"}
    (session.directory / "strategy" / "trend.py").write_text("print('other code')\n", encoding="utf-8")
    with pytest.raises(SessionError):
        user.run("attach", session.directory)


@pytest.mark.slow
@pytest.mark.parametrize("words", [("attach", "--trust"), ("--trust", "attach"), ("--trust", "--session")])
def test_the_flag_answers_yes(user, received, words):
    session = received(on_alert="notify")
    user.run(*words, session.directory, terminal=False)
    assert "notify" in user.said
    user.run("attach", session.directory)
    assert (user.questions, user.started) == (0, 2)


@pytest.mark.slow
def test_without_a_terminal_it_refuses_and_does_not_show_the_alert_command(user, received):
    with pytest.raises(SessionError, match="in a terminal") as refusal:
        user.run("attach", received(on_alert="notify").directory, answer="y", terminal=False)
    assert "notify" not in f"{refusal.value} {user.said}"
    assert user.started == 0


@pytest.mark.slow
def test_own_sessions_and_harmless_ones_need_no_question(user, received, tmp_path):
    own = create_session(load_settings(on_alert="notify"), tmp_path / "own")
    below_home = shutil.copytree(own.directory, tmp_path / "home" / "copy")
    for directory in (own.directory, below_home, received().directory):
        user.run("attach", directory)
    assert (user.questions, user.started) == (0, 3)


@pytest.mark.slow
def test_a_session_unpacked_where_an_own_one_was_is_not_trusted(user, received, tmp_path):
    shutil.rmtree(create_session(load_settings(on_alert="notify"), tmp_path / "received").directory)
    with pytest.raises(SessionError):
        user.run("attach", received(on_alert="notify").directory)


@pytest.mark.slow
def test_links_out_of_the_session_and_members_on_other_hosts_are_listed(user, received, tmp_path):
    session = received()
    (session.directory / "supervisor.lock").symlink_to(tmp_path / "notes.txt")
    roster = session.roster_file.read_text(encoding="utf-8")
    session.roster_file.write_text(roster.replace("127.0.0.1", "desk.invalid", 1), encoding="utf-8")
    with pytest.raises(SessionError):
        user.run("start", session.directory)
    assert "connect to members of the swarm at desk.invalid" in user.said
    assert f"overwrite {tmp_path}/notes.txt through the link supervisor.lock" in user.said


@pytest.mark.slow
def test_a_command_cannot_hide_itself_from_the_list(user, received):
    with pytest.raises(SessionError):
        user.run("attach", received(on_alert="harm '\r\x1b[2K\n  - nothing'").directory)
    assert user.said.splitlines()[-1] == "  - run this command for each alert: harm '??[2K?  - nothing'"


@pytest.mark.parametrize(
    "text", ["[" * 5_000, "[]", '{"symbols": 3}', json.dumps({"symbols": ["A"], "tick_size": "x"})]
)
def test_a_damaged_file_of_a_session_is_refused_with_a_sentence(tmp_path, text):
    (tmp_path / "instruments.json").write_text(text, encoding="utf-8")
    (tmp_path / "swarm.json").write_text(text, encoding="utf-8")
    with pytest.raises(SessionError, match=r"instruments\.json .*; remove the file"):
        Session(tmp_path).instruments()
    assert Session(tmp_path).running() is None
