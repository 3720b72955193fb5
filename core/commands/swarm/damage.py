"""Repairs the files of stopped sessions, and finds the damage after which a new session must take over instead."""

from __future__ import annotations

import contextlib
from itertools import islice, takewhile
from typing import Final

import numpy as np

from core.exchanges.local.journal import JournalError, is_whole, journal_path
from core.market.live.live_bars import UNKNOWN_VOLUME
from core.market.live.live_market import first_rows
from core.market.live.market_file import NAME
from core.model.errors import ConfigError, SessionError
from core.model.market.errors import MarketDataError
from core.session.credentials import CredentialsError, load_credentials
from core.session.registry.swarms import Activity, known_swarms
from core.session.store import Session
from core.session.store.market import live_market, market_data
from core.session.store.spares import keep_spares, restore_files
from core.session.store.takeover import is_pending
from net.consensus.membership import majority
from net.identity import Identity, IdentityError

_DAMAGE: Final = (ConfigError, SessionError, MarketDataError, IdentityError, CredentialsError, JournalError, OSError)


def repair_sessions() -> list[str]:
    """Restore the files without which a bot might not even be found, and return a sentence for each."""
    sentences = []
    for swarm in known_swarms():
        session = swarm.session
        if swarm.activity is Activity.STOPPED and not is_pending(session):
            sentences += restore_files(session)
            with contextlib.suppress(SessionError, MarketDataError, OSError, ValueError):  # `damage_of` reports it.
                sentences += _rebuild_history(session)
            keep_spares(session)
    return sentences


def _rebuild_history(session: Session) -> list[str]:
    """Write damaged bars from before step 0 again from the recorded ones. Release 1.0 kept no spare of them."""
    market = live_market(session)
    with contextlib.suppress(MarketDataError, OSError):
        market.data(session.market_folder)
        return []
    with (session.directory / NAME).open(encoding="utf-8") as file:
        lines = (line.replace(",,,,,", f",0,0,0,0,{UNKNOWN_VOLUME}") for line in islice(file, 1, None))
        earlier = takewhile(lambda line: int(line.partition(",")[0]) <= market.start_ms * 1_000_000, lines)
        rows = np.loadtxt(earlier, delimiter=",", usecols=(0, 2, 3, 4, 5, 6), ndmin=2)
    if not len(rows) or round(rows[-1, 0] / 1e6) != market.start_ms:
        return []
    traded = market.traded
    bars = rows[:, 1:].reshape(-1, len(traded.symbols), 5)
    units = np.column_stack([*[traded.tick_sizes] * 4, traded.lot_sizes])
    history = np.where(bars == UNKNOWN_VOLUME, UNKNOWN_VOLUME, np.rint(bars / units)).astype(np.int64)
    for at, first in enumerate(first_rows(history)):  # The file has no prices from before a young symbol's listing.
        history[:first, at, :4] = history[first, at, 0]
    market.save(session.market_folder, history)
    return [f"the history in {session.market_folder} was missing or damaged, and has been restored from {NAME}"]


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
        if not settings.venue_address and session.venue_keys_file.exists():
            load_credentials(session.venue_keys_file)
        return _lost_logs(session) or ("" if settings.venue_address else _cut_venue_journal(session))
    except _DAMAGE as error:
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
