"""What commands say about this user's other swarms, and how `kill` and `stop` choose among them."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console

from core.model.text.plain_text import plain
from core.session.process.consoles import remarks
from core.session.registry.account import account_of, stored_account
from core.session.registry.overlap import find_overlaps
from core.session.registry.swarms import Activity, KnownSwarm, active_swarms
from core.session.store import Session, SessionError, active_sessions, sessions_root
from core.session.store.presence import has_folder

if TYPE_CHECKING:
    from core.session.settings import Settings


def swarm_sentence(swarm: KnownSwarm) -> str:
    """Describe an active swarm by its name and venue."""
    verb = "is still running" if swarm.activity is Activity.RUNNING else "may be running on other hosts"
    venue = "the embedded venue" if swarm.account is None else swarm.account.venue
    folder = "" if swarm.has_folder else ", although its folder is gone"
    return plain(f"swarm {swarm.name} at {venue} {verb}{folder}")


def session_and_venue(session: Session) -> str:
    """Describe a session by its name and, if this host knows it, its venue."""
    text = f"session {session.directory.name}"
    if (account := stored_account(session, {})) is not None:
        text += f" at {account.venue}"
    elif not session.is_joined:  # An invitation may withhold the venue's address.
        text += " at the embedded venue"
    return plain(text)


def name_swarm(session: Session, console: Console) -> None:
    """Print the session and the venue on which a command acts."""
    text = f"this applies to {session_and_venue(session)}"
    remarks(console).print(text, soft_wrap=True)


def name_other_swarms(chosen: Collection[Session], command: str, console: Console) -> None:
    """Print every active swarm that `command` leaves alone, because it chose others by default."""
    directories = {session.directory.resolve() for session in chosen}
    others = [swarm for swarm in active_swarms() if swarm.session.directory not in directories]
    for swarm in others:
        remedy = command if swarm.has_folder else "stop"
        _warn(f"not affected: {swarm_sentence(swarm)}; use `tradetui {remedy} {plain(swarm.name)}`", console)
    if others and command == "kill":
        _warn("`tradetui kill --all` halts every swarm", console)


def deleted_session(directory: Path | None) -> Session | None:
    """Return the session that a SESSION argument selects, if its swarm runs without a folder; otherwise None.

    Without an argument, that is the newest such session of the home directory, unless an intact one runs there.
    """
    is_intact = bool(active_sessions()) if directory is None else has_folder(Session(directory))
    if is_intact:
        return None
    deleted = [swarm for swarm in active_swarms() if not swarm.has_folder]
    if directory is None:
        return next((swarm.session for swarm in deleted if swarm.is_in_home), None)
    meant = (directory.resolve(), sessions_root() / directory)
    return next((swarm.session for swarm in deleted if swarm.session.directory in meant), None)


def session_elsewhere() -> Session | None:
    """Return the swarm that a bare `kill` halts if the home directory lists none: the newest one with a folder, if any.

    As in `default_sessions`, there is no default among several swarms if one of them was joined.
    """
    if active_sessions():
        return None
    swarms = sorted(active_swarms(), key=lambda swarm: (not swarm.has_folder, swarm.activity is not Activity.RUNNING))
    is_ambiguous = len(swarms) > 1 and any(swarm.session.is_joined for swarm in swarms)
    return swarms[0].session if swarms and not is_ambiguous else None


def refuse_shared_account(
    settings: Settings, symbols: Iterable[str], console: Console, own: Session | None = None
) -> None:
    """Raise SessionError if another swarm trades one of these symbols on the same account.

    A swarm of which this host cannot tell that only causes a warning, because the user has no way to prove it wrong.
    """
    overlaps = find_overlaps(account_of(settings, os.environ), symbols, own)
    if certain := [overlap.warning for overlap in overlaps if overlap.is_certain]:
        raise SessionError(f"nothing was started: {'; '.join(certain)}")
    for overlap in overlaps:
        _warn(f"warning: {overlap.warning}", console)


def check_restart(session: Session, settings: Settings, console: Console) -> None:
    """Check that a stored session's key belongs to its account, and call `refuse_shared_account`.

    Also remind the user of cautious limits that the session's command did not ask for.
    """
    from core.orders.takeover.cautious_limits import KEPT_NOTICE, has_cautious_strategy
    from core.session.store.request import read_request

    if settings.venue_address:
        # Imported late, because it loads the code of the nodes and the gateway.
        from core.orders.takeover.recognition import check_resumed_account

        check_resumed_account(session, settings, lambda text: _warn(text, console))
    instruments = session.instruments() if settings.venue_address else None
    symbols = () if instruments is None else instruments.symbols
    refuse_shared_account(settings, symbols, console, own=session)
    if has_cautious_strategy(settings) and "default_limits" not in (read_request(session) or {}):
        _warn(KEPT_NOTICE, console)


def _warn(text: str, console: Console) -> None:
    remarks(console).print(text, style="yellow", soft_wrap=True)
