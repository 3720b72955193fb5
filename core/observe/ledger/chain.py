"""Reads a bot's ledger, and passes it from session to session.

A session's folder `ledger` holds the records of all its predecessors, so only the newest session matters. The folder is
written before the takeover commits, and never changes. Releases before 1.0 wrote none: their ledger is built from the
claims in the predecessors' folders, and stored at the first opportunity.
"""

from __future__ import annotations

import contextlib
import tempfile
from collections import defaultdict
from collections.abc import Iterable, Sequence
from functools import cached_property
from pathlib import Path
from typing import Final, NamedTuple

import msgspec
import numpy as np
from msgspec.structs import replace

from core.model.market.errors import MarketDataError
from core.model.market.symbols import plain_symbol
from core.observe.ledger.records import SessionRecord
from core.observe.ledger.totals import Ledger, SymbolTotals
from core.observe.ledger.trading_record import ALL_BARS, read_record
from core.session.registry.swarms import known_swarms
from core.session.settings import ConfigError
from core.session.store import Session, SessionError
from core.session.store.takeover import Cession, HandedOver, SettledOrder, read_handed_over, read_takeover
from core.session.store.versions import Versioned, decode_versioned
from net.storage.compressed import CONTENT_BYTES_MAX, SUFFIX, read_compressed, write_compressed
from net.storage.files import sync_folder

FOLDER: Final = "ledger"
_PIECE_BYTES: Final = CONTENT_BYTES_MAX // 2
UNREADABLE: Final = (SessionError, ConfigError, MarketDataError, OSError, ValueError, RuntimeError)


class Past(Versioned, frozen=True):
    """The ledger before a session began."""

    sessions: tuple[SessionRecord, ...] = ()
    missing: tuple[str, ...] = ()
    """A sentence for each session or ledger that could not be read."""

    def positions(self) -> dict[str, SymbolTotals]:
        return Ledger(self.sessions).symbols if self.sessions else {}


class _Link(NamedTuple):
    """A successor's claim on an earlier session."""

    earlier: Session
    symbols: tuple[str, ...]
    others: set[str]
    """The symbols of the other claims on that session."""
    is_first: bool
    ended: Sequence[SettledOrder] = ()
    """The orders whose ends the takeover has found, and not stored yet."""


def read_ledger(session: Session, last_step: int | None = None, ended: Sequence[SettledOrder] = ()) -> Ledger:
    """Return the ledger from the bot's first start to `last_step` of `session`, by default its last recorded step.

    Raises SessionError if the session's own trades are missing or damaged, MarketDataError and NewerFormatError.
    """
    past = _Chains().past_of(session)
    if not past.missing:
        with contextlib.suppress(OSError):  # The folder may be read-only.
            store_past(session, past)
    record = read_record(session, past.positions(), last_step, may_be_empty=bool(past.sessions), ended=ended)
    return Ledger((*past.sessions, record), past.missing)


def inherited_past(cessions: Iterable[Cession]) -> Past:
    """Return the predecessors' ledgers, which their successor stores.

    A damaged record never keeps positions from passing on. Raises NewerFormatError.
    """
    chains = _Chains()
    pasts = []
    for cession in cessions:
        if cession.positions is not None:  # Otherwise a later session has traded the same holdings.
            handed = read_handed_over(cession.session)
            link = _Link(cession.session, cession.symbols, handed.symbols, not handed.claims, cession.orders)
            pasts.append(_passed_on(link, chains.past_of(cession.session)))
    return _joined(pasts)


def sessions_in(past: Past) -> list[Session]:
    """Return the sessions of `past` whose folders are on this machine, newest first."""
    by_token = {_token_of(each) or each.directory.name: each for each in _Chains().sessions}
    return [by_token[record.token] for record in reversed(past.sessions) if record.token in by_token]


def secure_ledgers(earlier: Session) -> None:
    """Store the ledger of each successor that still depends on the folder of `earlier`. Raises SessionError."""
    chains = _Chains()
    for session in chains.successors_of(earlier):
        try:
            store_past(session, chains.past_of(session))
        except OSError as error:
            raise SessionError(
                f"the ledger of session {session.directory.name} needs this session, and cannot be written: {error}"
            ) from error


