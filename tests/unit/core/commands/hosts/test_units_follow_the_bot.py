"""Units and permits that name an earlier session serve the bot's newest one. No test here connects to anything."""

from __future__ import annotations

import io
import os
import shlex
import shutil
from types import SimpleNamespace

import pytest

from core.commands.launch import installed_units
from core.commands.launch.installed_units import units_of, why_units_fail
from core.commands.swarm import takeover_questions
from core.exchanges.connectors import live_venue
from core.exchanges.connectors.live_permit import grant_permit, has_permit, permit_files
from core.session.process.consoles import PlainConsole
from core.session.settings import load_settings
from core.session.store.takeover import Cession
from tests.support.command_line import said
from tests.support.sessions.bots import bot_session, edited_session

pytestmark = pytest.mark.slow

LIVE = {"market": "binance:AAAUSDT", "market_address": "http://127.0.0.1:9", "venue_address": "wss://venue.invalid/ws"}


@pytest.fixture
def first(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    monkeypatch.setattr(live_venue, "SANDBOX_HOSTS", ("venue.invalid", "other.invalid"))
    monkeypatch.setattr(installed_units, "SYSTEM_UNITS", tmp_path / "units")
    monkeypatch.setattr("core.commands.other_swarms.check_restart", lambda *arguments: None)
    session = bot_session("first", **LIVE, nodes=5)
    grant_permit(session)
    return session


@pytest.fixture
def write_units(tmp_path, capsys, monkeypatch):
    def write(session):
        for directory in session.directory.parent.iterdir() if os.getuid() == 0 else ():
            os.chown(directory, 1_000, 1_000)
        assert said(capsys, monkeypatch, "service", session.directory.name, "--output", str(tmp_path / "units"))[0] == 0
        return sorted(file.name.removesuffix(".service") for file in (tmp_path / "units").iterdir())

    return write


@pytest.fixture
def boot(tmp_path, capsys, monkeypatch):
    """Run a unit's command up to the start of its process. Return the exit code, and the sessions that it ran."""
    started = []
    monkeypatch.setattr("core.commands.launch.process.run_process", lambda name, session, **_: started.append(session))

    def run(process):
        text = (tmp_path / "units" / f"tradetui-first-{process}.service").read_text("utf-8")
        words = shlex.split(text.partition("ExecStart=")[2].splitlines()[0])
        started.clear()
        return said(capsys, monkeypatch, *words[words.index("tui.entry") + 1 :])[0], list(started)

    return run


def test_after_two_edits_the_units_run_the_newest_session_with_the_permit(first, write_units, boot):
    write_units(first)
    third = edited_session(edited_session(first, "second", **LIVE), "third", **LIVE, nodes=4)
    assert why_units_fail(units_of(third), third) == ""
    assert [boot(process) for process in ("gateway", "node-2", "recorder")] == [(0, [third])] * 3
    assert (has_permit(third, third.settings()), permit_files(first)) == (True, [])
    assert boot("node-4") == (79, [])
    for name in ("second", "first"):
        shutil.rmtree(first.directory.with_name(name))
        assert boot("gateway") == (0, [third])


def test_a_session_that_was_taken_over_does_not_run_even_if_its_successor_is_gone(first, write_units, boot):
    write_units(first)
    shutil.rmtree(edited_session(first, "second", **LIVE).directory)
    assert [boot(process) for process in ("gateway", "node-0")] == [(2, [])] * 2


def test_a_revoked_permit_does_not_return_from_an_earlier_session(first, write_units, boot, capsys, monkeypatch):
    write_units(first)
    edited_session(first, "second", **LIVE)
    assert said(capsys, monkeypatch, "permit", "--revoke")[1].startswith("deleted 1 ")
    assert boot("gateway") == (2, [])


def test_units_that_cannot_run_a_session_are_named_and_replaced_in_place(first, write_units):
    names = write_units(first)
    larger = edited_session(first, "larger", **LIVE, nodes=6)
    assert "there is none for node-5" in why_units_fail(units_of(larger), larger)
    for unit in units_of(first):  # Release 1.0 let a unit write only to its session.
        unit.file.write_text(unit.file.read_text("utf-8").replace(f' "-{unit.writable[1]}"', ""), "utf-8")
    smaller = edited_session(larger, "smaller", **LIVE, nodes=4)
    assert "may not write" in why_units_fail(units_of(smaller), smaller)
    assert write_units(first) == [name for name in names if name != "tradetui-first-node-4"]
    assert (why_units_fail(units_of(smaller), smaller), units_of(larger)) == ("", [])


@pytest.mark.parametrize(
    ("edit", "answer", "is_kept"),
    [
        ({"capital": 5}, None, True),
        ({"venue_address": "wss://other.invalid/ws"}, "yes", True),
        ({"venue_address": "wss://other.invalid/ws"}, None, False),
        ({"existing_holdings": "trade"}, "no", False),
    ],
)
def test_a_takeover_asks_if_the_permit_does_not_cover_the_edit(first, monkeypatch, edit, answer, is_kept):
    monkeypatch.setattr(takeover_questions, "can_ask", lambda: answer is not None)
    monkeypatch.setattr("sys.stdin", io.StringIO(answer))
    warnings = []
    inheritance = SimpleNamespace(settings=load_settings(**LIVE | edit), warn=warnings.append)
    cession = Cession(first, ("AAAUSDT",), positions={}, active_ns=0)
    assert takeover_questions.keeps_permit(inheritance, [cession], PlainConsole()) is is_kept
    assert [next(iter(edit)) in text for text in warnings] == ([] if is_kept else [True])
    assert has_permit(first, inheritance.settings) is ("capital" in edit)
