"""Translates between ccxt's unified structures and the gateway's records, for one market.

Source: ccxt manual, "Order Structure", "Trade Structure". Numbers stay text (`exchange.number = str`), so nothing is
rounded on the way.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from decimal import Decimal
from itertools import accumulate
from typing import Any, Final

from core.exchanges.connectors.binance.messages import REJECT_REASONS
from core.exchanges.connectors.connector import (
    AccountTrade,
    Balances,
    SaleTerms,
    Settlement,
    VenueTrade,
    VenueUpdate,
    fee_quanta,
)
from core.exchanges.connectors.holdings import in_steps, whole_lots
from core.exchanges.connectors.ranges import checked_account_trade, checked_balances, checked_trade, checked_update
from core.exchanges.connectors.stop_rules import trigger_price
from core.exchanges.connectors.trade_numbers import is_number, number_by_time, number_of
from core.market.live.responses import decimal_of
from core.model.market.symbol_rules import TRADING, Range, SymbolRules, price_bands
from core.model.orders import STOP_PREFIX, OrderRequest, TimeInForce
from core.model.orders.ends import EXPIRY_REASONS
from core.model.records import OrderState
from core.model.scale import MarketScale

_ENDED: Final = {
    "canceled": OrderState.CANCELLED,
    "expired": OrderState.EXPIRED,
    "rejected": OrderState.REJECTED,
}
_NOTHING: Final = Decimal()
_REASONS: Final = {"canceled": "cancelled", "expired": "not filled at once", "rejected": "rejected"}


@dataclass(slots=True)
class ThirdAssetFees:
    """Values commissions that are paid in neither asset of their symbol, such as BNB."""

    prices: dict[str, Decimal] = field(default_factory=dict)
    """By asset, its latest price in the quote currency."""
    rates: dict[str, Decimal] = field(default_factory=dict)
    """By symbol, ccxt's taker rate, from which a commission is estimated if its asset has no price."""

    def value(self, fee: Decimal, asset: str, symbol: str, turnover: Decimal) -> Decimal:
        """Return the value of a commission in the quote currency."""
        if price := self.prices.get(asset):
            return fee * price
        return (turnover * self.rates.get(symbol, _NOTHING)).copy_sign(fee)


