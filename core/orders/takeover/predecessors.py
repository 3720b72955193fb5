"""Finds the earlier sessions of an account, and collects what each passes on to a new session.

For each symbol, the session that was active last is its owner. An older session's books are outdated, because the later
one has traded the same holdings. The exception is sessions that ran side by side and kept each other's purchases aside.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Collection
from dataclasses import replace
from typing import Final

from core.exchanges.connectors.connector import HISTORY_LAG_MS_MAX, ConnectorError
from core.exchanges.connectors.preflight import ExchangeView
from core.model.market.symbols import plain_symbol
from core.model.state.signed_changes import TradingState
from core.orders.takeover.adoption import end_text, stop_text
from core.orders.takeover.books import DamagedBooksError
from core.orders.takeover.dropped import HeldSymbolError, check_dropped
from core.orders.takeover.earlier import Earlier
from core.orders.takeover.inheritance import Legacy, figure
from core.orders.takeover.settling import OrderLookup
from core.session.registry.account import Account, stored_account
from core.session.registry.account_keys import same_account
from core.session.registry.overlap import last_stopped_at
from core.session.registry.swarms import Activity, KnownSwarm, known_swarms
from core.session.settings import ConfigError, Settings
from core.session.store import Session, SessionError
from core.session.store.takeover import Cession, is_pending, read_handed_over, read_takeover

ENDING_S_MAX: Final = 60.0
"""How long to wait for a swarm that is shutting down."""
POLL_S: Final = 0.25


def swarms_on(account: Account) -> list[KnownSwarm]:
    """Return the swarms that may be on `account`, last started first."""
    return [each for each in known_swarms() if each.may_be_on(account)]


def settled_swarms_on(account: Account, symbols: Collection[str], say: Callable[[str], None]) -> list[KnownSwarm]:
    """Return `swarms_on(account)` once no swarm on `symbols` is shutting down. Raises SessionError after a timeout."""
    deadline_s = time.monotonic() + ENDING_S_MAX
    announced = ""
    while True:
        swarms = swarms_on(account)
        ending = next((each.name for each in swarms if _shared(each, symbols) and each.is_ending), None)
        if ending is None:
            return swarms
        if ending != announced:
            announced = ending
            say(f"waiting up to {ENDING_S_MAX:.0f} s for session {ending} to shut down")
        if time.monotonic() >= deadline_s:
            raise SessionError(
                f"session {ending} is still shutting down, so its positions cannot be taken over and nothing was "
                f"started; run `tradetui stop {ending}`, then repeat this command"
            )
        time.sleep(POLL_S)


def _shared(swarm: KnownSwarm, symbols: Collection[str]) -> set[str]:
    """Return those of `symbols` that the swarm may trade."""
    return set(symbols).intersection(swarm.symbols or symbols)


def _stopped(swarms: list[KnownSwarm]) -> list[Earlier]:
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
        Earlier(swarm.session, swarm.name, swarm.symbols)
        for swarm in originals.values()
        if swarm.activity is Activity.STOPPED and not is_pending(swarm.session)
    ]
    return sorted((each for each in found if each.active_ns), key=lambda each: each.active_ns, reverse=True)


def have_left_stops(swarms: list[KnownSwarm], symbols: Collection[str]) -> bool:
    """Return whether a stopped session may hold a position with a stop in one of `symbols`, or in any if it is empty.

    This reads only the sessions' own books, and changes nothing.
    """
    for earlier in _stopped(swarms):
        shared = earlier.unclaimed_symbols()
        if symbols:
            shared.intersection_update(map(plain_symbol, symbols))
        try:
            positions = earlier.positions() if shared else {}
            held = [
                each for symbol, each in positions.items() if symbol in shared and not earlier.books().is_flat(symbol)
            ]
        except (ConfigError, OSError, SessionError):
            return True  # The takeover reports the damage.
        if any(each.stop or any(each.distances or ()) for each in held):
            return True
    return False


class Predecessors:
    """Collects the legacies of an account's earlier sessions, and warnings about whatever stays with them."""

    def __init__(self, account: Account, settings: Settings, view: ExchangeView, say: Callable[[str], None]) -> None:
        """`say` receives progress."""
        self._account = account
        self._settings = settings
        self._view = view
        self._say = say
        self._owners: dict[str, Earlier] = {}
        self._accounts: dict[str, Account | None] = {}
        """The account on record for each session, by its name."""
        self.settled: list[Earlier] = []
        self.legacies: list[Legacy] = []
        self.cessions: list[Cession] = []
        self.warnings: list[str] = []
        self.overtaken: set[str] = set()
        """The symbols that an unknown bot has traded since, so that these sessions' positions are outdated."""
        self.balances_final_s = 0.0
        """The Unix time from which the account's balances show every fill of the earlier sessions."""

    def collect(
        self,
        swarms: list[KnownSwarm],
        symbols: Collection[str],
        *,
        replaced: Session | None = None,
        fresh: bool = False,
    ) -> None:
        """Settle and read `replaced`, and the sessions that own any of `symbols`.

        Raises SessionError if their books stay unknown. With `fresh`, damaged books are given up instead.
        """
        self._warn_of_unreadable(swarms, set(symbols))
        self._warn_of_other_keys(symbols)
        self._accounts = {each.name: each.account for each in swarms}
        busy = {symbol for each in swarms if each.activity is Activity.RUNNING for symbol in each.symbols}
        for earlier in _stopped(swarms):
            available = earlier.unclaimed_symbols() - busy
            wanted = available.intersection(symbols)
            is_replaced = earlier.session == replaced
            try:
                self._examine(earlier, available, wanted, is_replaced=is_replaced)
            except HeldSymbolError:
                raise
            except (ConnectorError, ConfigError, OSError, SessionError) as error:
                text = f"cannot find out what session {earlier.name} left open on this account: {error}"
                if fresh and wanted and isinstance(error, DamagedBooksError):
                    self.cessions.append(Cession(earlier.session, tuple(sorted(available)), None, earlier.active_ns))
                    text = f"--fresh gives up the damaged books of session {earlier.name}; its coins count as your own"
                elif is_replaced or wanted.difference(self._owners):
                    raise SessionError(text) from error
                self.warnings.append(text)

    def _warn_of_unreadable(self, swarms: list[KnownSwarm], symbols: set[str]) -> None:
        """Warn of each swarm that traded one of `symbols` last, but from which nothing can be taken over."""
        for swarm in swarms:
            shared = _shared(swarm, symbols)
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

    def _warn_of_other_keys(self, symbols: Collection[str]) -> None:
        for swarm in last_stopped_at(self._account.venue, symbols):
            assert swarm.account is not None
            if not swarm.may_be_on(self._account) and same_account(swarm.account, self._account) is None:
                self.warnings.append(
                    f"nothing is taken over from session {swarm.name}, because it used another API key, and no order "
                    "of it was found on this account. If that is the same account, stop this swarm, and run "
                    f"`tradetui start {swarm.name}` with the new key"
                )

    def _examine(self, earlier: Earlier, available: set[str], wanted: set[str], *, is_replaced: bool) -> None:
        owned = {symbol for symbol in available if self._is_owner(earlier, symbol)}
        if not (owned or wanted) or not self._is_on_account(earlier, owned):
            return
        is_continued = bool(owned & wanted) or is_replaced
        if is_continued:
            self._settle(earlier, owned & wanted)
            self.legacies.append(earlier.legacy(owned & wanted, self.warnings))
            # A takeover of release 0.7 could split a session. Its other symbols keep waiting for their own successor.
            if not read_handed_over(earlier.session).claims:
                self.warnings += check_dropped(earlier, owned - wanted, self._settings, self._view)
                self._credit_sales_by_hand(earlier, owned - wanted)
                wanted = available
            self.cessions.append(earlier.cession(wanted))
        elif wanted:
            self.cessions.append(Cession(earlier.session, tuple(sorted(wanted)), None, earlier.active_ns))
        self._owners = dict.fromkeys(owned, earlier) | self._owners
        if wanted and not is_continued:
            self._take_safeguards(earlier)
        protected = self._warn_of_stops_left(earlier, owned ^ wanted)
        if left := self._listed(earlier, owned - wanted - protected):
            self.warnings.append(
                f"cannot manage {left} of session {earlier.name}: no stop protects a position until a session "
                "that trades its symbol takes it over"
            )
        if earlier.keeps_holdings() and (abandoned := self._listed(earlier, wanted - owned)):
            self.warnings.append(
                f"session {earlier.name} once left {abandoned}, which the sessions after it did not take over; "
                "whatever remains of that counts as your own holding"
            )
        elif read_takeover(earlier.session) is not None and (outdated := self._listed(earlier, wanted - owned)):
            self.warnings.append(
                f"session {earlier.name} held {outdated}, but another session traded the same symbols until "
                "later; anything beyond that session's positions counts as your own holding"
            )

    def _credit_sales_by_hand(self, earlier: Earlier, dropped: set[str]) -> None:
        """Add the proceeds of dropped positions to the last legacy's capital. No gateway will see those symbols."""
        for symbol, position in earlier.positions().items():
            legacy = self.legacies[-1]
            if symbol not in dropped or not legacy.capital or earlier.books().is_flat(symbol):
                continue
            try:
                proceeds = asyncio.run(self._lookup(earlier).proceeds_by_hand(symbol, position.amount))
            except ConnectorError as error:  # The exchange may no longer know the symbol.
                self.warnings.append(f"cannot list your sales of {symbol}, so any proceeds stay yours: {error}")
                continue
            self.legacies[-1] = replace(legacy, proceeds=legacy.proceeds + proceeds)

    def _warn_of_stops_left(self, earlier: Earlier, symbols: set[str]) -> set[str]:
        """Warn of the session's stop orders in `symbols`, which are not taken over, and return their symbols."""
        if not symbols or not earlier.session.settings().beginning.logs_stops:
            return set()
        stops = earlier.books().open_stops(symbols)
        state = "still rests" if earlier in self.settled else "may still rest"
        for stop in stops:
            self.warnings.append(
                f"{stop_text(stop)} of session {earlier.name} {state} at the exchange. This session does not "
                "take that position over, so it neither moves nor cancels the order"
            )
        return {stop.symbol for stop in stops}

    def _take_safeguards(self, earlier: Earlier) -> None:
        """Take the halt and the limits of a session whose positions are outdated."""
        restriction = earlier.restriction(owned=())
        controls = earlier.books().controls()
        self.legacies.append(Legacy(name=earlier.name, positions={}, restriction=restriction, controls=controls))

    def _is_owner(self, earlier: Earlier, symbol: str) -> bool:
        later = self._owners.get(symbol)
        if later is None:
            return True
        return later.keeps_holdings() and earlier.keeps_holdings() and read_takeover(earlier.session) is not None

    def _is_on_account(self, earlier: Earlier, owned: set[str]) -> bool:
        """Return whether the session used this account. Unless its first key is known to, its orders are the proof."""
        account = self._accounts[earlier.name]
        if account is not None and same_account(account, self._account):
            return True
        if not owned:
            return False
        if asyncio.run(self._lookup(earlier).is_same_account()):
            return True
        has_key_in_file = stored_account(earlier.session, {}) == self._account
        if has_key_in_file and earlier.books().last_filled is None:  # There is no order to look up.
            return True
        left = self._listed(earlier, owned)
        if left or earlier.books().restriction().state is not TradingState.ACTIVE:
            self.warnings.append(
                f"session {earlier.name} left {left or 'a halt'}, which is not taken over: it may have used "
                "another API key, and this account does not show its orders"
            )
        return False

    def _lookup(self, earlier: Earlier, passed_on: Collection[str] = ()) -> OrderLookup:
        instruments = {at for at, symbol in enumerate(earlier.books().symbols) if symbol in passed_on}
        return OrderLookup(earlier.books(), self._settings, self._view.clock_skew.ms, passed_on=instruments)

    def _settle(self, earlier: Earlier, passed_on: Collection[str]) -> None:
        requests = []
        if read_handed_over(earlier.session).positions is None:
            self._say(f"reading the books of session {earlier.name}")
            requests = [each for each in earlier.books().open_orders.values() if not each.trigger_ticks]
        waiting = ", and waiting for any that may still arrive there" if requests else ""
        books = earlier.books()
        requests += [each.request for each in books.open_stops(earlier.unclaimed_symbols())]
        if count := len(requests):
            self._say(f"settling its {count:,} open order{'s' if count > 1 else ''} at the venue{waiting}")
            asyncio.run(self._lookup(earlier, passed_on).settle(requests))
        self.settled.append(earlier)
        self.warnings += [end_text(each, earlier.name) for each in books.ended_stops]
        last_fill_s = min(time.time(), (books.last_fill_ms - self._view.clock_skew.ms) / 1e3)
        self.balances_final_s = max(self.balances_final_s, last_fill_s + HISTORY_LAG_MS_MAX / 1e3)

    def _listed(self, earlier: Earlier, symbols: set[str]) -> str:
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
