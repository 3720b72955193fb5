"""What a bot holds and which of its stop orders rest, for everybody who asks once its swarm has ended.

The active gateway keeps this in a file of the session. It ends after the nodes and after its last order, so only it
knows the final state; after a crash, the file has the last known one.
"""

from __future__ import annotations

import contextlib
import json
import time
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from core.model.protection import Cover, Protection, StopCause, StopCheck, checked_protection, left_behind
from core.model.text.masking import mask_text, mask_values
from core.model.text.plain_text import plain
from core.session.registry.account import stored_account
from core.session.store import Session
from core.session.store.directory import read_if_intact
from net.storage.files import replace_file

REFRESH_NS: Final = 60 * 10**9
"""Unchanged holdings are stored again this often, so that their time shows how long they were known to be true."""
UNKNOWN_HOLDINGS: Final = "any open position stays at the venue, and no stop order is known to protect it"
_FILE: Final = "holdings.json"


class Holdings(msgspec.Struct, frozen=True):
    """A gateway's view of the open positions and their stops."""

    time_ns: int
    positions: dict[str, float]
    """Quantities by symbol, without dust."""
    stops: dict[str, StopCheck]
    is_connected: bool
    """Whether the gateway reached the venue."""
    has_open_orders: bool = False
    is_paper: bool = False
    is_final: bool = False
    """Whether the gateway stored this as it ended, so that it sent no order afterwards."""

    def protections(self) -> dict[str, Protection]:
        found = {}
        for symbol, check in self.stops.items():
            is_unsettled = check.is_due or check.cause is StopCause.IN_DOUBT
            doubt = "an order had not settled" if is_unsettled else ""
            if check.quantity and not self.is_connected:
                doubt = "the venue was out of reach"
            found[symbol] = checked_protection(check, doubt=doubt)
        return found

    def lines(self, *, is_stopped: bool = True) -> list[str]:
        """Describe the positions and their stops; empty if nothing is left. `is_stopped` is about the whole swarm."""
        checked = {symbol: quantity for symbol, quantity in self.positions.items() if symbol in self.stops}
        bare = {symbol: quantity for symbol, quantity in self.positions.items() if symbol not in self.stops}
        lines = []
        if bare:  # These come first, because an alert's text may be cut.
            where = " on the paper account" if self.is_paper else ", with no stop order at the venue"
            lines.append(f"still open{where}: {_listed(bare)}")
        if self.has_open_orders:
            lines.append("an order had not ended, so the positions may differ; check the account")
        if checked:
            lines.append(f"still open: {_listed(checked)}")
        lines += left_behind(self.protections())
        if self.stops and is_stopped:
            lines.append("no other stop acts while the swarm is stopped")
        return [plain(mask_text(line)) for line in lines]

    def as_dict(self) -> dict[str, Any]:
        """Return the field `last_known` of `status --json`."""
        protections = self.protections()
        positions = []
        for symbol in self.positions | protections:
            stop = protections.get(symbol, Protection(Cover.OFF))
            cover = Cover.RESTING if stop.resting_quantity else Cover.OFF  # Nothing watches a stop any more.
            positions.append(
                {
                    "symbol": symbol,
                    "quantity": self.positions.get(symbol, 0.0),
                    "protection": stop.cover if stop.cover is Cover.UNCONFIRMED else cover,
                    "resting_price": stop.resting_price or None,
                    "resting_quantity": stop.resting_quantity or None,
                }
            )
        return {"time_ns": self.time_ns, "has_open_orders": self.has_open_orders, "positions": positions}


def _listed(held: dict[str, float]) -> str:
    return ", ".join(f"{quantity:,.10g} {symbol}" for symbol, quantity in held.items())


class HoldingsFile:
    """Stores a gateway's holdings whenever they change."""

    def __init__(self, session: Session) -> None:
        self._path = session.directory / _FILE
        self._stored: Holdings | None = None

    def lacks(self, holdings: Holdings) -> bool:
        if self._stored is None or not 0 <= holdings.time_ns - self._stored.time_ns < REFRESH_NS:
            return True
        return replace(holdings, time_ns=self._stored.time_ns) != self._stored

    def store(self, holdings: Holdings) -> None:
        """Write and sync the file. On a full disk the earlier one remains, whose time shows its age."""
        with contextlib.suppress(OSError):
            replace_file(self._path, json.dumps(mask_values(msgspec.to_builtins(holdings))).encode())
            self._stored = holdings


def read_holdings(session: Session) -> Holdings | None:
    """Return what a gateway on this host stored last; None if that is unknown, as for a session of 1.0."""
    return read_if_intact(session.directory / _FILE, Holdings)


def describe_left(session: Session, since_ns: int | None = None, *, is_stopped: bool = True) -> list[str]:
    """Describe what a session holds and which stop orders rest; empty for recorded prices at the embedded venue.

    A command that has just stopped the swarm gives the Unix time `since_ns` at which it began. The gateway's final
    state then needs no time, and no line at all if nothing is left.
    """
    holdings = read_holdings(session)
    if holdings is None:
        return [] if stored_account(session, {}) is None else _left_by_release_1_0(session)
    lines = holdings.lines(is_stopped=is_stopped)
    is_current = since_ns is not None and holdings.is_final and holdings.time_ns >= since_ns
    return lines if is_current else _dated(lines, holdings.time_ns)


def _left_by_release_1_0(session: Session) -> list[str]:
    """Return the lines that a gateway of 1.0 added to the events if it ended the last run in good order."""
    status = session.read_swarm()
    events = [each for each in session.read_events()[0] if each.source in ("stops", "positions")]
    last = [each for each in events if status is not None and each.time_ns >= status.started_ns]
    return _dated([plain(each.text) for each in last], last[-1].time_ns) if last else [UNKNOWN_HOLDINGS]


def _dated(lines: list[str], time_ns: int) -> list[str]:
    first, *others = lines or ["no position is open"]
    known = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(time_ns // 10**9))
    return [f"as last known at {known}, {first}", *others]
