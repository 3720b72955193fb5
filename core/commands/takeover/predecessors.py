"""Finds the earlier sessions of an account, and collects what each passes on to a new session.

For each symbol, the session that was active last is its owner. An older session's books are outdated, because the later
one has traded the same holdings. The exception is sessions that ran side by side and kept each other's purchases aside.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Final

from core.commands.takeover.books import FinalBooks, read_books
from core.commands.takeover.inheritance import Legacy, figure, merged
from core.commands.takeover.settling import OrderLookup
from core.gateway.adapters.preflight import ExchangeView
from core.gateway.connector import HISTORY_LAG_MS_MAX, ConnectorError
from core.market.symbols import plain_symbol
from core.model.phase import RunState
from core.runtime.registry.account import Account
from core.runtime.registry.swarms import Activity, KnownSwarm, known_swarms
from core.runtime.session import Session, SessionError
from core.runtime.session.takeover import Cession, Position, is_pending, last_active_ns, read_handed_over, read_takeover
from core.runtime.settings import ConfigError, Settings
from core.state.signed_changes import TradingState

ENDING_S_MAX: Final = 60.0
"""How long to wait for a swarm that is shutting down."""
POLL_S: Final = 0.25


@dataclass(slots=True)
class _Earlier:
    """A stopped session. Its books are read only if they are needed."""

    swarm: KnownSwarm
    active_ns: int
    _books: FinalBooks | None = None

    @property
    def session(self) -> Session:
        return self.swarm.session

    def books(self) -> FinalBooks:
        if self._books is None:
            self._books = read_books(self.session)
        return self._books

    def keeps_holdings(self) -> bool:
        return self.session.settings().existing_holdings == "keep"

    def unclaimed_symbols(self) -> set[str]:
        claims = read_handed_over(self.session).claims
        return set(self.swarm.symbols).difference(*(claim.symbols for claim in claims))

    def positions(self) -> dict[str, Position]:
        if (stored := read_handed_over(self.session).positions) is not None:
            return stored
        positions = self.books().positions()
        takeover = read_takeover(self.session)
        for symbol, remainder in ({} if takeover is None else takeover.remainders).items():
            positions[symbol] = merged(positions.get(symbol), remainder)
        return positions


def swarms_on(account: Account) -> list[KnownSwarm]:
    """Return the swarms that may be on `account`, last started first, after waiting for any that is shutting down."""
    deadline_s = time.monotonic() + ENDING_S_MAX
    while True:
        swarms = [each for each in known_swarms() if each.account is not None and each.account.may_be_same(account)]
        if not any(map(_is_ending, swarms)) or time.monotonic() > deadline_s:
            return swarms
        time.sleep(POLL_S)


def _is_ending(swarm: KnownSwarm) -> bool:
    if not swarm.processes.supervisors:
        return bool(swarm.processes.members)  # Members stop when their supervisor dies.
    status = swarm.session.read_swarm()
    return status is not None and status.run_state in (RunState.STOPPING, RunState.STOPPED)


def _stopped(swarms: list[KnownSwarm]) -> list[_Earlier]:
    """Return the stopped sessions that have owned positions, last active first. Copies of a session count once."""

    def rank(swarm: KnownSwarm) -> tuple[bool, bool, int, bool]:
        is_active = swarm.activity is not Activity.STOPPED
        has_handed_over = bool(read_handed_over(swarm.session).claims)
        takeover = read_takeover(swarm.session)
        is_original = takeover is not None and takeover.directory == str(swarm.session.directory)
        return is_active, has_handed_over, swarm.started_ns, is_original

    originals: dict[bytes | str, KnownSwarm] = {}
    for swarm in sorted((each for each in swarms if each.has_folder), key=rank):
        roster_file = swarm.session.roster_file
        originals[roster_file.read_bytes() if roster_file.exists() else swarm.name] = swarm
    found = [
        _Earlier(swarm, last_active_ns(swarm.session))
        for swarm in originals.values()
        if swarm.activity is Activity.STOPPED and not is_pending(swarm.session)
    ]
    return sorted((each for each in found if each.active_ns), key=lambda each: each.active_ns, reverse=True)


class Predecessors:
    """Collects the legacies of an account's earlier sessions, and warnings about whatever stays with them."""

    def __init__(self, account: Account, settings: Settings, view: ExchangeView, say: Callable[[str], None]) -> None:
        """`say` receives progress."""
        self._account = account
        self._settings = settings
        self._view = view
        self._say = say
        self._owners: dict[str, _Earlier] = {}
        self.legacies: list[Legacy] = []
        self.cessions: list[Cession] = []
        self.warnings: list[str] = []
        self.balances_final_s = 0.0
        """The Unix time from which the account's balances show every fill of the earlier sessions."""

    def collect(self, swarms: list[KnownSwarm], symbols: Collection[str]) -> None:
        """Settle and read the sessions that own any of `symbols`. Raises SessionError if their books stay unknown."""
        self._warn_of_unreadable(swarms, set(symbols))
        busy = {symbol for each in swarms if each.activity is Activity.RUNNING for symbol in each.symbols}
        for earlier in _stopped(swarms):
            available = earlier.unclaimed_symbols() - busy
            wanted = available.intersection(symbols)
            try:
                self._examine(earlier, available, wanted)
            except (ConnectorError, ConfigError, OSError, SessionError) as error:
                text = f"cannot find out what session {earlier.swarm.name} left open on this account: {error}"
                if wanted.difference(self._owners):
                    raise SessionError(text) from error
                self.warnings.append(text)

    def _warn_of_unreadable(self, swarms: list[KnownSwarm], symbols: set[str]) -> None:
        """Warn of each swarm that traded one of `symbols` last, but from which nothing can be taken over."""
        for swarm in swarms:
            shared = symbols.intersection(swarm.symbols) if swarm.symbols else set(symbols)
            symbols = symbols.difference(swarm.symbols)
            if not shared:
                continue
            if swarm.activity is Activity.RUNNING:
                reason = "it is still running"
            elif swarm.activity is Activity.UNKNOWN:
                reason = "it has members on other hosts"
            elif not swarm.has_folder:
                reason = "its folder is gone"
            elif not swarm.symbols:
                reason = "its instruments are not on record"
            else:
                continue
            self.warnings.append(
                f"nothing is taken over from session {swarm.name}, because {reason}; any position of it counts as your "
                "own holding"
            )

    def _examine(self, earlier: _Earlier, available: set[str], wanted: set[str]) -> None:
        owned = {symbol for symbol in available if self._is_owner(earlier, symbol)}
        if not (owned or wanted) or not self._is_on_account(earlier, owned):
            return
        positions = None
        if owned & wanted:
            self._settle(earlier)
            positions = earlier.positions()
            self.legacies.append(self._legacy(earlier, owned & wanted))
        if wanted:
            self.cessions.append(
                Cession(earlier.session, tuple(sorted(wanted)), positions=positions, active_ns=earlier.active_ns)
            )
        self._owners = dict.fromkeys(owned, earlier) | self._owners
        if left := self._listed(earlier, owned - wanted):
            self.warnings.append(
                f"cannot manage {left} of session {earlier.swarm.name}: no stop protects a position until a session "
                "that trades its symbol takes it over"
            )
        if earlier.keeps_holdings() and (abandoned := self._listed(earlier, wanted - owned)):
            self.warnings.append(
                f"session {earlier.swarm.name} once left {abandoned}, which the sessions after it did not take over; "
                "whatever remains of that counts as your own holding"
            )

    def _is_owner(self, earlier: _Earlier, symbol: str) -> bool:
        later = self._owners.get(symbol)
        if later is None:
            return True
        return later.keeps_holdings() and earlier.keeps_holdings() and read_takeover(earlier.session) is not None

    def _is_on_account(self, earlier: _Earlier, owned: set[str]) -> bool:
        """Return whether the session used this account. If its key is unknown, the venue must know its orders."""
        account = earlier.swarm.account
        if account is not None and account.is_same(self._account):
            return True
        if not owned:
            return False
        if asyncio.run(self._lookup(earlier).is_same_account()):
            return True
        left = self._listed(earlier, owned)
        if left or earlier.books().restriction().state is not TradingState.ACTIVE:
            self.warnings.append(
                f"session {earlier.swarm.name} left {left or 'a halt'}, which is not taken over: its API key is not on "
                "record, and this account does not show its orders"
            )
        return False

    def _lookup(self, earlier: _Earlier) -> OrderLookup:
        return OrderLookup(earlier.books(), self._settings, self._view.clock_skew_ms)

    def _settle(self, earlier: _Earlier) -> None:
        if read_handed_over(earlier.session).positions is not None:
            return
        self._say(f"reading the books of session {earlier.swarm.name}")
        books = earlier.books()
        if count := len(books.open_orders):
            self._say(f"settling its {count:,} open order{'s' if count > 1 else ''} at the venue")
            asyncio.run(self._lookup(earlier).settle())
        last_fill_s = min(time.time(), (books.last_fill_ms - self._view.clock_skew_ms) / 1e3)
        self.balances_final_s = max(self.balances_final_s, last_fill_s + HISTORY_LAG_MS_MAX / 1e3)

    def _legacy(self, earlier: _Earlier, symbols: set[str]) -> Legacy:
        legacy = Legacy(
            name=earlier.swarm.name,
            positions={symbol: each for symbol, each in earlier.positions().items() if symbol in symbols},
            keeps_holdings=earlier.keeps_holdings(),
            capital=Decimal(str(earlier.session.settings().capital)),
            was_interrupted=earlier.session.was_interrupted(),
        )
        if read_handed_over(earlier.session).positions is not None:
            return legacy
        books = earlier.books()
        legacy = replace(legacy, cash=books.cash, restriction=books.restriction())
        if books.day is None:
            return legacy
        if (loss := books.day_loss()) is None:
            self.warnings.append(
                f"the daily loss of session {legacy.name} does not carry over: it has no prices from that day's start"
            )
            return legacy
        return replace(legacy, day_losses={books.day: loss})

    def _listed(self, earlier: _Earlier, symbols: set[str]) -> str:
        """List the session's positions in `symbols`, except dust and those whose asset has left the account."""
        if not symbols:
            return ""
        assets = tuple(plain_symbol(asset) for asset, balance in self._view.balances.items() if balance.total)
        rules = self._view.symbols[0]
        listed = []
        for symbol, position in earlier.positions().items():
            is_dust = symbol.endswith(rules.quote) and abs(position.amount) * position.close < rules.notional.least
            if symbol in symbols and position.amount and symbol.startswith(assets) and not is_dust:
                listed.append(f"{figure(position.amount)} {symbol}")
        return ", ".join(listed)
