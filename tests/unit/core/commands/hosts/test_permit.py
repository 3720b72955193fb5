"""A permit lets a gateway start without a person, only for the signed swarm and venue, and until it is revoked."""

from __future__ import annotations

import asyncio
import io

import pytest

from core.commands.launch import process
from core.exchanges.connectors import live_venue
from core.exchanges.connectors.live_permit import has_permit, permit_files, sign_permit, store_permit
from core.exchanges.connectors.live_venue import confirm_live, give_leave, refuse_without_leave, take_leave_away
from core.session.settings import ConfigError, load_settings
from core.session.store import OBSERVER_ID, OPERATOR_ID, SessionError, create_session
from net.identity import Identity, Roster
from tests.support.command_line import said

pytestmark = pytest.mark.slow

FAR = "wss://venue.invalid/ws"
"""No test here starts anything that would connect."""


@pytest.fixture
def session(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))
    monkeypatch.setattr(live_venue, "SANDBOX_HOSTS", ("venue.invalid", "other.invalid"))
    monkeypatch.setattr("core.session.store.creation._market_of", lambda settings: None)
    return create_session(load_settings(venue_address=FAR))


def permit_by(session, name="operator-0", member=OPERATOR_ID):
    return sign_permit(session, session.settings(), Identity.load(session.key_file(name), member))


def typed(monkeypatch, text):
    terminal = io.StringIO(text + "\n")
    terminal.isatty = lambda: True
    monkeypatch.setattr("sys.stdin", terminal)


def test_a_typed_permit_outlasts_a_stop_until_it_is_revoked(session, capsys, monkeypatch):
    settings = session.settings()
    assert said(capsys, monkeypatch, "permit")[0] == 2, "no terminal"
    typed(monkeypatch, "yes")
    assert said(capsys, monkeypatch, "permit")[:2] == (2, "")
    with pytest.raises(ConfigError, match="tradetui permit"):
        confirm_live(settings, False, session=session)
    typed(monkeypatch, FAR)
    code, printed, _ = said(capsys, monkeypatch, "permit")
    assert (code, printed) == (0, permit_by(session) + "\n")
    take_leave_away(session)
    confirm_live(settings, False, session=session)
    give_leave(session, settings, live=False)
    refuse_without_leave(session, settings)
    assert said(capsys, monkeypatch, "permit", "--revoke")[0] == 0
    with pytest.raises(SessionError, match="no permission"):
        refuse_without_leave(session, settings)


def test_a_permit_counts_for_one_swarm_one_venue_and_a_current_operator(session, tmp_path):
    settings, other = session.settings(), create_session(session.settings(), tmp_path / "other")
    for text, reason in (
        ("", "empty or damaged"),
        ("[]", "empty or damaged"),
        (permit_by(session, "observer-0", OBSERVER_ID), "not signed by a current operator"),
        (permit_by(other), "not signed by a current operator"),
        (sign_permit(other, settings, Identity.load(session.key_file("operator-0"), OPERATOR_ID)), "another swarm"),
    ):
        with pytest.raises(SessionError, match=reason):
            store_permit(session, settings, text)
    store_permit(session, settings, permit_by(session))
    assert has_permit(session, settings)
    assert not has_permit(session, load_settings(venue_address="wss://other.invalid/ws"))
    Roster(entry for entry in session.roster() if entry.id != OPERATOR_ID).save(session.roster_file)
    assert not has_permit(session, settings)


def test_a_running_gateway_stops_when_its_permit_is_revoked(session, monkeypatch):
    store_permit(session, session.settings(), permit_by(session))

    async def gateway(session, stopping, ready):
        await asyncio.sleep(0.05)
        assert not stopping.is_set()
        permit_files(session)[0].unlink()
        await stopping.wait()

    monkeypatch.setattr(process, "_body", lambda *arguments: gateway)
    monkeypatch.setattr(process, "PERMIT_CHECK_S", 0.001)
    with pytest.raises(SessionError, match="no permission"):
        asyncio.run(process._run("gateway", session, False, None, None, None))
