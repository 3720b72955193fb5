"""Old sessions are removed only if nothing can be lost with them, and never silently."""

import contextlib
import io
import json
import os
import subprocess
import sys
import time

import msgspec
import psutil
import pytest
from rich.console import Console

from core.commands.launch.start import new_session, prune_old_sessions
from core.observe.program.session import create_program_session
from core.session.retention import prune_sessions
from core.session.settings import ConfigError, load_settings, write_settings
from core.session.store import SessionError, sessions_root
from core.session.store.takeover import HANDED_OVER, Claim, HandedOver
from core.session.store.use import in_use
from tui.cli.commands import build_parser

OUTSIDE = "ws://127.0.0.1:9/ws-api/v3"


@pytest.fixture(autouse=True)
def _home(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))


def stored(name, days, *files, **settings):
    directory = sessions_root() / name
    directory.mkdir(parents=True)
    write_settings(load_settings(**settings), directory / "session.toml")
    for file in files:
        (directory / file).parent.mkdir(exist_ok=True)
        (directory / file).write_bytes(bytes(1_000_000))
        os.utime(directory / file, (time.time() - days * 86_400 - 60,) * 2)
    os.utime(directory, (time.time() - days * 86_400 - 60,) * 2)
    return directory


def start(**settings):
    said = io.StringIO()
    return new_session(load_settings(**settings), console=Console(file=said)), said.getvalue()


def command(*words):
    arguments, said = build_parser().parse_args(["sessions", *map(str, words)]), io.StringIO()
    return arguments.run(arguments, Console(file=said, width=200)), said.getvalue()


@contextlib.contextmanager
def python_process(code, *words, **options):
    script = f"{code}\nprint(flush=True)\ninput()"
    arguments = [sys.executable, "-c", script, *words]
    with subprocess.Popen(arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, **options) as run:
        run.stdout.readline()
        yield
        run.communicate(b"\n")


def test_a_start_names_the_sessions_that_it_removes():
    directories = [stored(f"day-{days}", days) for days in (1, 2, 3, 4)]
    session, said = start(kept_sessions=2)
    assert [each.exists() for each in directories] == [True, True, False, False]
    assert said == "removed 2 old sessions (kept_sessions = 2; 0 keeps all): day-3, day-4\n"
    assert [event.text for event in session.read_events()[0]] == [said.strip()]


def test_zero_keeps_all():
    directories = [stored(f"day-{days}", days) for days in range(12)]
    assert start(kept_sessions=0)[1] == ""
    assert all(each.exists() for each in directories)


def test_a_session_that_traded_or_may_have_traded_outside_is_kept():
    kept = [stored("outside", 30, venue_address=OUTSIDE), stored("edited", 30, "gateway/orders.sqlite")]
    kept.append(stored("damaged", 30))
    (kept[-1] / "session.toml").write_text('venue_address = "ws', encoding="utf-8")
    os.utime(kept[-1], (0, 0))
    embedded = stored("embedded", 20, "gateway/orders.sqlite", "venue/journal")
    for days in range(10):
        stored(f"day-{days}", days)
    start()
    assert all(each.exists() for each in kept)
    assert not embedded.exists()


@pytest.mark.slow
def test_a_session_with_a_process_but_no_supervisor_is_kept():
    locked, named, opened, idle = (stored(name, 30, "node-0/log") for name in ("locked", "named", "opened", "idle"))
    stored("newest", 1)
    with (
        in_use(locked),
        python_process("", f"--session={named}/"),
        python_process(f"log = open({str(opened / 'node-0/log')!r})"),
    ):
        start(kept_sessions=1)
        code, said = command("remove", "locked", "--force")
    assert [each.exists() for each in (locked, named, opened, idle)] == [True, True, True, False]
    assert code == 2
    assert "locked is in use" in said


@pytest.mark.slow
def test_a_process_keeps_the_session_that_it_names_but_not_a_namesake(tmp_path):
    for name in ("by-name", "by-relative-path", "other-path", "other-home", "default-home"):
        stored(name, 30)
    stored("newest", 1)
    other_home = os.environ | {"TRADETUI_HOME": str(tmp_path / "other")}
    default_home = os.environ | {"TRADETUI_HOME": ""}
    with (
        python_process("", "by-name", str(tmp_path / "other-path")),
        python_process("", "home/sessions/by-relative-path", "other-home", env=other_home, cwd=tmp_path),
        python_process("", "--toggles", "default-home", env=default_home),
    ):
        prune_sessions(1)
    assert {each.name for each in sessions_root().iterdir()} == {"newest", "by-name", "by-relative-path"}