class _Chains:
    """Follows the claims between this user's sessions."""

    @cached_property
    def sessions(self) -> list[Session]:
        return [swarm.session for swarm in known_swarms() if swarm.has_folder]

    @cached_property
    def _links(self) -> dict[str, list[_Link]]:
        """The claims on books that were up to date, by the successor's token."""
        links = defaultdict(list)
        for session in self.sessions:
            handed = _handed_over(session)
            for claim in () if handed.positions is None else handed.claims:
                others = handed.symbols.difference(claim.symbols)
                links[claim.token].append(_Link(session, claim.symbols, others, claim is handed.claims[0]))
        return links

    def successors_of(self, earlier: Session) -> list[Session]:
        tokens = {claim.token for claim in _handed_over(earlier).claims}
        return [each for each in self.sessions if _token_of(each) in tokens] if tokens else []

    def past_of(self, session: Session) -> Past:
        """Return the ledger before `session`. A damaged one is built again, if the predecessors' folders remain."""
        pasts: dict[Session, Past] = {}
        waiting = [session]  # A chain may be longer than the limit on recursion.
        while waiting:
            current = waiting[-1]
            stored = _stored(current)
            token = "" if stored.sessions else _token_of(current)
            links = [each for each in self._links.get(token, ()) if each.earlier not in waiting] if token else []
            unread = next((each.earlier for each in links if each.earlier not in pasts), None)
            if unread is not None:
                waiting.append(unread)
                continue
            pasts[current] = _joined(_passed_on(each, pasts[each.earlier]) for each in links) if links else stored
            waiting.pop()
        return pasts[session]


def _passed_on(link: _Link, past: Past) -> Past:
    """Return the part of a predecessor's ledger that follows one claim. `past` is the ledger before that session.

    The history of a symbol that nobody has claimed goes to the first successor.
    """
    sessions = past.sessions
    missing = past.missing
    try:
        record = read_record(link.earlier, past.positions(), ALL_BARS, may_be_empty=True, ended=link.ended)
        sessions += (Ledger((*sessions, record)).thinned_record(),)
    except UNREADABLE as error:
        missing += (f"session {link.earlier.directory.name}, which cannot be read: {error}",)
    others = link.others
    if not link.is_first:
        others = {plain_symbol(symbol) for each in sessions for symbol in each.symbols}.difference(link.symbols)
    sessions = tuple(replace(each, elsewhere=tuple(sorted(others.union(each.elsewhere)))) for each in sessions)
    return Past(sessions, missing)


def _handed_over(session: Session) -> HandedOver:
    try:
        return read_handed_over(session)
    except (SessionError, OSError):
        return HandedOver()


def _token_of(session: Session) -> str:
    try:
        takeover = read_takeover(session)
    except (SessionError, OSError):
        return ""
    return "" if takeover is None else takeover.token


def _stored(session: Session) -> Past:
    folder = session.directory / FOLDER
    if not folder.exists():
        return Past()
    try:
        content = b"".join(map(read_compressed, sorted(folder.glob(f"*{SUFFIX}"))))
        return decode_versioned(content, Past, folder)
    except (OSError, ValueError, msgspec.MsgspecError) as error:
        return Past(missing=(f"the sessions before {session.directory.name}, whose ledger is damaged: {error}",))


def _joined(pasts: Iterable[Past]) -> Past:
    """Join the ledgers of several predecessors. A session that is in two of them counts once."""
    sessions: dict[str, SessionRecord] = {}
    missing: dict[str, None] = {}
    for past in pasts:
        missing |= dict.fromkeys(past.missing)
        for record in past.sessions:
            known = sessions.get(record.token, record)
            elsewhere = tuple(symbol for symbol in known.elsewhere if symbol in record.elsewhere)
            sessions[record.token] = replace(known, elsewhere=elsewhere)
    return Past(tuple(sorted(sessions.values(), key=lambda each: each.began_ns)), tuple(missing))


def store_past(session: Session, past: Past) -> None:
    """Write the folder at once, unless it exists or would be empty. Raises OSError."""
    folder = session.directory / FOLDER
    if folder.exists() or not (past.sessions or past.missing):
        return
    content = msgspec.json.encode(past, enc_hook=np.ndarray.tolist)
    with tempfile.TemporaryDirectory(prefix=f"{FOLDER}-", dir=session.directory) as scratch:
        written = Path(scratch, FOLDER)
        for number, start in enumerate(range(0, len(content), _PIECE_BYTES)):
            write_compressed(written / f"{number:04}.json{SUFFIX}", content[start : start + _PIECE_BYTES])
        written.rename(folder)
    sync_folder(session.directory)
