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

from msgspec import structs

from core.gateway.adapters.preflight import ExchangeView
from core.gateway.connector import HISTORY_LAG_MS_MAX, ConnectorError
from core.market.symbols import plain_symbol
from core.model.phase import RunState
from core.runtime.registry.account import Account, stored_account
from core.runtime.registry.account_keys import same_account
from core.runtime.registry.overlap import last_stopped_at
from core.runtime.registry.swarms import Activity, KnownSwarm, known_swarms
from core.runtime.session import Session, SessionError
from core.runtime.session.takeover import Cession, Position, is_pending, last_active_ns, read_handed_over, read_takeover
from core.runtime.settings import ConfigError, Settings
from core.runtime.strategy_source import strategy_sources
from core.state.signed_changes import TradingState
from core.takeover.adoption import end_text, stop_text
from core.takeover.books import FinalBooks, Restriction, day_of, read_books
from core.takeover.inheritance import Legacy, figure, merged
from core.takeover.settling import OrderLookup
from core.takeover.stop_books import EndedStop, amounts_of
from core.takeover.symbol_order import strategy_by_rows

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
        return set(self.swarm.symbols) - read_handed_over(self.session).symbols

    def restriction(self, owned: Collection[str]) -> Restriction:
        """Return the trading state. Its `flatten` covers only `owned`, so that it sells no later session's position."""
        restriction = self.books().restriction()
        return replace(restriction, closing=tuple(symbol for symbol in restriction.closing if symbol in owned))

    def positions(self) -> dict[str, Position]:
        if (stored := read_handed_over(self.session).positions) is not None:
            return stored if self._books is None else _after_stops(stored, self._books.ended_stops)
        positions = self.books().positions()
        takeover = read_takeover(self.session)
        for symbol, remainder in ({} if takeover is None else takeover.remainders).items():
            managed = positions.get(symbol)
            positions[symbol] = merged(managed, remainder)
            if managed is not None and managed.stop:  # A remainder is part of the position that was stopped out.
                positions[symbol] = structs.replace(positions[symbol], stop=managed.stop, signal=managed.signal)
        return positions

    def kept(self) -> dict[str, Decimal]:
        """Return what the owner keeps aside, by symbol. The session's books count its remainders as the owner's."""
        kept = self.books().kept()
        takeover = read_takeover(self.session)
        for symbol, remainder in ({} if takeover is None else takeover.remainders).items():
            if symbol in kept:
                kept[symbol] = max(Decimal(0), kept[symbol] - remainder.amount)
        return kept


def _after_stops(stored: dict[str, Position], ended: Collection[EndedStop]) -> dict[str, Position]:
    """Return the positions that an earlier takeover stored, without what their stop orders have sold since."""
    positions = dict(stored)
    for each in ended:
        position = positions.get(each.order.symbol)
        if position is not None and each.sold:
            amount = max(Decimal(0), position.amount - each.sold)
            positions[each.order.symbol] = structs.replace(position, amount=amount, stop=each.order.reason, signal=1)
    return positions


def swarms_on(account: Account) -> list[KnownSwarm]:
    """Return the swarms that may be on `account`, last started first."""
    return [each for each in known_swarms() if each.may_be_on(account)]


