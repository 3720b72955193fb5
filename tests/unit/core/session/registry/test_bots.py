"""Which session a command on a live market continues, and whether it has changed."""

from __future__ import annotations

import shutil
from pathlib import Path
from unittest import mock

import pytest

from core.session.process.module_command import KEY_VARIABLE
from core.session.registry.bots import newest_of_bot, replaced_bot
from core.session.registry.swarms import known_swarms
from core.session.settings import load_settings
from core.session.store import Session
from core.session.store.request import changes_since, write_request
from tests.support.sessions.bots import bot_session

PAPER = {"market": "binance:AAAUSDT,BBBUSDT", "market_address": "http://127.0.0.1:9", "strategy": "mine.py"}
EXCHANGE = PAPER | {"venue_address": "ws://127.0.0.1:9"}


@pytest.fixture(autouse=True)
def _folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    monkeypatch.setenv(KEY_VARIABLE, "first")
    monkeypatch.chdir(tmp_path)
    for name in ("mine.py", "other.py"):
        Path(name).write_text("import helper\n", encoding="utf-8")
    Path("helper.py").touch()


def found(flags: dict[str, object], **changes: object) -> Session | None:
    newest = newest_of_bot(load_settings(**flags | changes))
    return None if newest is None else newest.session


def test_a_paper_account_belongs_to_a_strategy_on_some_symbols_of_one_exchange() -> None:
    session = bot_session("one", **PAPER)
    assert found(PAPER, market="binance:BBBUSDT,CCCUSDT", step="1h", starting_cash=5) == session
    assert found(PAPER, market="binance:CCCUSDT") is None
    assert found(PAPER, market_address="http://127.0.0.1:10") is None
    assert found(PAPER, strategy="other.py") is None
    assert found(EXCHANGE) is None


def test_each_of_two_paper_accounts_is_continued_by_its_own_command() -> None:
    small = bot_session("small", **PAPER, starting_cash=100)
    large = bot_session("large", **PAPER, starting_cash=900)
    assert [found(PAPER, starting_cash=cash) for cash in (100, 900, 5)] == [small, large, large]


def test_an_experiment_on_paper_does_not_displace_the_bot() -> None:
    session = bot_session("bot", **PAPER)
    (bot_session("experiment", **PAPER).directory / "request.json").unlink()
    assert found(PAPER, step="1h") == session


def test_at_a_venue_the_newest_session_counts_whatever_its_strategy() -> None:
    bot_session("older", **EXCHANGE)
    newer = bot_session("newer", **EXCHANGE | {"strategy": "other.py"})
    assert found(EXCHANGE) == newer


def test_an_unknown_key_finds_no_bot(monkeypatch: pytest.MonkeyPatch) -> None:
    bot_session("binance", **EXCHANGE)
    monkeypatch.setenv(KEY_VARIABLE, "second")
    assert found(EXCHANGE) is None


def test_settings_and_strategy_files_count_as_changes_but_the_number_of_cycles_does_not() -> None:
    session = bot_session("one", **PAPER, cycles=5)
    assert changes_since(session, load_settings(**PAPER, kept_sessions=1)) == []
    Path("helper.py").write_text("# edited\n", encoding="utf-8")
    assert changes_since(session, load_settings(**PAPER, nodes=5)) == ["nodes", "helper.py"]
    (session.directory / "request.json").write_text("{", encoding="utf-8")
    assert changes_since(session, load_settings(**PAPER)) is None


def test_a_paper_account_follows_its_strategy_to_another_folder_but_not_to_a_namesake() -> None:
    session = bot_session("one", **PAPER)
    Path("moved").mkdir()
    for name in ("mine.py", "helper.py"):
        shutil.copy(name, "moved")
    assert found(PAPER, strategy="moved/mine.py") == session
    assert found(PAPER, strategy="moved/mine.py", starting_cash=5) is None
    Path("moved/mine.py").write_text("# another\n", encoding="utf-8")
    assert found(PAPER, strategy="moved/mine.py") is None
    Path("mine.py").unlink()
    assert found(PAPER, strategy="moved/mine.py") == session


def test_a_paper_account_with_empty_settings_is_still_found() -> None:
    session = bot_session("one", **PAPER)
    session.settings_file.write_bytes(b"")
    assert found(PAPER) == session


@pytest.mark.parametrize("folder", ["", "sessions/one"], ids=["home", "session"])
def test_a_copied_folder_keeps_its_account(folder: str, monkeypatch: pytest.MonkeyPatch) -> None:
    bot_session("one", **EXCHANGE)
    shutil.copytree(Path("home", folder), Path("new", folder))
    monkeypatch.setenv("TRADETUI_HOME", str(Path("new").resolve()))
    assert [each.session for each in known_swarms()] == [Session(Path("new/sessions/one").resolve())]
    assert found(EXCHANGE) is not None
    monkeypatch.setenv(KEY_VARIABLE, "second")
    assert found(EXCHANGE) is None


def test_other_symbols_continue_the_only_bot_with_that_strategy_quote_and_settings_file() -> None:
    def replaced(quote: str = "USDT", config: str = "mine.toml", **changes: object) -> Session | None:
        settings = load_settings(**EXCHANGE | {"market": "binance:CCCUSDT"} | changes)
        swarm = replaced_bot(settings, quote=quote, config=Path(config))
        return None if swarm is None else swarm.session

    session = bot_session("one", **EXCHANGE)
    Path("mine.toml").touch()
    write_request(session, load_settings(**EXCHANGE), Path("mine.toml"))
    with mock.patch("core.session.registry.bots.live_market", return_value=mock.Mock(quote="USDT")):
        assert replaced() == session
        assert [replaced(quote="BTC"), replaced(config="other.toml"), replaced(strategy="other.py")] == [None] * 3
        bot_session("two", **EXCHANGE | {"market": "binance:DDDUSDT"})
        assert replaced() is None