class CcxtMessages:
    """Builds ccxt arguments and parses its structures. Bad input raises KeyError, TypeError or ValueError."""

    def __init__(self, scale: MarketScale, symbols: Sequence[str], rules: Sequence[SymbolRules] = ()) -> None:
        """`symbols` holds the unified symbol of each instrument, such as `BTC/USDT`.

        `rules` are given by instrument for a real exchange, which counts in finer units than lots and quanta, and
        deducts commissions from the asset received.
        """
        self._rules = tuple(rules)
        self._scale = scale
        self.symbols = tuple(symbols)
        self._instrument = {symbol: at for at, symbol in enumerate(symbols)}
        self.third_asset_fees = ThirdAssetFees()

    def place_arguments(self, request: OrderRequest) -> tuple[str, str, str, str, str | None, dict[str, object]]:
        """Return the arguments for ccxt's create_order: symbol, type, side, amount, price, params."""
        scale = self._scale
        params: dict[str, object] = {"clientOrderId": request.client_order_id}
        kind, price = "market", None
        if request.limit_ticks:
            kind, price = "limit", scale.ticks[request.instrument].text(request.limit_ticks)
            if request.time_in_force is TimeInForce.POST_ONLY:
                params["postOnly"] = True
            else:
                params["timeInForce"] = str(request.time_in_force)
        side, amount = "buy" if request.side > 0 else "sell", scale.lots[request.instrument].text(request.quantity_lots)
        if request.trigger_ticks:
            name = "takeProfitPrice" if request.is_target else "stopLossPrice"
            params[name] = f"{trigger_price(request, scale, self._rules):f}"
        elif self._rules:
            quantity, limit = self._fitted(request)
            amount, price = f"{quantity:f}", None if limit is None else f"{limit:f}"
        return self.symbols[request.instrument], kind, side, amount, price, params

    def _fitted(self, request: OrderRequest) -> tuple[Decimal, Decimal | None]:
        at, scale = request.instrument, self._scale
        price = request.limit_ticks * scale.ticks[at].step if request.limit_ticks else None
        return self._rules[at].fitted(request.side, request.quantity_lots * scale.lots[at].step, price)

    def refusal(self, request: OrderRequest) -> str:
        """Describe the exchange's order rule that an order breaks; empty if it breaks none."""
        return self._rules[request.instrument].refusal(request.side, *self._fitted(request)) if self._rules else ""

    def update(self, order: Mapping[str, Any], name: str, trades: Sequence[VenueTrade] = ()) -> VenueUpdate:
        """Parse a ccxt order. `name` is its client order id, and `trades` are its trades if fetched separately."""
        instrument, status = self._instrument[order["symbol"]], order["status"]
        filled = self._lots(instrument, order.get("filled"))
        # Skip trades without a numeric id. Their number comes from the trade history's timestamp, which other endpoints
        # may round.
        rows = [row for row in order.get("trades") or () if is_number(row.get("id"))]
        rows = [{**row, "side": row.get("side") or order.get("side")} for row in rows]
        if self._rules and not all(map(_is_complete, rows)):
            rows = []  # a booked trade is never corrected, so these are left to a query
        # `rows` may hold all the fills, or only the newest.
        before = decimal_of(order.get("filled") or 0) - sum(decimal_of(row["amount"]) for row in rows)
        # The fills in the response to a new order may have no time of their own.
        told = [replace(each, ts_ns=each.ts_ns or _ts_ns(order)) for each in self.trades_of_order(rows, before)]
        info = order.get("info")
        lots = self._lots(instrument, order.get("amount"))
        state = self._state(status, filled, lots)
        reason = _expiry_reason(info) or _REASONS.get(status, "")
        if state is OrderState.REJECTED and isinstance(info, Mapping):
            reason = REJECT_REASONS.get(str(info.get("r")), reason)
        if state is OrderState.UNKNOWN:
            reason = f"the exchange reports the unknown status {status!r:.60}"
        return checked_update(
            VenueUpdate(
                name,
                number_of(order["id"]),
                instrument,
                state,
                filled,
                tuple(trades or told),
                reason,
                _ts_ns(order),
                stop_lots=lots if name.startswith(STOP_PREFIX) else 0,
                sale=_sale_terms(order, lots) if order.get("side") == "sell" else None,
            )
        )

    @staticmethod
    def _state(status: str, filled: int, amount: int) -> OrderState:
        if status in _ENDED:
            return _ENDED[status]
        if status == "closed":
            return OrderState.FILLED if filled == amount else OrderState.CANCELLED
        if status != "open":
            return OrderState.UNKNOWN
        return OrderState.PARTIALLY_FILLED if filled else OrderState.ACCEPTED

    def trades_of_order(self, rows: Sequence[Mapping[str, Any]], before: Decimal = _NOTHING) -> tuple[VenueTrade, ...]:
        """Parse the ccxt trades of one order, oldest first. `before` is the quantity that was filled earlier."""
        rows = sorted(rows, key=trade_number)
        filled = accumulate((decimal_of(row["amount"]) for row in rows), initial=before)
        return tuple(self.trade(row, before) for row, before in zip(rows, filled, strict=False))

    def trade(self, row: Mapping[str, Any], before: Decimal = _NOTHING) -> VenueTrade:
        """Parse a ccxt trade. `before` is the quantity of its order that was filled earlier."""
        instrument, price = self._instrument[row["symbol"]], decimal_of(row["price"])
        if self._rules:
            return self._exact(row, instrument, price, before)
        return checked_trade(
            VenueTrade(
                trade_number(row),
                self._lots(instrument, row["amount"]),
                self._scale.ticks[instrument].count_decimal(price),
                self._fee_quanta(row, price),
                _ts_ns(row),
            )
        )

    def _exact(self, row: Mapping[str, Any], instrument: int, price: Decimal, before: Decimal) -> VenueTrade:
        scale, lot, tick = self._scale, self._scale.lots[instrument], self._scale.ticks[instrument]
        base, _, quote = str(row["symbol"]).partition("/")
        quantity, fees, side = decimal_of(row["amount"]), _fees(row, quote), 1 if row["side"] == "buy" else -1
        asset = next((each for each in fees if fees[each]), next(iter(fees)))
        in_base, in_quote = fees.get(base, _NOTHING), fees.get(quote, _NOTHING)
        third = {each: fee for each, fee in fees.items() if fee and each not in (base, quote)}
        aside = sum(
            scale.quantum.count_nearest(self.third_asset_fees.value(fee, each, row["symbol"], quantity * price))
            for each, fee in third.items()
        )
        settlement = Settlement(
            in_steps(side * quantity - in_base, lot),
            in_steps(-side * quantity * price - in_quote, scale.quantum),
            asset,
            fees[asset],
            aside,
            row.get("takerOrMaker") == "maker",
            next((each for each in third if not self.third_asset_fees.prices.get(each)), ""),
        )
        lots, ticks = whole_lots(before, quantity, lot), max(1, tick.count_nearest(price))
        quanta = scale.quantum.count_nearest(in_base * price + in_quote) + aside
        return checked_trade(VenueTrade(trade_number(row), lots, ticks, quanta, _ts_ns(row), settlement))

    def balances(self, totals: Mapping[str, str | None]) -> Balances:
        """Convert the account's total of each asset to quanta and lots."""
        scale, pairs = self._scale, [symbol.partition("/") for symbol in self.symbols]
        cash, held = totals.get(pairs[0][2]) or "0", [totals.get(base) or "0" for base, _, _ in pairs]
        if not self._rules:
            lots = [int(decimal_of(amount) / lot.step) for lot, amount in zip(scale.lots, held, strict=True)]
            return checked_balances(Balances(scale.quantum.count_nearest(decimal_of(cash)), tuple(lots)))
        steps = (scale.quantum, *scale.lots)
        exact = [in_steps(decimal_of(amount), step) for amount, step in zip((cash, *held), steps, strict=True)]
        quanta, *whole = map(math.floor, exact)
        return checked_balances(Balances(quanta, tuple(whole), tuple(count - math.floor(count) for count in exact)))

    def balances_with_locks(self, account: Mapping[str, Any]) -> Balances:
        """Convert ccxt's balance structure. An asset whose free amount is not reported counts as wholly free."""
        totals = self.balances(account["total"])
        known = {asset: amount for asset, amount in (account.get("free") or {}).items() if amount is not None}
        free = self.balances({**account["total"], **known}).base_lots
        free_lots = tuple((at, lots) for at, lots in enumerate(free) if lots < totals.base_lots[at])
        return replace(totals, free_lots=free_lots)

    def account_trade(self, row: Mapping[str, Any]) -> AccountTrade:
        side = 1 if row["side"] == "buy" else -1
        return checked_account_trade(
            AccountTrade(number_of(row["order"]), self._instrument[row["symbol"]], side, self.trade(row))
        )

    def _fee_quanta(self, row: Mapping[str, Any], price: Decimal) -> int:
        fee = row.get("fee") or {}
        base, _, quote = str(row["symbol"]).partition("/")
        return fee_quanta(self._scale, decimal_of(fee.get("cost") or "0"), fee.get("currency"), (base, quote), price)

    def _lots(self, instrument: int, text: str | None) -> int:
        lot = self._scale.lots[instrument]
        amount = decimal_of(text or "0")
        return int(amount / lot.step) if self._rules else lot.count_decimal(amount)