def test_a_process_that_cannot_be_inspected_keeps_every_session_whose_name_it_has(tmp_path, monkeypatch):
    def refuse(process):
        raise psutil.AccessDenied(process.pid)

    monkeypatch.setattr(psutil.Process, "environ", refuse)
    in_doubt = stored("in-doubt", 30)
    stored("newest", 1)
    with python_process("", str(tmp_path / "in-doubt")):
        assert prune_sessions(1) == []
    assert in_doubt.exists()


def test_the_list_gives_age_size_state_and_venue(tmp_path):
    stored("real", 9, "gateway/orders.sqlite", venue_address=OUTSIDE)
    with in_use(stored("by-hand", 0)):
        code, said = command("--json", tmp_path / "list.json")
    assert code == 0
    assert " ".join(said.splitlines()[2].split()) == "real 9 days 1.0 stopped outside"
    rows = json.loads((tmp_path / "list.json").read_text(encoding="utf-8"))["sessions"]
    assert [(row["name"], row["state"]) for row in rows] == [("by-hand", "in use"), ("real", "stopped")]


def test_the_age_counts_from_the_last_record_and_not_from_a_change_of_the_folder():
    (stored("crashed", 30, "node-0/log") / "node-0/log").touch()
    reported = stored("reported", 0, "node-0/log", "report.html")
    os.utime(reported / "node-0/log", (time.time() - 9 * 86_400,) * 2)
    assert command("remove", "--older-than-days", 7) == (0, "reported: removed\n")


def test_the_journal_of_an_outside_venue_is_removed_only_by_force():
    real, paper, new = stored("real", 9, venue_address=OUTSIDE), stored("paper", 9), stored("new", 1)
    code, said = command("remove", "--older-than-days", 7)
    assert (code, real.exists(), paper.exists(), new.exists()) == (0, True, False, True)
    assert "kept: real traded at an outside venue" in said
    assert (command("remove", "real")[0], real.exists()) == (2, True)
    assert (command("remove", "real", "--force"), real.exists()) == ((0, "real: removed\n"), False)


def test_a_wrong_request_removes_nothing(tmp_path):
    paper = stored("paper", 9)
    write_settings(load_settings(), tmp_path / "session.toml")
    with pytest.raises(SessionError, match="did you mean paper"):
        command("remove", "paper", "papr")
    with pytest.raises(SessionError, match="may hold other files"):
        command("remove", "paper", tmp_path)
    with pytest.raises(ConfigError, match="either"):
        command("remove")
    assert paper.exists()


def test_profiled_programs_and_swarms_do_not_displace_each_other():
    swarm = stored("swarm", 9)
    for days, name in enumerate(("new", "old")):
        session = create_program_session(f"python {name}.py", sessions_root() / name, 0)
        os.utime(session.directory, (time.time() - days * 86_400 - 60,) * 2)
    assert prune_sessions(1) == []
    assert prune_sessions(1, programs=True) == ["removed 1 old session (kept_sessions = 1; 0 keeps all): old"]
    assert swarm.exists()
    assert "python new.py" in command()[1]


def test_the_record_of_a_paper_account_is_never_pruned():
    paper = [stored(f"paper-{days}", days, market="binance:BTCUSDT") for days in (8, 9)]
    demonstrations = [stored(f"demo-{days}", days) for days in (1, 2)]
    prune_old_sessions(load_settings(market="binance:BTCUSDT", kept_sessions=1), Console(quiet=True))
    assert [each.exists() for each in (*paper, *demonstrations)] == [True, True, True, False]


def test_the_list_links_the_sessions_of_a_bot_and_old_age_removes_only_those_that_were_continued(tmp_path):
    first, second = (stored(name, 9, market="binance:BTCUSDT") for name in ("first", "second"))
    claim = Claim(str(second), "token", ("BTCUSDT",), is_confirmed=True)
    (first / HANDED_OVER).write_bytes(msgspec.json.encode(HandedOver((claim,), positions={})))
    os.utime(first, (time.time() - 10 * 86_400,) * 2)
    rows = [" ".join(line.split()) for line in command()[1].splitlines()[1:3]]
    assert rows[0].endswith("embedded built-in on binance:BTCUSDT")
    assert rows[1].endswith("embedded continued by second")
    assert "kept: second holds a paper account" in command("remove", "--older-than-days", 7)[1]
    assert (first.exists(), second.exists()) == (False, True)
