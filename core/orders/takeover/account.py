"""Locks an exchange's account for a new session, and reads what its earlier sessions left there."""

from __future__ import annotations

import contextlib
import hashlib
import os
import time
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final

from core.exchanges.connectors.preflight import ExchangeView
from core.exchanges.connectors.view import view_exchange
from core.model.market.spec import Instruments
from core.model.market.symbols import plain_symbol
from core.orders.takeover.predecessors import Predecessors, settled_swarms_on, swarms_on
from core.orders.takeover.recognition import recognise_account
from core.orders.takeover.unexplained import Unexplained, find_unexplained
from core.session.registry.account import Account, account_of
from core.session.registry.account_keys import record_id
from core.session.registry.index import index_folder
from core.session.settings import ConfigError, Settings
from core.session.store import Session, SessionError
from net.storage.files import try_lock_file

if TYPE_CHECKING:
    from core.market.live.opening import OpenedMarket

LOCK_WAIT_S: Final = 300.0
POLL_S: Final = 0.25


def _account(settings: Settings) -> Account:
    account = account_of(settings, os.environ)
    assert account is not None, "the embedded venue has no lasting account"
    return account


@contextlib.contextmanager
def account_lock(settings: Settings, say: Callable[[str], None]) -> Iterator[None]:
    """Let one command at a time start a session on an account. Raises SessionError if another takes too long.

    The lock covers the whole venue, because it is not yet known which keys belong to the account.
    """
    name = hashlib.sha256(_account(settings).venue.encode()).hexdigest()[:32]
    file = index_folder() / f"{name}.lock"
    with contextlib.ExitStack() as stack:
        # Without a writable home directory there is no index either, so nothing is taken over.
        with contextlib.suppress(OSError):
            file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            deadline_s = time.monotonic() + LOCK_WAIT_S
            if (lock := try_lock_file(file)) is None:
                say("waiting for another command that is starting a session at this venue")
            while lock is None:
                if time.monotonic() > deadline_s:
                    raise SessionError(f"another command still locks {file}; answer its question or end it, then retry")
                time.sleep(POLL_S)
                lock = try_lock_file(file)
            stack.enter_context(lock)
        yield


def instruments_of(traded: Instruments | OpenedMarket) -> Instruments:
    return traded if isinstance(traded, Instruments) else traded.market.traded


def read_account(
    settings: Settings,
    traded: Instruments | OpenedMarket,
    say: Callable[[str], None],
    *,
    replaced: Session | None = None,
    fresh: bool = False,
) -> tuple[Predecessors, ExchangeView]:
    """Return what the earlier sessions left, and balances that show all their fills.

    `replaced` is a predecessor although it has none of the symbols. Raises ConfigError or SessionError, unless `fresh`
    also if the account has a position of an unknown bot.
    """
    account = _account(settings)
    swarms = settled_swarms_on(account, set(map(plain_symbol, instruments_of(traded).symbols)), say)
    viewed_s = time.time()
    view = view_exchange(settings, traded)
    with contextlib.suppress(OSError):  # `register_or_warn` reports a home directory that cannot be written.
        record_id(account, view.account_id)
    predecessors = Predecessors(account, settings, view=view, say=say)
    try:
        unexplained = find_unexplained(settings, view, swarms)
    except ConfigError as error:
        if not (fresh or swarms):
            raise ConfigError(
                f"{error}. A bot on another machine may hold its coins; if none does, add --fresh"
            ) from error
        unexplained = Unexplained()
        predecessors.warnings.append(f"{error}, so a bot on another machine would go unnoticed")
    if not fresh:
        unexplained.refuse()
    predecessors.warnings += unexplained.warnings()
    predecessors.overtaken = set(unexplained.held)
    symbols = [plain_symbol(each.symbol) for each in view.symbols]
    predecessors.collect(swarms, symbols, replaced=replaced, fresh=fresh)
    if predecessors.balances_final_s > viewed_s:
        time.sleep(max(0.0, predecessors.balances_final_s - time.time()))
        view = view_exchange(settings, traded)
    return predecessors, view


def warn_of_positions(settings: Settings, traded: Instruments | OpenedMarket, say: Callable[[str], None]) -> None:
    """Name the positions of the account's earlier sessions, for a multi-host swarm, which takes none over."""
    account = _account(settings)
    recognise_account(settings, instruments_of(traded))
    if not (swarms := swarms_on(account)):
        return
    predecessors = Predecessors(account, settings, view=view_exchange(settings, traded), say=say)
    predecessors.collect(swarms, ())
    say("a swarm on several hosts takes over no positions, halt or loss from this account's earlier sessions")
    for text in predecessors.warnings:
        say(text)
