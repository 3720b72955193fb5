"""An exchange's order rules for one symbol: trading status, step sizes and filters.

Source: Binance Spot API documentation, "Filters". An order that violates them is rejected, and many rejections lead to
a ban.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from decimal import Decimal
from fractions import Fraction
from typing import Any, Final

_NOTHING: Final = Decimal(0)
TRADING: Final = "TRADING"
UNLISTED: Final = "not listed"
"""The status of a symbol that the exchange does not know."""


@dataclass(frozen=True, slots=True)
class Range:
    """Minimum, maximum and step of a price or a quantity; 0 means no constraint."""

    least: Decimal = _NOTHING
    most: Decimal = _NOTHING
    step: Decimal = _NOTHING

    @classmethod
    def of(cls, row: Mapping[str, Any], least: str, most: str, step: str) -> Range:
        return cls(*(Decimal(str(row.get(name, 0))) for name in (least, most, step)))

    def holds(self, value: Decimal) -> bool:
        too_much = self.most and value > self.most
        return not (value < self.least or too_much or (self.step and value % self.step))


@dataclass(frozen=True, slots=True)
class PriceBand:
    """Bounds on a price, as multiples of the recent average price; 0 means no bound."""

    least: Decimal = _NOTHING
    most: Decimal = _NOTHING

    def holds(self, price: Decimal, average: Decimal) -> bool:
        return not (price < self.least * average or (self.most and price > self.most * average))


@dataclass(frozen=True, slots=True)
class SymbolRules:
    symbol: str
    status: str
    base: str
    quote: str
    price: Range = Range()
    quantity: Range = Range()
    market_quantity: Range = Range()
    """Quantity range for market orders, which applies in addition to `quantity`."""
    notional: Range = Range()
    market_notional: Range = Range()
    buying: PriceBand = PriceBand()
    selling: PriceBand = PriceBand()
    has_stop_orders: bool = False
    """Whether a stop-market order can be placed."""

    @classmethod
    def of(cls, row: Mapping[str, Any]) -> SymbolRules:
        """Parse a symbol's `exchangeInfo` entry. Raises KeyError, TypeError or ArithmeticError if it is malformed."""
        filters = {each["filterType"]: each for each in row["filters"]}
        worth = filters.get("NOTIONAL") or filters.get("MIN_NOTIONAL") or {}
        notional = Range.of(worth, "minNotional", "maxNotional", "")
        min_applies = worth.get("applyMinToMarket", worth.get("applyToMarket", False))
        market = Range(
            notional.least if min_applies else _NOTHING, notional.most if worth.get("applyMaxToMarket") else _NOTHING
        )
        buying, selling = price_bands(row)
        is_spot = row.get("isSpotTradingAllowed", True)
        return cls(
            row["symbol"],
            row["status"] if is_spot else "no spot trading",
            row["baseAsset"],
            row["quoteAsset"],
            Range.of(filters.get("PRICE_FILTER", {}), "minPrice", "maxPrice", "tickSize"),
            Range.of(filters.get("LOT_SIZE", {}), "minQty", "maxQty", "stepSize"),
            Range.of(filters.get("MARKET_LOT_SIZE", {}), "minQty", "maxQty", "stepSize"),
            notional,
            market,
            buying,
            selling,
            has_stop_orders=lists_stop_orders(row),
        )

    def in_orders_of(self, order_step: Decimal) -> SymbolRules:
        """Return a copy whose quantity step is the least common multiple of the current step and `order_step`."""
        times = (Fraction(self.quantity.step) / Fraction(order_step)).numerator or 1
        return replace(self, quantity=replace(self.quantity, step=order_step * times))

    def nearest_price(self, side: int, wanted: Decimal) -> Decimal:
        """Round `wanted` to the exchange's price step: down for a buy (`side` > 0), up for a sell."""
        beyond = wanted % self.price.step if self.price.step else _NOTHING
        return wanted - beyond if side > 0 or not beyond else wanted - beyond + self.price.step

    def fitted(self, side: int, quantity: Decimal, price: Decimal | None) -> tuple[Decimal, Decimal | None]:
        """Return (quantity, price) adjusted to the order rules. The quantity never grows, and the price never worsens.

        `price` is None for a market order.
        """
        if price is not None:
            price = self.nearest_price(side, price)
        return self.largest_quantity(quantity, price), price

    def largest_quantity(self, wanted: Decimal, price: Decimal | None) -> Decimal:
        """Return the largest quantity up to `wanted` that the maximums and steps allow in one order.

        If that is zero, return `wanted`, so that `refusal` reports the violated rule. The maximum notional is not
        applied to a market order (`price` is None), whose value is not yet known.
        """
        bounds = (self.quantity,) if price is not None else (self.quantity, self.market_quantity)
        most = [each.most for each in bounds if each.most]
        if price and self.notional.most:
            most.append(self.notional.most / price)
        found = min([wanted, *most])
        for each in bounds:
            found = found // each.step * each.step if each.step else found
        return found or wanted

    def refusal(self, side: int, quantity: Decimal, price: Decimal | None, average: Decimal | None = None) -> str:
        """Describe the first rule that an order violates, or return '' if it is valid.

        `price` is None for a market order. `average` is the reference price, or else the recent average price. If it is
        None, the checks that need it are left to the exchange.
        """
        if self.status != TRADING:
            return f"{self.symbol} is not traded now ({self.status})"
        if not self.quantity.holds(quantity):
            return f"LOT_SIZE: a quantity of {quantity.normalize():f} is not {_words(self.quantity)}"
        if price is None and not self.market_quantity.holds(quantity):
            return f"MARKET_LOT_SIZE: a quantity of {quantity.normalize():f} is not {_words(self.market_quantity)}"
        if price is not None and not self.price.holds(price):
            return f"PRICE_FILTER: a price of {price.normalize():f} is not {_words(self.price)}"
        band = self.buying if side > 0 else self.selling
        if price is not None and average and not band.holds(price, average):
            return f"PERCENT_PRICE_BY_SIDE: {price.normalize():f} is too far from the average, {average.normalize():f}"
        worth = quantity * (price or average or _NOTHING)
        bounds = self.notional if price is not None else self.market_notional
        if worth and not bounds.holds(worth):
            return f"NOTIONAL: a value of {worth.normalize():f} is not {_words(bounds)}"
        return ""

    def stop_refusal(self, side: int, quantity: Decimal, trigger: Decimal) -> str:
        """Describe the first rule that a stop-market order violates, or return '' if it is valid."""
        if trigger <= 0 or not self.price.holds(trigger):
            return f"PRICE_FILTER: a stop price of {trigger.normalize():f} is not {_words(self.price)}"
        return self.refusal(side, quantity, None, trigger)


