"""A stopped session on a live market, made without an exchange."""

from __future__ import annotations

from core.market.live.live_market import parse_market
from core.model.market.spec import Instruments
from core.session.registry.index import register
from core.session.settings import load_settings
from core.session.store import Session, create_session, sessions_root
from core.session.store.lineage import record_lineage
from core.session.store.request import write_request
from core.session.store.takeover import Cession, Takeover, commit, last_active_ns


def bot_session(name: str, **flags: object) -> Session:
    """Return a session below the home directory that passes for the newest one of a command with `flags`."""
    settings = load_settings(**flags)
    instruments = Instruments(parse_market(settings.market).symbols, 0.01, 1.0)
    session = create_session(settings, sessions_root() / name, instruments)
    write_request(session, settings)
    register(session)
    (session.folder("node-0") / "log").touch()
    return session


def edited_session(earlier: Session, name: str, **flags: object) -> Session:
    """Return a `bot_session` that has taken over all symbols of `earlier`."""
    session = bot_session(name, **flags)
    cession = Cession(earlier, earlier.instruments().symbols, positions={}, active_ns=last_active_ns(earlier))
    record_lineage(session, [cession])
    commit(session, Takeover(token=name, directory=str(session.directory)), [cession])
    return session
