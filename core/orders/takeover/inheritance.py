"""Decides what a new session starts with, from the books of earlier sessions. No I/O.

The account's balances only supply what no earlier books cover. The new gateway books any other difference, as it does
after an outage.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Final

from msgspec.structs import replace

from core.exchanges.connectors.preflight import ExchangeView, Holding, starting_settings, usable_cash, usable_holdings
from core.market.live.live_market import Continuation
from core.model.market.symbol_rules import SymbolRules
from core.model.market.symbols import plain_symbol
from core.model.records import Severity
from core.model.state.remembered import RememberedValues
from core.model.state.signed_changes import STRICTNESS, TradingState
from core.model.text.formats import amount_decimals, format_amount
from core.orders.takeover.books import Restriction
from core.orders.takeover.cautious_limits import KEPT_NOTICE, keeps_cautious_limits
from core.orders.takeover.controls import Controls
from core.orders.takeover.day_books import DayResult
from core.orders.takeover.doubts import OpenDoubt
from core.orders.takeover.stop_books import OpenStop, amounts_of
from core.session.settings import ConfigError, Settings
from core.session.store.takeover import AccountedTrades, Position, StopSale
from core.session.strategy_source import strategy_sources

UNREPEATABLE: Final = Restriction(TradingState.REDUCING, "the strategy failed the repeat check")
"""The one restriction that does not pass on, because each start checks its own strategy. Stored sessions have it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Legacy:
    """What one earlier session passes on. Its cash and loss go only to its first successor."""

    name: str
    positions: dict[str, Position]
    owned: frozenset[str] = frozenset()
    """The symbols whose books pass on, including those without a position."""
    keeps_holdings: bool = False
    kept: dict[str, Decimal] = field(default_factory=dict)
    """By symbol, what the owner kept aside from the session, as far as that is on record."""
    trades: dict[str, AccountedTrades] = field(default_factory=dict)
    continuation: Continuation | None = None
    capital: Decimal = Decimal(0)
    cash: Decimal | None = None
    restriction: Restriction = field(default_factory=Restriction)
    controls: Controls | None = None
    day_results: dict[int, DayResult] = field(default_factory=dict)
    """The result of the session's last day, by UTC day."""
    grant: str = ""
    """Identifies the session that was first granted `capital`. Sessions with the same grant share that capital."""
    needs_confirmation: bool = False
    """Whether the session was created without a takeover, so that its owner may not expect it to pass anything on."""
    disowned: frozenset[str] = frozenset()
    """The symbols whose positions the user has declined to take over."""
    stops: tuple[OpenStop, ...] = ()
    """The stop orders that rest at the venue."""
    doubts: tuple[OpenDoubt, ...] = ()
    fired: dict[str, int] = field(default_factory=dict)
    """By symbol, the `Reason` of a stop that has fired, and may have had no alert."""
    stop_sales: tuple[StopSale, ...] = ()
    proceeds: Decimal = Decimal(0)
    """What `cash` lacks: sales by hand of dropped positions, or stop orders' sales since it went to a successor."""
    dates_daily_bars: bool = True
    """A copy of `Beginning.dates_daily_bars`."""
    remembered: RememberedValues = field(default_factory=RememberedValues)
    remembered_ms: int = 0
    """See `FinalBooks.remembered_ms`."""
    strategies: int = 0
    """How many of the user's strategies the session ran."""
    symbols: tuple[str, ...] = ()
    """The session's symbols, in the order of its market's rows."""
    strategy_by_rows: str = ""
    """The session's setting `strategy`, if it was found to depend on that order and has not been edited since."""


def figure(number: Decimal) -> str:
    """Format an amount or a price with up to ten significant digits, and without an exponent."""
    return f"{Decimal(f'{number:.10g}').normalize():,f}"


def is_sellable(rules: SymbolRules, amount: Decimal, price: Decimal) -> bool:
    """Return whether the exchange would accept an order for `amount`. `price` is 0 if it is unknown."""
    is_worth_enough = not price or amount * price >= rules.notional.least
    return amount > 0 and amount >= max(rules.quantity.least, rules.quantity.step) and is_worth_enough


def merged(first: Position | None, second: Position) -> Position:
    """Add up two positions in one symbol. The larger one decides the state of the stops."""
    if first is None:
        return second
    amount = first.amount + second.amount
    if amount <= 0:
        return first
    cost = first.amount * first.entry_price + second.amount * second.entry_price
    larger = first if first.amount >= second.amount else second
    return replace(larger, amount=amount, entry_price=cost / amount, lots=second.lots + first.lots)


