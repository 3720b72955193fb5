"""Checks paper orders against the order rules of the exchange that supplies their prices.

The session's own venue accepts whatever the session's units can express. The gateway therefore reads the exchange's
current rules for each symbol, and denies an order that the exchange would reject.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from decimal import Decimal

from core.exchanges.connectors.connector import ConnectorError
from core.market.live.listing_watch import watch_listings
from core.market.live.live_market import LiveMarket
from core.market.live.pause import Pause
from core.market.live.source import Listing, MarketSource, SourceError
from core.model.market.symbol_rules import TRADING, UNLISTED, Range, SymbolRules
from core.model.orders import OrderRequest
from core.model.orders.ends import BREAKS_RULE
from core.model.scale import scale_of


class PaperRules:
    """The exchange's order rules for paper orders; implements `core.exchanges.connectors.connector.RulesSource`.

    Whether a symbol is open for trading is not checked here: the nodes and the venue track that at each market step.
    """

    def __init__(self, market: LiveMarket, source: MarketSource, pause: Pause | None = None) -> None:
        self._source = source
        self._listings = watch_listings(market, source, pause)
        self._scale = scale = scale_of(market.spec)
        self.rules_interval_factor = 1.0 if market.exchange == "binance" else 10.0
        value = Range(Decimal(str(market.notional_min)))
        self._rules = [
            SymbolRules(name, TRADING, "", market.quote, Range(step=tick.step), Range(step=step), notional=value)
            for name, tick, step in zip(
                scale.instruments, scale.ticks, map(scale.order_step, range(len(scale.instruments))), strict=True
            )
        ]
        """The order rules by instrument. Until they are first fetched, these are the session's initial rules."""
        self._never_read = set(scale.instruments)
        self._is_current = False

    @property
    def rules(self) -> Sequence[SymbolRules]:
        """The current order rules; empty until fetched. A symbol whose rules were never fetched is marked UNLISTED."""
        if not self._is_current:
            return ()
        return [replace(each, status=UNLISTED) if each.symbol in self._never_read else each for each in self._rules]

    def expire(self) -> None:
        """Make `rules` empty until the next fetch, because another gateway may have published newer order rules."""
        self._is_current = False

    def allow_unlisted(self) -> None:
        """Do nothing. Paper trading needs no check for a wrong venue: its symbols were verified at session creation."""

    async def read_rules(self) -> None:
        try:
            listings = await self._listings.read()
        except SourceError as error:
            raise ConnectorError(str(error), error.wait_s) from error
        each = list(zip(self._rules, listings, strict=True))
        self._never_read -= {last.symbol for last, new in each if new is not None}
        self._rules, self._is_current = [last if new is None else _rules_of(new) for last, new in each], True

    async def close(self) -> None:
        await self._source.close()

    def denials(self, requests: Sequence[OrderRequest]) -> dict[str, str]:
        """Return why the exchange would reject orders, by client order id."""
        found = {}
        for request in requests:
            at = request.instrument
            quantity = request.quantity_lots * self._scale.lots[at].step
            if broken := self._rules[at].refusal(
                request.side, quantity, request.limit_ticks * self._scale.ticks[at].step
            ):
                found[request.client_order_id] = f"{BREAKS_RULE}: {broken}"
        return found


def _rules_of(listing: Listing) -> SymbolRules:
    numbers = listing.tick_size, listing.lot_size, listing.quantity_min, listing.notional_min
    tick, lot, quantity_min, value_min = (Decimal(str(number)) for number in numbers)
    steps = Range(step=tick), Range(quantity_min, step=lot)
    return SymbolRules(listing.symbol, TRADING, "", listing.quote, *steps, notional=Range(value_min))
