"""The markets of a session's instruments as ccxt last described them. No I/O."""

from __future__ import annotations

import math
import time
from collections.abc import Sequence
from dataclasses import replace
from decimal import Decimal
from typing import Any

from core.exchanges.connectors.ccxt.messages import CcxtMessages, ThirdAssetFees, rules_of
from core.exchanges.connectors.connector import ConnectorError, not_traded
from core.exchanges.connectors.stop_rules import StopRules
from core.model.market.symbol_rules import UNLISTED, SymbolRules
from core.model.scale import MarketScale


class CcxtMarkets:
    """The session's ccxt markets. A delisted market is kept, because the account may still hold its asset."""

    def __init__(self, scale: MarketScale, *, is_own_venue: bool, places_stops: bool = False) -> None:
        self._scale = scale
        self._is_own_venue = is_own_venue
        self._places_stops = places_stops
        self._read_s = -math.inf
        self._known: dict[int, dict[str, Any]] = {}
        self.may_be_unlisted = False
        self.options: dict[str, Any] = {}
        """The options that ccxt set while it read the markets."""
        self.rules: tuple[SymbolRules, ...] = ()
        """The order rules by instrument; empty at the session's own venue."""
        self.stop_rules = StopRules(scale)
        self.listed: tuple[str, ...] = ()
        """ccxt's symbols of the listed markets, such as BTC/USDT."""
        self.unlisted: frozenset[str] = frozenset()
        self.fee_market: dict[str, Any] | None = None
        """The market that prices the exchange's fee asset in the session's quote currency."""
        self.fees = ThirdAssetFees()

    @property
    def age_s(self) -> float:
        return time.monotonic() - self._read_s

    @property
    def markets(self) -> list[dict[str, Any]]:
        fees = [self.fee_market] if self.fee_market and self.fee_market["symbol"] not in self.listed else []
        return [*self._known.values(), *fees]

    def adopt(self, markets: Sequence[dict[str, Any]], options: dict[str, Any]) -> CcxtMessages:
        """Store the result of `read_markets`, and return a `CcxtMessages` for these markets.

        Raises ConnectorError, and changes nothing, if a market is missing or its tick and lot sizes are unusable.
        """
        count = len(self._scale.instruments)
        markets, fee_market = markets[:count], next(iter(markets[count:]), None)
        scale, listed = self._scale, {at: market for at, market in enumerate(markets) if market}
        if len(listed) < len(markets) and not (self.may_be_unlisted and listed):
            raise not_traded(scale.instruments[list(map(bool, markets)).index(False)])
        known, quote = self._known | listed, next(iter(listed.values()))["quote"]
        rules, symbols = [], []
        for at, name in enumerate(scale.instruments):
            base = name.partition("/")[0].removesuffix(quote).rstrip("-_")
            if at in known:
                each = rules_of(name, known[at], places_stops=self._places_stops)
            else:
                each = SymbolRules(name, UNLISTED, base, quote)
            if at in listed:
                self._check_units(at, each)
            rules.append(each if at in listed else replace(each, status=UNLISTED))
            symbols.append(known[at]["symbol"] if at in known else f"{base}/{quote}")
        self._read_s, self._known, self.options = time.monotonic(), known, options
        self.listed = tuple(symbols[at] for at in listed)
        self.unlisted = frozenset(symbols).difference(self.listed)
        if not self._is_own_venue:
            self.rules, self.may_be_unlisted = tuple(rules), True
        self.stop_rules = StopRules(scale, rules, replays=self._is_own_venue)
        fitted = [each.in_orders_of(scale.order_step(at)) for at, each in enumerate(self.rules)]
        self.fee_market = fee_market
        self.fees.rates = {each["symbol"]: Decimal(str(each.get("taker") or 0)) for each in known.values()}
        messages = CcxtMessages(scale, symbols, fitted)
        messages.third_asset_fees = self.fees
        return messages

    def _check_units(self, at: int, rules: SymbolRules) -> None:
        """Raise ConnectorError if a market lacks a tick or lot size, or the session's own venue has different ones."""
        theirs = rules.price.step, rules.quantity.step
        ours = self._scale.ticks[at].step, self._scale.order_step(at)
        if not all(theirs) or (self._is_own_venue and theirs != ours):
            steps = "tick size {} and lot size {}, but this session uses {} and {}".format(*theirs, *ours)
            raise ConnectorError(f"venue's {rules.symbol} has {steps}")
