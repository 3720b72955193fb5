"""Translates between Binance Spot's JSON and the gateway's records, for one market."""

from __future__ import annotations

import math
import time
from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from itertools import accumulate
from typing import Any, Final

from core.exchanges.connectors.binance.commission_rates import CommissionRates
from core.exchanges.connectors.binance.stop_lookup import cancelled_id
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
from core.market.live.responses import decimal_of, integer_of
from core.model.market.symbol_rules import SymbolRules
from core.model.orders import STOP_PREFIX, OrderRequest, TimeInForce
from core.model.orders.ends import EXPIRY_REASONS
from core.model.records import OrderState
from core.model.scale import MarketScale

_STATES: Final = {
    "NEW": OrderState.ACCEPTED,
    "PENDING_NEW": OrderState.ACCEPTED,
    "PARTIALLY_FILLED": OrderState.PARTIALLY_FILLED,
    "PENDING_CANCEL": OrderState.PENDING_CANCEL,
    "FILLED": OrderState.FILLED,
    "CANCELED": OrderState.CANCELLED,
    "EXPIRED": OrderState.EXPIRED,
    "EXPIRED_IN_MATCH": OrderState.EXPIRED,
    "REJECTED": OrderState.REJECTED,
}
_REASONS: Final = {
    "EXPIRED": "not filled at once",
    "EXPIRED_IN_MATCH": EXPIRY_REASONS["EXPIRED_IN_MATCH"],
    "CANCELED": "cancelled",
}
REJECT_REASONS: Final = {"STOP_PRICE_WOULD_TRIGGER_IMMEDIATELY": "Order would trigger immediately."}
"""The error message for a stream event's reject reason, in case the event overtakes the response."""
ARCHIVED: Final = -2026
"""Error code for an order that ended without a fill over 90 days ago; the exchange has no further details."""
_MS: Final = 1_000_000
_NOTHING: Final = Decimal()


