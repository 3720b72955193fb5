"""The refusal of a second swarm on one account."""

import io

import pytest

from core.commands.other_swarms import check_restart, refuse_shared_account
from core.session.process.consoles import PlainConsole
from core.session.store import SessionError, sessions_root
from core.session.store.use import in_use
from tests.support.processes.registered import account_settings, stored_session


@pytest.fixture
def first(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    session = stored_session(account_settings(tmp_path), sessions_root() / "first")
    with in_use(session.directory):
        yield session


def printed(settings, *symbols):
    output = io.StringIO()
    refuse_shared_account(settings, symbols, PlainConsole(file=output))
    return output.getvalue()


def test_a_second_swarm_is_refused_and_the_first_is_named(first):
    with pytest.raises(SessionError, match="nothing was started: swarm first also trades AAAUSDT on this account"):
        printed(first.settings(), "aaausdt", "BBBUSDT")


def test_other_symbols_or_another_key_need_no_warning(first, tmp_path):
    assert printed(first.settings(), "BBBUSDT") == ""
    assert printed(account_settings(tmp_path, "second-key"), "AAAUSDT") == ""


def test_an_unknown_key_may_be_the_same(first, tmp_path):
    (tmp_path / "first-key.json").unlink()
    assert "swarm first may also trade" in printed(account_settings(tmp_path, "second-key"), "AAAUSDT")


def test_a_swarm_does_not_overlap_with_itself(first):
    output = io.StringIO()
    check_restart(first, first.settings(), PlainConsole(file=output))
    assert output.getvalue() == ""
