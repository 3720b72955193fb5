"""Finds other swarms that trade, or have traded, the same symbols on the same account."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from core.model.errors import NewerFormatError
from core.model.market.symbols import plain_symbol
from core.model.text.plain_text import plain
from core.session.registry.account import UNKNOWN_VENUE, Account
from core.session.registry.account_keys import same_account
from core.session.registry.index import roster_digest
from core.session.registry.swarms import Activity, KnownSwarm, active_swarms, known_swarms
from core.session.store import Session, SessionError
from core.session.store.takeover import last_active_ns, read_handed_over

SYMBOLS_NAMED_MAX: Final = 3


@dataclass(frozen=True, slots=True)
class Overlap:
    swarm: KnownSwarm
    symbols: tuple[str, ...]
    """The symbols that both swarms trade; empty if those of either are unknown."""
    is_certain: bool
    """False if the other swarm's key or symbols are unknown, or if it may have stopped."""

    @property
    def warning(self) -> str:
        name = plain(self.swarm.name)
        verb = "also trades" if self.is_certain else "may also trade"
        symbols = plain(", ".join(self.symbols[:SYMBOLS_NAMED_MAX])) or "these symbols"
        if len(self.symbols) > SYMBOLS_NAMED_MAX:
            symbols += f" and {len(self.symbols) - SYMBOLS_NAMED_MAX:,} more"
        return (
            f"swarm {name} {verb} {symbols} on this account, so each can undo the other's trades; "
            f"`tradetui stop {name}` stops it"
        )


def find_overlaps(account: Account | None, symbols: Iterable[str], own: Session | None = None) -> list[Overlap]:
    """Return the active swarms, except `own`, that may trade any of `symbols` on `account`; the oldest first."""
    if account is None:
        return []
    wanted = set(map(plain_symbol, symbols))
    found = []
    for swarm in reversed(active_swarms()):
        if swarm.account is None or (own is not None and _is_same_swarm(own, swarm.session)):
            continue
        shared = tuple(symbol for symbol in swarm.symbols if symbol in wanted)
        may_share_symbols = bool(shared) or not wanted or not swarm.symbols
        was_resumed_on_it = any(same_account(each, account) for each in swarm.resumed_on[-1:])
        may_share_account = was_resumed_on_it or swarm.may_be_on(account) or swarm.account.venue == UNKNOWN_VENUE
        if may_share_symbols and may_share_account:
            in_use = (swarm.account, *swarm.resumed_on)[-1]
            is_certain = bool(shared and same_account(account, in_use)) and swarm.activity is Activity.RUNNING
            found.append(Overlap(swarm, shared, is_certain))
    return found


def last_stopped_at(venue: str, symbols: Iterable[str]) -> list[KnownSwarm]:
    """Return the stopped sessions that traded one of `symbols` last at `venue`, with any key, and still own it."""
    wanted = set(map(plain_symbol, symbols))
    found = []
    for swarm in known_swarms():
        if swarm.account is None or swarm.account.venue != venue:
            continue
        shared = wanted.intersection(swarm.symbols)
        # An unreadable session may still own its symbols.
        with contextlib.suppress(OSError, SessionError, NewerFormatError):
            if not last_active_ns(swarm.session):
                continue
            shared -= read_handed_over(swarm.session).symbols
        wanted -= shared
        if shared and swarm.activity is Activity.STOPPED:
            found.append(swarm)
    return found


def _is_same_swarm(one: Session, other: Session) -> bool:
    """Return whether two folders belong to one swarm, as those of its gateway and its standby may."""
    digest = roster_digest(one)
    return one.directory == other.directory or (bool(digest) and digest == roster_digest(other))
