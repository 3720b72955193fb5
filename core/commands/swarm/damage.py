"""Finds the damage that keeps a bot's stopped session from being resumed, so that a new one takes over instead."""

from __future__ import annotations

from core.exchanges.local.journal import JournalError, is_whole, journal_path
from core.model.errors import ConfigError, SessionError
from core.model.market.errors import MarketDataError
from core.session.store.directory import Session
from core.session.store.market import market_data
from net.consensus.membership import majority
from net.identity import Identity, IdentityError


def damage_of(session: Session) -> str:
    """Describe the first unusable file that the session's processes need; empty if there is none."""
    try:
        settings = session.settings()
        if not settings.market:
            return f"{session.settings_file} is incomplete"
        market_data(session, settings)
        session.strategies()
        session.wanted_nodes()
        session.read_faults()
        for member in session.first_roster():
            if session.roster().get(member.id) == member:
                Identity.load(session.key_file(member.name), member.id)
        return _lost_logs(session) or ("" if settings.venue_address else _cut_venue_journal(session))
    except (ConfigError, SessionError, MarketDataError, IdentityError, JournalError, OSError) as error:
        return str(error)


def _lost_logs(session: Session) -> str:
    """Describe the lost logs if too few remain to readmit their nodes."""
    names = [f"node-{node}" for node in session.wanted_nodes()]
    logs = [session.directory / name / "log" for name in names if session.started_file(name).exists()]
    lost = [str(log) for log in logs if not log.exists() or not log.stat().st_size]
    return f"{', '.join(lost)}: missing or empty" if len(names) - len(lost) < majority(len(names)) else ""


def _cut_venue_journal(session: Session) -> str:
    """Describe a paper venue's journal that lacks its end. That venue would forget trades that the books have."""
    file = journal_path(session.directory / "venue")
    has_traded = any(session.directory.glob("gateway*/*.sqlite"))
    return f"{file} is missing or cut short" if has_traded and not is_whole(file) else ""
