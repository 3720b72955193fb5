"""What stored sessions pass on besides positions, and the warnings about those that pass on nothing."""

import os
from dataclasses import replace
from decimal import Decimal
from unittest import mock

import pytest
from rich.console import Console

from core.commands.launch.start import new_session
from core.commands.launch.sweep_run import SweepSpec
from core.commands.research.sweep import _warn_of_outside_venue
from core.exchanges.connectors.clock_skew import ClockSkew
from core.model.market.spec import Instruments
from core.model.state.signed_changes import TradingState
from core.orders.takeover import predecessors
from core.orders.takeover.account import warn_of_positions
from core.orders.takeover.books import Restriction
from core.orders.takeover.predecessors import Predecessors, settled_swarms_on, swarms_on
from core.session.registry.account import account_of
from core.session.registry.index import register
from core.session.store import SessionError
from core.session.store.takeover import TAKEOVER, Takeover, commit
from tests.support.processes.registered import account_settings, idle_member, stored_session


@pytest.fixture
def settings(tmp_path, monkeypatch):
    """Return an account's settings. Its session `flattening` was closing both symbols, and none has a position."""

    def read_books(session):
        flatten = Restriction(TradingState.REDUCING, closing=("AAAUSDT", "BBBUSDT"))
        restriction = flatten if session.directory.name == "flattening" else Restriction()
        return mock.MagicMock(
            open_orders={}, last_fill_ms=0, cash=Decimal(1), day=None, positions=dict, restriction=lambda: restriction
        )

    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    monkeypatch.setattr("core.orders.takeover.earlier.read_books", read_books)
    return account_settings(tmp_path)


def earlier(settings, directory, holdings="trade", symbols=("AAA/USDT",), cessions=()):
    session = stored_session(settings.model_copy(update={"existing_holdings": holdings}), directory, symbols)
    register(session)
    commit(session, Takeover(token=directory.name, directory=str(directory)), cessions)
    number = len(list(directory.parent.iterdir()))
    os.utime(directory / TAKEOVER, (number, number))
    return session


def collect(settings, symbol="AAAUSDT"):
    account = account_of(settings, {})
    found = Predecessors(account, settings, view=mock.MagicMock(clock_skew=ClockSkew()), say=print)
    found.collect(swarms_on(account), [symbol])
    return found


def test_a_session_with_outdated_positions_passes_on_its_state_once(settings, tmp_path):
    earlier(settings, tmp_path / "flattening", "keep")
    earlier(settings, tmp_path / "b")
    found = collect(settings)
    assert [each.restriction for each in found.legacies] == [Restriction(), Restriction(TradingState.REDUCING)]
    earlier(settings, tmp_path / "c", cessions=found.cessions)
    found = collect(settings)
    assert len(found.legacies) == 1


def test_a_second_successor_gets_the_trading_state_but_no_cash(settings, tmp_path):
    earlier(settings, tmp_path / "flattening", symbols=("AAA/USDT", "BBB/USDT"))
    (whole,) = collect(settings).cessions
    assert whole.symbols == ("AAAUSDT", "BBBUSDT")
    earlier(settings, tmp_path / "b", cessions=[replace(whole, symbols=("AAAUSDT",))])  # as release 0.7 split it
    (legacy,) = collect(settings, "BBBUSDT").legacies
    assert (legacy.restriction, legacy.cash) == (Restriction(TradingState.REDUCING, closing=("BBBUSDT",)), None)


def test_a_swarm_that_does_not_finish_ending_prevents_a_start_on_its_symbols(settings, tmp_path, monkeypatch):
    monkeypatch.setattr(predecessors, "ENDING_S_MAX", 0)
    said = []
    with idle_member(earlier(settings, tmp_path / "a").directory):
        settled_swarms_on(account_of(settings, {}), ["BBBUSDT"], said.append)
        with pytest.raises(SessionError, match="tradetui stop"):
            settled_swarms_on(account_of(settings, {}), ["AAAUSDT"], said.append)
    assert said == [f"waiting up to 0 s for session {tmp_path / 'a'} to shut down"]


def test_a_session_with_another_key_is_named(settings, tmp_path):
    earlier(account_settings(tmp_path, "replaced"), tmp_path / "a")
    (warning,) = collect(settings).warnings
    assert "another API key" in warning
    assert not collect(settings, "BBBUSDT").warnings


def test_a_session_that_takes_nothing_over_says_so(settings, tmp_path):
    first = earlier(settings, tmp_path / "a")
    second = new_session(settings, tmp_path / "b", first.instruments(), Console(quiet=True))
    assert f"nothing is taken over from session {first.directory}" in second.read_events()[0][-1].text


@pytest.mark.parametrize("address", ["", "ws://127.0.0.1:9"])
def test_a_sweep_at_an_outside_venue_warns(address, capsys):
    _warn_of_outside_venue(SweepSpec((), {"venue_address": address}, cycles=60, replicates=1, seed=1), Console())
    assert ("takes nothing over" in "".join(capsys.readouterr())) == bool(address)


def test_a_swarm_on_several_hosts_warns_only_if_there_are_earlier_sessions(settings, tmp_path, monkeypatch):
    monkeypatch.setattr("core.orders.takeover.account.view_exchange", mock.MagicMock())
    monkeypatch.setattr("core.orders.takeover.earlier.read_books", mock.Mock(side_effect=OSError("unreadable log")))
    said = []
    warn_of_positions(settings, Instruments(("AAA/USDT",), 0.01, 1.0), said.append)
    assert not said
    session = earlier(settings, tmp_path / "a")
    warn_of_positions(settings, session.instruments(), said.append)
    notice, warning = said
    assert "takes over no positions, halt or loss" in notice
    assert f"session {session.directory} left open" in warning
