"""The confirmation of a second swarm on one account."""

import io

import pytest

from core.commands.other_swarms import confirm_shared_account, confirm_shared_restart
from core.runtime.consoles import PlainConsole
from core.runtime.session import SessionError, sessions_root
from core.runtime.session.use import in_use
from tests.support.processes.registered import account_settings, stored_session


class Terminal(io.StringIO):
    def isatty(self):
        return True


@pytest.fixture
def first(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    session = stored_session(account_settings(tmp_path), sessions_root() / "first")
    with in_use(session.directory):
        yield session


def printed(settings, *symbols):
    output = io.StringIO()
    confirm_shared_account(settings, symbols, PlainConsole(file=output))
    return output.getvalue()


def test_without_a_terminal_the_first_swarm_is_named(first):
    assert "swarm first also trades AAAUSDT on this account" in printed(first.settings(), "aaausdt", "BBBUSDT")


def test_other_symbols_or_another_key_need_no_warning(first, tmp_path):
    assert printed(first.settings(), "BBBUSDT") == ""
    assert printed(account_settings(tmp_path, "second-key"), "AAAUSDT") == ""


def test_an_unknown_key_may_be_the_same(first, tmp_path):
    (tmp_path / "first-key.json").unlink()
    assert "swarm first may also trade" in printed(account_settings(tmp_path, "second-key"), "AAAUSDT")


def test_a_terminal_must_confirm(first, monkeypatch):
    monkeypatch.setattr("sys.stderr", Terminal())
    monkeypatch.setattr("sys.stdin", Terminal("yes\n\n"))
    assert "[y/N]" in printed(first.settings(), "AAAUSDT")
    with pytest.raises(SessionError, match="nothing was started"):
        printed(first.settings(), "AAAUSDT")


def test_a_swarm_does_not_overlap_with_itself(first):
    output = io.StringIO()
    confirm_shared_restart(first, first.settings(), PlainConsole(file=output))
    assert output.getvalue() == ""