class Inheritance:
    """The settings, positions, trading state and daily loss of a new session, with notices that explain them."""

    stated_cash: Decimal | None = None
    """The value of `Takeover.stated_cash`."""
    _takes_shorts = False

    def __init__(self, settings: Settings, view: ExchangeView, legacies: Sequence[Legacy]) -> None:
        """Take the legacies, last active first. Raises ConfigError if the session cannot start with `settings`."""
        self.view = view
        self.legacies = legacies
        self._rules = {plain_symbol(each.symbol): each for each in view.symbols}
        self._prices = dict(zip(self._rules, view.prices, strict=True))
        self.notices: list[tuple[Severity, str]] = []
        self.positions: dict[str, Position] = {}
        self.stops = [stop for legacy in legacies for stop in legacy.stops]
        self.fired = {symbol: reason for legacy in legacies for symbol, reason in legacy.fired.items()}
        self.restriction = Restriction()
        self.day_results: dict[int, list[DayResult]] = {}
        self._cost_without_cash = Decimal(0)
        """The cost of the positions that no inherited capital has paid for."""
        limited = [each for each in legacies if each.capital]
        self._funded = [each for each in limited if each.cash is not None] or limited[:1]
        if keeps_cautious_limits(settings, (each.controls.settings for each in legacies if each.controls)):
            settings = settings.model_copy(update={"default_limits": "cautious"})
            self.warn(KEPT_NOTICE)
        self.settings = self._with_capital(settings)
        self.grant = self._funded[0].grant if self._funded and self.settings.capital else ""
        self.unconfirmed: list[tuple[str, str, Decimal]] = []
        """The session, symbol and amount of each position that the user should confirm."""
        self._kept: dict[str, Decimal] = {}
        """By symbol, what the owner has kept aside from all the legacies that have been taken so far."""
        self.trades: dict[str, AccountedTrades] = {}
        self.continuation = next((each.continuation for each in legacies if each.continuation), None)
        for legacy in legacies:
            self._merge_kept(legacy)
            self._take_trades(legacy)
            for symbol, position in legacy.positions.items():
                self._take_position(legacy, symbol, position)
            self._take_restriction(legacy)
            for day, result in legacy.day_results.items():
                self.day_results.setdefault(day, []).append(result)
        self._announce_kept()
        cash = self._cash()
        booked = [each.cash for each in self._funded or legacies[:1] if each.cash is not None]
        self.transferred = cash - sum(booked) if booked else Decimal(0)
        """The cash that a changed `capital` or `starting_cash` adds to the earlier books."""
        self.settings = self._starting_settings(cash)

    def _starting_settings(self, cash: Decimal) -> Settings:
        return starting_settings(self.view, self.settings, cash=cash, holdings=self._holdings())

    @property
    def is_resized(self) -> bool:
        """Whether the bot may use other funds than before, because of a changed setting or a merger."""
        earlier = [each for each in self.legacies if each.owned]
        keeps_holdings = self.settings.existing_holdings == "keep"
        return len(earlier) != 1 or bool(self.transferred) or earlier[0].keeps_holdings != keeps_holdings

    @property
    def has_positions(self) -> bool:
        """Whether the new session takes over a position that it could sell."""
        return any(self.is_sellable(symbol, abs(each.amount)) for symbol, each in self.positions.items())

    @property
    def has_stops(self) -> bool:
        """Whether the new session takes over a position with a stop that it can act on."""
        held = [each for symbol, each in self.positions.items() if self.is_sellable(symbol, abs(each.amount))]
        return not self.why_no_stops and any(each.stop or any(each.distances or ()) for each in held)

    @property
    def why_no_stops(self) -> str:
        """Why the new session cannot keep an inherited stop; empty if it can."""
        if len(strategy_sources(self.settings.strategy)) != 1:
            return "stops need a session with exactly one strategy of your own"
        return ""

    def only_reduce(self) -> None:
        """Forbid the new session to open positions. An inherited halt or `flatten` stays in force."""
        if self.restriction.state is TradingState.ACTIVE:
            self.restriction = UNREPEATABLE

    def note(self, text: str) -> None:
        self.notices.append((Severity.INFO, self._respelled(text)))

    def warn(self, text: str) -> None:
        self.notices.append((Severity.WARNING, self._respelled(text)))

    def _respelled(self, text: str) -> str:
        """Spell the symbols in a notice as this session does. The books omit the slash, to match across connectors."""
        for symbol, rules in self._rules.items():
            if symbol != rules.symbol and symbol in text:
                whole_word = rf"(?<!\S)(?<!session ){re.escape(symbol)}(?![^\s,:;])"
                text = rules.symbol.join(re.split(whole_word, text))
        return text

    def has_stop_orders(self, symbol: str) -> bool:
        return self._rules[symbol].has_stop_orders

    def is_sellable(self, symbol: str, amount: Decimal) -> bool:
        return is_sellable(self._rules[symbol], amount, self._prices[symbol])

    def _with_capital(self, settings: Settings) -> Settings:
        """Return `settings` with the earlier sessions' `capital`, unless the user has set it."""
        if not self._funded or "capital" in settings.model_fields_set:
            return settings
        largest = max(self._funded, key=lambda each: each.capital)
        capital = largest.capital
        self.note(
            f"the capital stays {format_amount(capital)}, as in session {largest.name}; --capital all uses all cash"
        )
        return settings.model_copy(update={"capital": float(capital)})

    def _merge_kept(self, legacy: Legacy) -> None:
        if self.settings.existing_holdings != "keep":
            return
        for symbol, position in legacy.positions.items():
            if symbol in self._kept:  # The session that ran until later has kept this one's position aside too.
                self._kept[symbol] = max(Decimal(0), self._kept[symbol] - position.amount)
            elif legacy.keeps_holdings and symbol not in legacy.kept and self._may_be_the_owners(legacy, symbol):
                self.warn(
                    f"session {legacy.name} has no record of how much {symbol} you keep, so a withdrawal since then "
                    "goes unnoticed; if you have withdrawn its position, run `tradetui kill --cancel-stops` at once"
                )
        self._kept = legacy.kept | self._kept

    def _may_be_the_owners(self, legacy: Legacy, symbol: str) -> bool:
        """Return whether a position could be sold, although no resting stop order proves that it is the swarm's."""
        amount = legacy.positions[symbol].amount - amounts_of(legacy.stops).get(symbol, 0)
        return self.is_sellable(symbol, amount)

    def kept(self, symbol: str) -> Decimal | None:
        """Return what the owner keeps aside: the amount on record, or else the account's beyond the position.

        It is None if neither is known.
        """
        if symbol in self._kept:
            return self._kept[symbol]
        position = self.positions[symbol].amount if symbol in self.positions else 0
        return max(Decimal(0), self.view.holding(self._rules[symbol].base) - position)

    def _announce_kept(self) -> None:
        for symbol, amount in self._kept.items():
            if self.is_sellable(symbol, amount):
                self.note(f"you keep {figure(amount)} {symbol}, which the swarm never sells")

    def _take_trades(self, legacy: Legacy) -> None:
        for symbol, trades in legacy.trades.items():
            later = self.trades.get(symbol)
            if later is not None:  # Two sessions ran side by side.
                trades = AccountedTrades(max(later.up_to_id, trades.up_to_id), later.later_ids + trades.later_ids)
            self.trades[symbol] = trades

    def _take_position(self, legacy: Legacy, symbol: str, position: Position) -> None:
        if position.amount < 0 and not self._takes_shorts:
            self.warn(
                f"cannot take over the short position of {figure(-position.amount)} {symbol} from session "
                f"{legacy.name}: it is booked at the current price, from which its stops are then measured"
            )
            return
        if symbol in legacy.disowned:
            self.note(f"whatever remains of the {symbol} of session {legacy.name} counts as your own holding")
            self._kept.pop(symbol, None)
            self.trades.pop(symbol, None)
            return
        if self.is_sellable(symbol, abs(position.amount)):
            high = max(position.high, position.entry_price)
            self.note(
                f"taking over {figure(position.amount)} {symbol} from session {legacy.name}: entry price "
                f"{self._price_text(symbol, position.entry_price)}, high {self._price_text(symbol, high)}"
            )
            if legacy.needs_confirmation:
                self.unconfirmed.append((legacy.name, symbol, position.amount))
        elif self.is_sellable(symbol, self._adopted(symbol) - abs(position.amount)):
            # Neither a finished stop nor an old high may apply to the owner's coins.
            position = replace(position, signal=0, stop=0, is_tracked=False, entered_ms=0, decided_ms=0)
            if not position.amount:
                return
        elif position.stop:
            outcome = "and stays flat until its signal changes"
            if self.why_no_stops:
                outcome = "but this session has no stops, and may buy it again"
            self.note(f"{symbol} was stopped out in session {legacy.name}, {outcome}")
        self.positions[symbol] = merged(self.positions.get(symbol), position)
        if not legacy.capital:
            self._cost_without_cash += position.amount * position.entry_price

    def _adopted(self, symbol: str) -> Decimal:
        """Return the account's holding if the session trades it, and no earlier books have done so; otherwise 0."""
        is_booked = any(symbol in each.owned and not each.keeps_holdings for each in self.legacies)
        if self.settings.existing_holdings == "keep" or is_booked:
            return Decimal(0)
        return self.view.holding(self._rules[symbol].base)

    def _take_restriction(self, legacy: Legacy) -> None:
        restriction = legacy.restriction
        if restriction.state is TradingState.ACTIVE or restriction == UNREPEATABLE:
            return
        state = f"{restriction.state} ({restriction.reason})" if restriction.reason else str(restriction.state)
        sale = f", and the flatten sells all {', '.join(restriction.closing)}" if restriction.closing else ""
        self.warn(f"trading stays {state}, as in session {legacy.name}{sale}; `tradetui resume` ends that")
        if STRICTNESS[restriction.state] > STRICTNESS[self.restriction.state]:
            self.restriction = restriction
        elif restriction.state is self.restriction.state:
            closing = tuple(sorted({*self.restriction.closing, *restriction.closing}))
            self.restriction = Restriction(restriction.state, self.restriction.reason, closing)

    def _price_text(self, symbol: str, price: Decimal) -> str:
        tick = self._rules[symbol].price.step
        return figure(round(price / tick) * tick if tick else price)

    def _spent(self) -> Decimal:
        """Return how much capital the earlier sessions have invested, lost, or passed to another successor."""
        granted: dict[str, Decimal] = {}
        spent = self._cost_without_cash - sum(each.proceeds for each in self.legacies if each.capital)
        for legacy in self._funded:
            granted[legacy.grant] = max(legacy.capital, granted.get(legacy.grant, Decimal(0)))
            if legacy.cash is None:
                self.warn(f"the cash of session {legacy.name} went to its first successor; raise --capital to add some")
            else:
                spent -= legacy.cash
        return spent + sum(granted.values())

    def _cash(self) -> Decimal:
        """Return the starting cash. With `capital`, earlier purchases, profits and losses count against it.

        It is negative if more than the capital is invested. The books then owe the owner that much: the equity is
        lower at once, and sales pay the debt before they pay for any purchase.
        """
        capital = Decimal(str(self.settings.capital))
        newest = self.legacies[0] if self.legacies else None
        if not capital and newest is not None and not newest.capital and newest.cash is not None:
            return newest.cash
        if not capital or not (self._funded or self._cost_without_cash):
            return usable_cash(self.view, self.settings)
        spent = self._spent()
        cash = capital - spent
        holdings = self._holdings()
        worth = sum(each.amount * (self._prices[plain_symbol(name)] or each.price) for name, each in holdings.items())
        # With an unchanged capital, a position must get its stops back even if it no longer covers the debt.
        continues_position = bool(holdings) and capital in (each.capital for each in self._funded)
        if cash + worth <= 0 and not continues_position:
            raise ConfigError(
                f"capital = {format_amount(capital)}, but earlier sessions have used "
                f"{format_amount(spent - worth, capital)} besides what their positions are worth; raise it"
            )
        if round(cash, amount_decimals(capital)) < 0:
            self.warn(
                f"{format_amount(-cash, capital)} more than the capital of {format_amount(capital)} is invested; the "
                "next sales return that to you, and until then the cash is negative"
            )
            return cash
        in_account = self.view.holding(self.view.symbols[0].quote)
        self.note(
            f"after the trades of earlier sessions, the capital of {format_amount(capital)} leaves "
            f"{format_amount(cash, capital)} in cash"
        )
        if round(cash - in_account, amount_decimals(capital)) > 0:
            self.warn(f"the account holds only {format_amount(in_account, capital)} of that cash")
        return cash

    def _holdings(self) -> dict[str, Holding]:
        """Return the positions at their entry prices, plus any adopted holdings at the current price."""
        usable = usable_holdings(self.view, self.settings)
        holdings = {name: each for name, each in usable.items() if self._adopted(plain_symbol(name))}
        for symbol, position in self.positions.items():
            if not position.amount:
                continue
            name = self._rules[symbol].symbol
            whole = holdings.get(name)
            if whole is None or whole.amount < position.amount:
                whole = Holding(position.amount, position.entry_price)
            cost = position.amount * position.entry_price + (whole.amount - position.amount) * whole.price
            holdings[name] = Holding(whole.amount, cost / whole.amount)
        return holdings