def settled_swarms_on(account: Account, symbols: Collection[str], say: Callable[[str], None]) -> list[KnownSwarm]:
    """Return `swarms_on(account)` once no swarm on `symbols` is shutting down. Raises SessionError after a timeout."""
    deadline_s = time.monotonic() + ENDING_S_MAX
    announced = ""
    while True:
        swarms = swarms_on(account)
        ending = next((each.name for each in swarms if _shared(each, symbols) and _is_ending(each)), None)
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
        except (ConfigError, OSError, SessionError):
            return True  # The takeover reports the damage.
        held = [each for symbol, each in positions.items() if symbol in shared and each.amount]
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
        self._owners: dict[str, _Earlier] = {}
        self._settled: list[_Earlier] = []
        self.legacies: list[Legacy] = []
        self.cessions: list[Cession] = []
        self.warnings: list[str] = []
        self.balances_final_s = 0.0
        """The Unix time from which the account's balances show every fill of the earlier sessions."""

    def collect(self, swarms: list[KnownSwarm], symbols: Collection[str]) -> None:
        """Settle and read the sessions that own any of `symbols`. Raises SessionError if their books stay unknown."""
        self._warn_of_unreadable(swarms, set(symbols))
        self._warn_of_other_keys(symbols)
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

    def stops_still_rest(self, view: ExchangeView) -> bool:
        """Look up the resting stops again, to prove that `view` shows no fill of them. Raises SessionError."""
        amounts = amounts_of([stop for legacy in self.legacies for stop in legacy.stops])
        locked = {asset: balance.locked for asset, balance in view.balances.items()}
        if any(locked.get(each.base, 0) < amounts.get(plain_symbol(each.symbol), 0) for each in view.symbols):
            time.sleep(HISTORY_LAG_MS_MAX / 1e3)  # The balances may show a fill before a lookup does.
        for earlier in self._settled:
            requests = [each.request for each in earlier.books().open_stops(earlier.unclaimed_symbols())]
            try:
                if requests and not asyncio.run(self._lookup(earlier).are_resting(requests)):
                    return False
            except (ConnectorError, OSError) as error:
                raise SessionError(f"cannot look up the stops of session {earlier.swarm.name}: {error}") from error
        return True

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

    def _examine(self, earlier: _Earlier, available: set[str], wanted: set[str]) -> None:
        owned = {symbol for symbol in available if self._is_owner(earlier, symbol)}
        if not (owned or wanted) or not self._is_on_account(earlier, owned):
            return
        cession = Cession(earlier.session, tuple(sorted(wanted)), positions=None, active_ns=earlier.active_ns)
        if owned & wanted:
            self._settle(earlier)
            cession = replace(cession, positions=earlier.positions(), orders=tuple(earlier.books().settled_orders))
            self.legacies.append(self._legacy(earlier, owned & wanted))
        if wanted:
            self.cessions.append(cession)
        self._owners = dict.fromkeys(owned, earlier) | self._owners
        if wanted and not owned & wanted:
            self._take_safeguards(earlier)
        protected = self._warn_of_stops_left(earlier, owned ^ wanted)
        if left := self._listed(earlier, owned - wanted - protected):
            self.warnings.append(
                f"cannot manage {left} of session {earlier.swarm.name}: no stop protects a position until a session "
                "that trades its symbol takes it over"
            )
        if earlier.keeps_holdings() and (abandoned := self._listed(earlier, wanted - owned)):
            self.warnings.append(
                f"session {earlier.swarm.name} once left {abandoned}, which the sessions after it did not take over; "
                "whatever remains of that counts as your own holding"
            )
        elif read_takeover(earlier.session) is not None and (outdated := self._listed(earlier, wanted - owned)):
            self.warnings.append(
                f"session {earlier.swarm.name} held {outdated}, but another session traded the same symbols until "
                "later; anything beyond that session's positions counts as your own holding"
            )

    def _warn_of_stops_left(self, earlier: _Earlier, symbols: set[str]) -> set[str]:
        """Warn of the session's stop orders in `symbols`, which are not taken over, and return their symbols."""
        if not symbols or not earlier.session.settings().beginning.logs_stops:
            return set()
        stops = earlier.books().open_stops(symbols)
        state = "still rests" if earlier in self._settled else "may still rest"
        for stop in stops:
            self.warnings.append(
                f"{stop_text(stop)} of session {earlier.swarm.name} {state} at the exchange. This session does not "
                "take that position over, so it neither moves nor cancels the order"
            )
        return {stop.symbol for stop in stops}

    def _take_safeguards(self, earlier: _Earlier) -> None:
        """Take the halt and the limits of a session whose positions are outdated."""
        if earlier.session.was_interrupted():
            legacy = Legacy(
                name=earlier.swarm.name,
                positions={},
                was_interrupted=True,
                restriction=earlier.restriction(owned=()),
                changes=earlier.books().operator_changes(),
            )
            self.legacies.append(legacy)

    def _is_owner(self, earlier: _Earlier, symbol: str) -> bool:
        later = self._owners.get(symbol)
        if later is None:
            return True
        return later.keeps_holdings() and earlier.keeps_holdings() and read_takeover(earlier.session) is not None

    def _is_on_account(self, earlier: _Earlier, owned: set[str]) -> bool:
        """Return whether the session used this account. Unless its first key is known to, its orders are the proof."""
        account = earlier.swarm.account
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
                f"session {earlier.swarm.name} left {left or 'a halt'}, which is not taken over: it may have used "
                "another API key, and this account does not show its orders"
            )
        return False

    def _lookup(self, earlier: _Earlier) -> OrderLookup:
        return OrderLookup(earlier.books(), self._settings, self._view.clock_skew_ms)

    def _settle(self, earlier: _Earlier) -> None:
        requests = []
        if read_handed_over(earlier.session).positions is None:
            self._say(f"reading the books of session {earlier.swarm.name}")
            requests = [each for each in earlier.books().open_orders.values() if not each.trigger_ticks]
        waiting = ", and waiting for any that may still arrive there" if requests else ""
        books = earlier.books()
        requests += [each.request for each in books.open_stops(earlier.unclaimed_symbols())]
        if count := len(requests):
            self._say(f"settling its {count:,} open order{'s' if count > 1 else ''} at the venue{waiting}")
            asyncio.run(self._lookup(earlier).settle(requests))
        self._settled.append(earlier)
        self.warnings += [end_text(each, earlier.swarm.name) for each in books.ended_stops]
        last_fill_s = min(time.time(), (books.last_fill_ms - self._view.clock_skew_ms) / 1e3)
        self.balances_final_s = max(self.balances_final_s, last_fill_s + HISTORY_LAG_MS_MAX / 1e3)

    def _legacy(self, earlier: _Earlier, symbols: set[str]) -> Legacy:
        takeover = read_takeover(earlier.session)
        books = earlier.books()
        legacy = Legacy(
            name=earlier.swarm.name,
            positions={symbol: each for symbol, each in earlier.positions().items() if symbol in symbols},
            keeps_holdings=earlier.keeps_holdings(),
            kept={symbol: amount for symbol, amount in earlier.kept().items() if symbol in symbols},
            capital=Decimal(str(earlier.session.settings().capital)),
            was_interrupted=earlier.session.was_interrupted(),
            restriction=earlier.restriction(symbols),
            changes=books.operator_changes(),
            grant=earlier.swarm.name if takeover is None else takeover.grant or takeover.token,
            needs_confirmation=takeover is None,
            stops=tuple(books.open_stops(symbols)),
            fired=books.unreported_firings(symbols),
            dates_daily_bars=earlier.session.settings().beginning.dates_daily_bars,
            remembered=books.remembered,
            remembered_ms=books.remembered_ms,
            strategy_by_rows=strategy_by_rows(earlier.session),
            strategies=len(strategy_sources(earlier.session.settings().strategy)),
            symbols=books.symbols,
        )
        if read_handed_over(earlier.session).positions is not None:
            return replace(legacy, proceeds=sum((each.value - each.fee for each in books.ended_stops), Decimal(0)))
        legacy = replace(legacy, cash=books.cash, sold_by_hand=self._sold_by_hand(earlier, legacy))
        if books.day is None:
            return legacy
        if (result := books.day_result()) is None:
            self.warnings.append(
                f"the daily loss of session {legacy.name} does not carry over: it lacks some of that day's prices"
            )
            return legacy
        if books.day == day_of(round(time.time() * 1e3 + self._view.clock_skew_ms)):
            missing = self._missing_amounts(legacy)
            loss = self._lost_on_missing_coins(earlier, legacy, missing)
            if missing or self._may_have_lost_cash(books.cash, legacy.capital):  # The requests delay the start.
                loss += self._lost_on_round_trips(earlier, symbols)
            result = replace(result, equity=result.equity - loss)
        return replace(legacy, day_results={books.day: result})

    def _sold_by_hand(self, earlier: _Earlier, legacy: Legacy) -> dict[str, Decimal]:
        """Look up the sales that may have reached a position beside kept coins. A deposit hides them in a balance."""
        locked = amounts_of(legacy.stops)
        exposed = [symbol for symbol, each in legacy.positions.items() if each.amount > locked.get(symbol, 0)]
        # A later session's trades in a symbol would look like the owner's.
        symbols = sorted(set(exposed).difference(self._owners))
        if not symbols or not legacy.keeps_holdings:
            return {}
        try:
            return asyncio.run(self._lookup(earlier).sold_by_hand(symbols))
        except (ConnectorError, OSError):
            self.warnings.append(
                f"the venue did not list the trades since session {legacy.name}, so only the balances show whether you "
                "have sold its positions"
            )
            return {}

    def _may_have_lost_cash(self, booked: Decimal, capital: Decimal) -> bool:
        """Return whether trades by hand may have cost the swarm cash. A deposit can hide that, unless it is kept."""
        cash = self._view.holding(self._view.symbols[0].quote)
        return cash < booked if capital else cash != booked

    def _lost_on_round_trips(self, earlier: _Earlier, symbols: set[str]) -> Decimal:
        try:
            return asyncio.run(self._lookup(earlier).round_trip_loss(sorted(symbols)))
        except (ConnectorError, OSError):
            self.warnings.append(
                f"the venue did not list the trades since session {earlier.swarm.name}, so the daily loss leaves out "
                "any round trip by hand"
            )
            return Decimal(0)

    def _missing_amounts(self, legacy: Legacy) -> dict[str, Decimal]:
        missing = {}
        for rules in self._view.symbols:
            symbol = plain_symbol(rules.symbol)
            if symbol in legacy.positions:
                kept = legacy.kept.get(symbol, Decimal(0))
                amount = legacy.positions[symbol].amount - legacy.left_of(symbol, self._view.holding(rules.base), kept)
                if amount > 0 and amount >= rules.quantity.step:
                    missing[symbol] = amount
        return missing

    def _lost_on_missing_coins(self, earlier: _Earlier, legacy: Legacy, missing: dict[str, Decimal]) -> Decimal:
        """Return what coins lost between the session's last close and their sale by hand or their withdrawal."""
        if not missing:
            return Decimal(0)
        try:
            prices = asyncio.run(self._lookup(earlier).leaving_prices(missing))
        except (ConnectorError, OSError):
            prices = {}
        loss = Decimal(0)
        for symbol, amount in missing.items():
            if price := prices.get(symbol):
                loss += amount * (legacy.positions[symbol].close - price)
            else:
                self.warnings.append(
                    f"the venue gave no price for the {symbol} that left the account, so the daily loss counts it at "
                    f"the last close of session {legacy.name}"
                )
        return loss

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