def price_bands(row: Mapping[str, Any]) -> tuple[PriceBand, PriceBand]:
    """Return the bands for purchases and for sales in a symbol's `exchangeInfo` entry."""
    filters = {each["filterType"]: each for each in row.get("filters") or ()}
    both = filters.get("PERCENT_PRICE", {})
    sides = filters.get("PERCENT_PRICE_BY_SIDE", {})
    buying, selling = (
        PriceBand(
            Decimal(str(sides.get(f"{side}MultiplierDown", both.get("multiplierDown", 0)))),
            Decimal(str(sides.get(f"{side}MultiplierUp", both.get("multiplierUp", 0)))),
        )
        for side in ("bid", "ask")
    )
    return buying, selling


def lists_stop_orders(row: Mapping[str, Any]) -> bool:
    """Return whether a symbol's `exchangeInfo` entry allows stop-market orders."""
    order_types = row.get("orderTypes")
    return isinstance(order_types, list) and "STOP_LOSS" in order_types


def _words(bounds: Range) -> str:
    parts = [
        f"{word} {bound.normalize():f}"
        for word, bound in (("at least", bounds.least), ("at most", bounds.most), ("a multiple of", bounds.step))
        if bound
    ]
    return ", ".join(parts)


DELISTED: Final = "delisted"
"""The reason given for not trading a symbol that the exchange no longer lists."""
