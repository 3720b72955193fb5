"""Without a name, a command means the bot's newest session, and says what it has passed over."""

from __future__ import annotations

import os

import pytest

from core.commands.session_argument import newest_session
from core.session.process.consoles import PlainConsole
from core.session.settings import load_settings
from core.session.store import create_session, sessions_root
from core.session.store.use import in_use
from tests.support.command_line import said
from tests.support.sessions.bots import bot_session, edited_session

PAPER = {"market": "binance:AAAUSDT", "market_address": "http://127.0.0.1:9"}
EXCHANGE = PAPER | {"venue_address": "ws://127.0.0.1:9"}


@pytest.fixture(autouse=True)
def _home(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))
    monkeypatch.setattr("core.session.store.creation._market_of", lambda settings: None)


def chosen(capsys):
    session = newest_session(None, PlainConsole())
    return session, "".join(capsys.readouterr()).strip()


def test_neither_an_earlier_session_nor_a_demonstration_hides_the_bot(capsys, monkeypatch):
    newest = edited_session(bot_session("z", **PAPER), "a", **PAPER)
    assert chosen(capsys) == (newest, "session a")
    demonstration = create_session(load_settings(), sessions_root() / "zz")
    with in_use(demonstration.directory):
        assert chosen(capsys) == (newest, "session a, of the bot on binance:AAAUSDT; to use zz instead, name it")
        code, printed, errors = said(capsys, monkeypatch, "status")
    assert (code, "not trading" in printed, errors.startswith("session a,")) == (1, True, True)


def test_of_two_bots_it_is_the_running_one_then_that_at_an_exchange_else_the_one_that_ran_last(capsys):
    real, paper = bot_session("real", **EXCHANGE), bot_session("paper", **PAPER)
    os.utime(real.directory / "node-0" / "log", (1, 1))
    session, remark = chosen(capsys)
    assert (session, remark.endswith("to use the bot real instead, name it")) == (paper, True)
    with in_use(real.directory), in_use(paper.directory):
        assert chosen(capsys)[0] == real
