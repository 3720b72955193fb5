"""The stop orders that a stopped swarm has left at an outside venue.

The gateway ends after the nodes and after its last order, so only it knows the final list. It writes that list to the
session's events, where the command that stopped the swarm reads it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from core.model.protection import StopCause, StopCheck, checked_protection, left_behind
from core.model.records import Severity
from core.model.text.masking import mask_text
from core.model.text.plain_text import plain
from core.session.hosts.systemd import journal
from core.session.store import Session

SOURCE: Final = "stops"
UNPROTECTED_SOURCE: Final = "positions"
_FLAT: Final = "no position is open"


def describe_left_stops(checks: Mapping[str, StopCheck], *, is_connected: bool) -> list[str]:
    """Return a line for each of a gateway's last checks. `is_connected` is whether it still reached the venue."""
    protections = {}
    for symbol, check in checks.items():
        is_unsettled = check.is_due or check.cause is StopCause.IN_DOUBT
        doubt = "an order had not settled" if is_unsettled else ""
        if check.quantity and not is_connected:
            doubt = "the venue was out of reach"
        protections[symbol] = checked_protection(check, doubt=doubt)
    return [plain(mask_text(line)) for line in left_behind(protections)]


def record_left_stops(session: Session, checks: Mapping[str, StopCheck], *, is_connected: bool) -> None:
    for line in describe_left_stops(checks, is_connected=is_connected):
        session.add_event(Severity.INFO, SOURCE, line)
        journal(Severity.WARNING, line)


def describe_unprotected(held: Mapping[str, float], checks: Mapping[str, StopCheck]) -> list[str]:
    """Return a line that names the positions without a check, if there are any. `held` has quantities by symbol."""
    bare = {symbol: quantity for symbol, quantity in held.items() if quantity and symbol not in checks}
    return [f"still open, with no stop order at the venue: {_listed(bare)}"] if bare else []


def describe_unchecked(held: Mapping[str, float]) -> list[str]:
    """Return a line that names the positions, if there are any, when no gateway has reported on their stops."""
    return [f"still open by the nodes' books, but no gateway has confirmed it: {_listed(held)}"] if held else []


def _listed(held: Mapping[str, float]) -> str:
    return plain(", ".join(f"{quantity:,.10g} {symbol}" for symbol, quantity in held.items()))


def record_unprotected(session: Session, held: Mapping[str, float], checks: Mapping[str, StopCheck]) -> None:
    for line in describe_unprotected(held, checks):
        session.add_event(Severity.INFO, UNPROTECTED_SOURCE, line)


def record_flat(session: Session) -> None:
    session.add_event(Severity.INFO, UNPROTECTED_SOURCE, _FLAT)


def read_left_open(session: Session, since_ns: int) -> list[str] | None:
    """Return the lines about all stops and positions that were left at the venue; None if no gateway knew them."""
    lines = read_left_stops(session, since_ns) or _read_unprotected(session, since_ns)
    return lines if lines or _recorded(session, UNPROTECTED_SOURCE, since_ns) else None


def read_left_stops(session: Session, since_ns: int) -> list[str]:
    """Return the lines that a gateway has recorded since the Unix time `since_ns`; none if it checked no stop."""
    has_stops = bool(_recorded(session, SOURCE, since_ns))
    return with_other_positions(read_last_report(session, since_ns)) if has_stops else []


def read_last_report(session: Session, since_ns: int) -> list[str]:
    """Return what this host's gateway left at the venue, without assuming that the whole swarm has stopped."""
    return [*_recorded(session, SOURCE, since_ns), *_read_unprotected(session, since_ns)]


def _read_unprotected(session: Session, since_ns: int) -> list[str]:
    latest = _recorded(session, UNPROTECTED_SOURCE, since_ns)[-1:]
    return [] if latest == [_FLAT] else latest


def _recorded(session: Session, source: str, since_ns: int) -> list[str]:
    events, _ = session.read_events()
    return [plain(each.text) for each in events if each.source == source and each.time_ns >= since_ns]


def with_other_positions(lines: Sequence[str]) -> list[str]:
    return [*lines, "no other stop acts while the swarm is stopped"] if lines else []