class BinanceMessages:
    """Builds request parameters and parses results. Bad input raises KeyError, ValueError or ArithmeticError."""

    def __init__(
        self,
        scale: MarketScale,
        pairs: Sequence[tuple[str, str]] = (),
        rules: Sequence[SymbolRules] = (),
        prices: dict[str, Decimal] | None = None,
        rates: dict[int, CommissionRates] | None = None,
    ) -> None:
        """`pairs` holds each instrument's base and quote asset; it is empty until the venue has reported them.

        `rules` holds each instrument's order rules, and is given only for an external exchange. Such an exchange may
        use finer units than the session, and may charge commissions in a third asset. `prices` holds the prices of
        those assets in the quote currency; the caller keeps it up to date. If the price is missing, the commission is
        estimated from the instrument's `rates`.
        """
        self._scale = scale
        self._pairs = tuple(pairs)
        self._rules = tuple(rules)
        self.prices = {} if prices is None else prices
        self.rates = {} if rates is None else rates

    def terms(self, request: OrderRequest) -> tuple[Decimal, Decimal | None]:
        """Return the quantity and price to send, fitted to the order rules. A market order has no price."""
        scale, at = self._scale, request.instrument
        quantity = request.quantity_lots * scale.lots[at].step
        price = request.limit_ticks * scale.ticks[at].step if request.limit_ticks else None
        return self._rules[at].fitted(request.side, quantity, price) if self._rules else (quantity, price)

    def place_params(self, request: OrderRequest) -> dict[str, Any]:
        scale, at = self._scale, request.instrument
        lots, price = request.quantity_lots, scale.ticks[at].text(request.limit_ticks)
        if self._rules and not request.trigger_ticks:
            quantity, limit = self.terms(request)
            lots, price = int(quantity / scale.lots[at].step), f"{limit or 0:f}"
        params = {
            "symbol": scale.instruments[at],
            "side": "BUY" if request.side > 0 else "SELL",
            "quantity": scale.lots[at].text(lots),
            "newClientOrderId": request.client_order_id,
            "newOrderRespType": "FULL",
        }
        if request.trigger_ticks:
            kind = "TAKE_PROFIT" if request.is_target else "STOP_LOSS"
            params.update(type=kind, stopPrice=f"{trigger_price(request, scale, self._rules):f}")
        elif request.limit_ticks == 0:
            params["type"] = "MARKET"
        elif request.time_in_force is TimeInForce.POST_ONLY:
            params.update(price=price, type="LIMIT_MAKER")
        else:
            params.update(price=price, type="LIMIT", timeInForce=str(request.time_in_force))
        return params

    def name_params(self, request: OrderRequest) -> dict[str, Any]:
        """Return the unsigned parameters that identify an order."""
        return {
            "symbol": self._scale.instruments[request.instrument],
            "origClientOrderId": request.client_order_id,
        }

    def cancel_params(self, request: OrderRequest) -> dict[str, Any]:
        params = self.name_params(request)
        if request.client_order_id.startswith(STOP_PREFIX):
            params["newClientOrderId"] = cancelled_id(request.client_order_id)
        return params

    def reduction_params(self, request: OrderRequest, lots: int) -> dict[str, Any]:
        quantity = self._scale.lots[request.instrument].text(lots)
        return self.name_params(request) | {"newClientOrderId": request.client_order_id, "newQty": quantity}

    def order_result(self, result: dict[str, Any], request: OrderRequest) -> VenueUpdate:
        """Parse the result of order.place or order.cancel."""
        ts_ns = _ts_ns(result["transactTime"])
        trades, before = [], _NOTHING
        for row in result.get("fills", ()):
            trades.append(self._trade(row["tradeId"], request.instrument, request.side, row, ts_ns, before=before))
            if self._rules:
                before += decimal_of(row["qty"])
        return checked_update(
            VenueUpdate(
                request.client_order_id,
                result["orderId"],
                request.instrument,
                _STATES[result["status"]],
                self._filled(request.instrument, result["executedQty"]),
                tuple(trades),
                _reason(result["status"], result.get("expiryReason")),
                ts_ns,
            )
        )

    def status(self, result: dict[str, Any], trades: tuple[VenueTrade, ...]) -> VenueUpdate:
        """Parse a row of order.status or openOrders.status. `trades` are the order's trades, fetched separately."""
        instrument = self._scale.index[result["symbol"]]
        return checked_update(
            VenueUpdate(
                result["clientOrderId"],
                result["orderId"],
                instrument,
                _STATES[result["status"]],
                self._filled(instrument, result["executedQty"]),
                trades,
                _reason(result["status"], result.get("expiryReason")),
                _ts_ns(result["updateTime"]),
                stop_lots=self._stop_lots(result["clientOrderId"], instrument, result.get("origQty")),
                sale=self._sale_terms(result, instrument) if result.get("side") == "SELL" else None,
            )
        )

    def _sale_terms(self, result: dict[str, Any], instrument: int) -> SaleTerms:
        return SaleTerms(
            lots=self._filled(instrument, result.get("origQty", "0")),
            placed_ms=_ts_ns(result.get("time", 0)) // 1_000_000,
            is_stop=result.get("type") not in ("LIMIT", "LIMIT_MAKER"),
        )

    def is_ours(self, symbol: str) -> bool:
        """Return whether this session trades `symbol`; the account may also trade others."""
        return symbol in self._scale.index

    def execution_report(self, event: Mapping[str, Any]) -> VenueUpdate | None:
        """Parse an executionReport event; return None if this session does not trade its symbol."""
        scale = self._scale
        if event["s"] not in scale.index:
            return None
        instrument, trades = scale.index[event["s"]], tuple[VenueTrade, ...]()
        if event["x"] == "TRADE":
            row = {"qty": event["l"], "price": event["L"], "commission": event["n"], "commissionAsset": event["N"]}
            side = -1 if event.get("S") == "SELL" else 1
            before, is_maker = decimal_of(event["z"]) - decimal_of(event["l"]), event.get("m", False)
            trades = (self._trade(event["t"], instrument, side, row, _ts_ns(event["T"]), is_maker, before),)
        return checked_update(
            VenueUpdate(
                # For a cancel, `c` holds the cancel's own id and `C` holds the order's.
                event["C"] or event["c"],
                event["i"],
                instrument,
                _STATES[event["X"]],
                self._filled(instrument, event["z"]),
                trades,
                REJECT_REASONS.get(str(event.get("r"))) or _reason(event["X"], event.get("eR")),
                _ts_ns(event["T"]),
                stop_lots=self._stop_lots(event["c"], instrument, event.get("q")),
            )
        )

    def _stop_lots(self, name: object, instrument: int, quantity: str | None) -> int:
        return self._filled(instrument, quantity) if quantity and str(name).startswith(STOP_PREFIX) else 0

    def _filled(self, instrument: int, text: str) -> int:
        lot = self._scale.lots[instrument]
        return int(decimal_of(text) / lot.step) if self._rules else lot.count(text)

    def trades_of_order(self, rows: Sequence[dict[str, Any]]) -> tuple[VenueTrade, ...]:
        """Parse all rows of myTrades for one order, which must be oldest first."""
        return tuple(self.account_trade(row, before).trade for row, before in _with_filled(rows))

    def account_trade(self, row: dict[str, Any], before: Decimal = _NOTHING) -> AccountTrade:
        """Parse a row of myTrades. `before` is the quantity of its order that was filled earlier."""
        instrument, side = self._scale.index[row["symbol"]], 1 if row["isBuyer"] else -1
        trade = self._trade(row["id"], instrument, side, row, _ts_ns(row["time"]), row.get("isMaker", False), before)
        return checked_account_trade(AccountTrade(row["orderId"], instrument, side, trade))

    def balances(self, rows: Sequence[Mapping[str, Any]]) -> Balances:
        """Parse the account's `balances` into whole lots and quanta, and their fractional remainders."""
        totals = {row["asset"]: decimal_of(row["free"]) + decimal_of(row["locked"]) for row in rows}
        scale, nothing = self._scale, Decimal()
        steps = [(scale.quantum, self._pairs[0][1])]
        steps += [(lot, base) for lot, (base, _) in zip(scale.lots, self._pairs, strict=True)]
        exact = [in_steps(totals.get(asset, nothing), step) for step, asset in steps]
        cash, *lots = map(math.floor, exact)
        rests = tuple(count - math.floor(count) for count in exact)
        free = {row["asset"]: decimal_of(row["free"]) for row in rows if decimal_of(row["locked"])}
        free_lots = tuple(
            (at, math.floor(in_steps(free[asset], lot))) for at, (lot, asset) in enumerate(steps[1:]) if asset in free
        )
        return checked_balances(Balances(cash, tuple(lots), rests, free_lots))

    def _trade(
        self,
        trade_id: int,
        instrument: int,
        side: int,
        row: Mapping[str, Any],
        ts_ns: int,
        is_maker: bool = False,
        before: Decimal = _NOTHING,
    ) -> VenueTrade:
        scale, asset = self._scale, row.get("commissionAsset")
        lot, tick, pair = scale.lots[instrument], scale.ticks[instrument], self._pairs[instrument]
        if not self._rules:
            quanta = self._fee_quanta(row, pair)
            return checked_trade(VenueTrade(trade_id, lot.count(row["qty"]), tick.count(row["price"]), quanta, ts_ns))
        price, fee = decimal_of(row["price"]), decimal_of(row["commission"])
        quanta = fee_quanta(scale, fee, asset, pair, price)
        quantity, (base, quote) = decimal_of(row["qty"]), pair
        aside, unpriced = 0, ""
        if fee and asset not in (base, quote):
            worth = fee * self.prices.get(str(asset), Decimal())
            unpriced = "" if worth else str(asset)
            if unpriced and instrument in self.rates:
                worth = quantity * price * self.rates[instrument].rate(side, is_maker)
            aside = scale.quantum.count_nearest(worth)
        settlement = Settlement(
            in_steps(side * quantity - (fee if asset == base else 0), lot),
            in_steps(-side * quantity * price - (fee if asset == quote else 0), scale.quantum),
            asset or quote,
            fee,
            aside,
            bool(is_maker),
            unpriced,
        )
        lots, ticks = whole_lots(before, quantity, lot), max(1, tick.count_nearest(price))
        return checked_trade(VenueTrade(trade_id, lots, ticks, quanta + aside, ts_ns, settlement))

    def _fee_quanta(self, row: Mapping[str, Any], pair: tuple[str, str]) -> int:
        fee, asset = row["commission"], row.get("commissionAsset")
        try:
            if asset == pair[1] != pair[0] and type(fee) is str:
                return self._scale.quantum.count(fee)
        except ValueError:
            pass  # Not a whole number of quanta.
        return fee_quanta(self._scale, decimal_of(fee), asset, pair, decimal_of(row["price"]))


def archived_update(request: OrderRequest) -> VenueUpdate:
    """Return the state of an order whose lookup failed with `ARCHIVED`."""
    return VenueUpdate(
        client_order_id=request.client_order_id,
        venue_order_id=0,
        instrument=request.instrument,
        state=OrderState.EXPIRED,
        cumulative_quantity=0,
        trades=(),
        reason="archived without a fill",
        ts_ns=time.time_ns(),
    )


def _reason(status: str, expiry: object) -> str:
    return EXPIRY_REASONS.get(str(expiry)) or _REASONS.get(status, "")


def _ts_ns(time_ms: object) -> int:
    # Check the type first: multiplying text or a list would repeat it a million times.
    return integer_of(time_ms) * _MS


def _with_filled(rows: Sequence[Mapping[str, Any]]) -> Iterator[tuple[Any, Decimal]]:
    """Pair each fill of an order with the quantity that was filled before it."""
    return zip(rows, accumulate((decimal_of(row["qty"]) for row in rows), initial=_NOTHING), strict=False)
