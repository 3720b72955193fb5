"""Finds out whether sessions that used other API keys at a venue traded on the account of this command's key.

The exchange's id of the account decides. If that is not on record for both keys, an order is the proof: only the
account that placed it can look it up. The results go to `core.session.registry.account_keys`.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable, Collection, Sequence

from core.exchanges.connectors.connector import ConnectorError
from core.exchanges.connectors.preflight import ExchangeView
from core.exchanges.connectors.view import view_exchange
from core.model.errors import NewerFormatError
from core.model.market.spec import Instruments
from core.model.market.symbols import plain_symbol
from core.orders.takeover.books import read_books
from core.orders.takeover.settling import OrderLookup
from core.orders.takeover.unexplained import find_unexplained
from core.session.registry.account import Account, account_of
from core.session.registry.account_keys import record_id, record_same, same_account
from core.session.registry.index import add_account
from core.session.registry.swarms import KnownSwarm, known_swarms
from core.session.settings import ConfigError, Settings
from core.session.store import Session, SessionError
from core.session.store.takeover import read_handed_over, read_takeover


def recognise_account(settings: Settings, instruments: Instruments) -> None:
    """Compare this command's key with the other keys whose sessions still own any of `instruments`.

    Without such keys, no request is sent. Raises ConfigError or SessionError if the comparison fails.
    """
    account = account_of(settings, os.environ)
    if account is None or not account.key_fingerprint:
        return
    by_key: dict[Account, list[KnownSwarm]] = {}
    for swarm in known_swarms():
        key = swarm.account
        if key is not None and key.key_fingerprint and same_account(key, account) is None:
            by_key.setdefault(key, []).append(swarm)
    symbols = set(map(plain_symbol, instruments.symbols))
    keys = [key for key, swarms in by_key.items() if any(_may_own(each, symbols) for each in swarms)]
    if not keys:
        return
    view = view_exchange(settings, instruments)
    try:
        record_id(account, view.account_id)
        for key in keys:
            if same_account(key, account) is None:
                _prove(account, by_key[key], settings=settings, view=view)
    except (ConnectorError, OSError) as error:
        raise SessionError(
            f"cannot find out whether sessions with another API key traded on this account: {error}"
        ) from error


def _may_own(swarm: KnownSwarm, symbols: Collection[str]) -> bool:
    owned = set(swarm.symbols).intersection(symbols)
    with contextlib.suppress(OSError, SessionError, NewerFormatError):  # An unreadable session may still own them.
        owned -= read_handed_over(swarm.session).symbols
    return bool(owned)


def _prove(account: Account, swarms: Sequence[KnownSwarm], *, settings: Settings, view: ExchangeView) -> None:
    """Look up the newest orders of `swarms`, which began with one key, and record it if `account` has them."""
    for swarm in swarms:
        assert swarm.account is not None
        try:
            books = read_books(swarm.session)
            # Without a takeover, the key on record may be merely the one that the session's file holds today.
            had_one_key = read_takeover(swarm.session) is not None and {swarm.account}.issuperset(swarm.resumed_on)
        except (SessionError, ConfigError):  # Another account's damage must not prevent this start.
            continue
        if not asyncio.run(OrderLookup(books, settings, view.clock_skew.ms).is_same_account()):
            if books.last_filled is not None:
                return
        elif had_one_key:
            record_same(account, swarm.account)
            return
        else:
            add_account(swarm.session, account)


def check_resumed_account(session: Session, settings: Settings, warn: Callable[[str], None]) -> None:
    """Raise SessionError if the key belongs to another account, or if a copy of the session has traded there since.

    An outage only causes a warning.
    """
    account = account_of(settings, os.environ)
    instruments = session.instruments()
    if account is None or instruments is None:
        return
    try:
        recognise_account(settings, instruments)
    except (ConfigError, SessionError, NewerFormatError) as error:
        warn(f"warning: the account of this API key could not be checked: {error}")
    directory = session.directory.resolve()
    first = next((each.account for each in known_swarms() if each.session.directory == directory), None)
    if first is not None and first.venue == account.venue and same_account(first, account) is False:
        raise SessionError(
            f"this API key belongs to another account than the one on which session {directory.name} traded; use a "
            "key of that account, or start a new session"
        )
    if first is None or session.is_spread() or not settings.market:
        return
    swarms = [each for each in known_swarms() if each.may_be_on(account) or each.session.directory == directory]
    try:
        find_unexplained(settings, view_exchange(settings, instruments), swarms).refuse()
    except ConfigError as error:
        warn(f"warning: a copy of this bot on another machine would go unnoticed: {error}")
