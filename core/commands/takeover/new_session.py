"""Creates a session on an exchange's account, with what it takes over from the account's earlier sessions."""

from __future__ import annotations

import contextlib
import hashlib
import os
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rich.console import Console

from core.commands.takeover.adoption import check_adoption, with_fitting_lots
from core.commands.takeover.confirmation import confirm_flatten, confirmed_inheritance
from core.commands.takeover.opening import Conversion
from core.commands.takeover.predecessors import Predecessors, settled_swarms_on, swarms_on
from core.commands.takeover.recognition import recognise_account
from core.gateway.adapters.live_venue import confirm_holdings
from core.gateway.adapters.preflight import ExchangeView
from core.gateway.adapters.stop_rules import stops_notice
from core.launch import early_supervisor
from core.launch.readiness import Readiness, account_readiness
from core.launch.start import check_data, describe_account, prune_old_sessions, view_exchange
from core.market.spec import Instruments
from core.market.symbols import plain_symbol
from core.model.records import Severity
from core.runtime.home import unnamed_session_directory
from core.runtime.registry.account import Account, account_of
from core.runtime.registry.account_keys import record_id
from core.runtime.registry.index import index_folder, register
from core.runtime.session import Session, SessionError, create_session
from core.runtime.session.takeover import commit, pending
from core.runtime.settings import Settings
from net.storage.files import try_lock_file

if TYPE_CHECKING:
    from core.market.live.opening import OpenedMarket

LOCK_WAIT_S: Final = 300.0
POLL_S: Final = 0.25
READINGS_MAX: Final = 10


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
        # Without a writable home directory there is no index either, so `create_successor` takes nothing over.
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


def _instruments_of(traded: Instruments | OpenedMarket) -> Instruments:
    return traded if isinstance(traded, Instruments) else traded.market.traded


def _read_account(
    settings: Settings, traded: Instruments | OpenedMarket, say: Callable[[str], None]
) -> tuple[Predecessors, ExchangeView]:
    """Return what the earlier sessions left, and balances that show exactly the same fills."""
    account = _account(settings)
    swarms = settled_swarms_on(account, set(map(plain_symbol, _instruments_of(traded).symbols)), say)
    for _ in range(READINGS_MAX):
        viewed_s = time.time()
        view = view_exchange(settings, traded)
        with contextlib.suppress(OSError):  # `register_or_warn` reports a home directory that cannot be written.
            record_id(account, view.account_id)
        predecessors = Predecessors(account, settings, view=view, say=say)
        predecessors.collect(swarms, [plain_symbol(each.symbol) for each in view.symbols])
        if predecessors.balances_final_s > viewed_s:
            time.sleep(max(0.0, predecessors.balances_final_s - time.time()))
            view = view_exchange(settings, traded)
        if predecessors.stops_still_rest(view):
            return predecessors, view
        say("a stop order has just ended, so the account is read again")
    raise SessionError("stop orders kept ending while the account was read, so nothing was started; try again")


def create_successor(
    settings: Settings,
    traded: Instruments | OpenedMarket,
    directory: Path | None,
    console: Console,
    *,
    readiness: Readiness | None = None,
) -> Session:
    """Print what the session takes over, and create it. Hold `account_lock` until its swarm has started.

    Raises ConfigError or SessionError.
    """
    say = partial(console.print, style="dim", highlight=False, markup=False, soft_wrap=True)
    predecessors, view = _read_account(settings, traded, say)
    inheritance = confirmed_inheritance(
        settings, view, predecessors.legacies, keeper=predecessors.keeper, console=console
    )
    checks = (readiness or Readiness()) + account_readiness(view)
    for text in (*checks.accept(has_stops=inheritance.has_stops), *predecessors.warnings):
        inheritance.warn(text)
    if settings.lot_sizes:
        settings = inheritance.settings
    else:
        settings = with_fitting_lots(inheritance.settings, view, inheritance.stops)
    describe_account(view, settings, say)
    if settings.strategy and not all(each.has_stop_orders for each in view.symbols):
        say(f"with within_bar=True, {stops_notice(view.symbols)}")
    traded = check_data(settings)
    check_adoption(inheritance, _instruments_of(traded))
    _show(inheritance.notices, console)
    shown = len(inheritance.notices)
    confirm_flatten(inheritance, console)
    confirm_holdings(settings)

    pruned = prune_old_sessions(settings, console) if directory is None else []
    session = Session((directory or early_supervisor.planned_directory() or unnamed_session_directory()).resolve())
    try:
        with pending(session):
            create_session(settings, session.directory, traded)
        takeover = Conversion(session, inheritance, view).takeover()
        _show(inheritance.notices[shown:], console)
        if predecessors.cessions:
            register(session)  # Later sessions must find the positions even if this one never starts.
        commit(session, takeover, predecessors.cessions)
    except OSError as error:
        raise SessionError(
            f"no session can be made in {session.directory}: {error}; choose a writable folder with --session for this "
            "session, or with TRADETUI_HOME for all"
        ) from error

    for text in pruned:
        session.add_event(Severity.INFO, "session", text)
    for severity, text in inheritance.notices:
        session.add_event(severity, "takeover", text)
    return session


def _show(notices: list[tuple[Severity, str]], console: Console) -> None:
    for severity, text in notices:
        style = "yellow" if severity is Severity.WARNING else None
        console.print(text, style=style, highlight=False, markup=False, soft_wrap=True)


def warn_of_positions(settings: Settings, traded: Instruments | OpenedMarket, say: Callable[[str], None]) -> None:
    """Name the positions of the account's earlier sessions, for a multi-host swarm, which takes none over."""
    account = _account(settings)
    recognise_account(settings, _instruments_of(traded))
    if not (swarms := swarms_on(account)):
        return
    predecessors = Predecessors(account, settings, view=view_exchange(settings, traded), say=say)
    predecessors.collect(swarms, ())
    say("a swarm on several hosts takes over no positions, halt or loss from this account's earlier sessions")
    for text in predecessors.warnings:
        say(text)