def _expiry_reason(info: object) -> str:
    """Return why an order expired, if Binance's own response or event (`info`) says so."""
    if not isinstance(info, Mapping):
        return ""
    if "EXPIRED_IN_MATCH" in (info.get("status"), info.get("X")):
        return EXPIRY_REASONS["EXPIRED_IN_MATCH"]
    return EXPIRY_REASONS.get(str(info.get("expiryReason") or info.get("eR")), "")


def _is_complete(row: Mapping[str, Any]) -> bool:
    """Return whether a trade states its side and its commission, which may be 0."""
    fees = [row.get("fee") or {}, *(row.get("fees") or ())]
    return row["side"] in ("buy", "sell") and any(fee.get("cost") is not None for fee in fees)


def _fees(row: Mapping[str, Any], quote: str) -> dict[str, Decimal]:
    """Return a trade's commissions by asset; never empty. With several assets, as at gate, ccxt leaves `fee` empty."""
    single = row.get("fee") or {}
    listed = [single] if single.get("cost") is not None else row.get("fees") or [single]
    return {each.get("currency") or quote: decimal_of(each.get("cost") or "0") for each in listed}


def rules_of(name: str, market: Mapping[str, Any], *, places_stops: bool = False) -> SymbolRules:
    """Return the order rules in a ccxt market, for our symbol `name`. Raises KeyError or ValueError.

    `places_stops` says whether the exchange has stop orders (`Ways.stops`). A market may list its own types.
    """
    steps, limits = market["precision"], market["limits"]

    def bounds(of: str, step: object = None) -> Range:
        row = limits.get(of) or {}
        return Range(*(decimal_of(value or 0) for value in (row.get("min"), row.get("max"), step)))

    status = "inactive" if market.get("active") is False else TRADING
    units = bounds("price", steps["price"]), bounds("amount", steps["amount"])
    rules = SymbolRules(name, status, market["base"], market["quote"], *units, notional=bounds("cost"))
    info = market.get("info") or {}
    order_types = info.get("orderTypes")
    if places_stops and (order_types is None or "STOP_LOSS" in order_types or "stopLoss" in order_types):
        _, selling = price_bands(info)
        return replace(rules, has_stop_orders=True, market_quantity=bounds("market"), selling=selling)
    return rules


def trade_number(row: Mapping[str, Any]) -> int:
    """Return a trade number that increases in execution order: the id if it is numeric, else `number_by_time`.

    Raises ValueError for a trade with neither a numeric id nor a timestamp.
    """
    return int(row["id"]) if is_number(row["id"]) else number_by_time(row["id"], int(row.get("timestamp") or 0))


def _sale_terms(order: Mapping[str, Any], lots: int) -> SaleTerms:
    is_stop = order.get("type") != "limit" or float(order.get("triggerPrice") or 0) > 0
    return SaleTerms(lots, placed_ms=int(order.get("timestamp") or 0), is_stop=is_stop)


def _ts_ns(row: Mapping[str, Any]) -> int:
    return int(row.get("lastUpdateTimestamp") or row.get("lastTradeTimestamp") or row.get("timestamp") or 0) * 1_000_000
