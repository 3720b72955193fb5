"""The venue's responses and events, in the JSON format of Binance Spot's WebSocket API.

Source: Binance Spot API documentation, "WebSocket API" (responses) and "User Data Streams" (executionReport). Our
additions are `duplicate` in a response to order.place, and `step` in exchangeInfo and replay.advance.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Sequence
from decimal import Decimal
from typing import Any, Final

import msgspec

from core.exchanges.local.account import Account, VenueOrder
from core.exchanges.local.assets import BNB_SHARE
from core.exchanges.local.events import OrderAccepted, OrderEnded, OrderReplaced, OrderStatus, Traded, VenueEvent
from core.exchanges.local.exchange import NOTIONAL_QUANTA_MAX, PRICE_TICKS_MAX, QUANTITY_LOTS_MAX, Exchange, Happened
from core.exchanges.local.instrument_rules import InstrumentRules
from core.exchanges.local.liquidity import Level
from core.exchanges.local.order_book import BUY
from core.exchanges.local.settings import Commission
from core.model.orders import TimeInForce

_NO_LIQUIDITY: Final = "INSUFFICIENT_LIQUIDITY"
_OUT_OF_RANGE: Final = "EXECUTION_RULE_PRICE_RANGE_EXCEEDED"
_SELF_TRADE_PREVENTION: Final = "EXPIRE_TAKER"
_NO_RATES: Final = dict.fromkeys(("maker", "taker", "buyer", "seller"), "0.00000000")
_EVERY_PERMISSION: Final = "every permission"
_PERMISSIONS: Final = msgspec.json.encode([["SPOT", "MARGIN", *(f"TRD_GRP_{number:03d}" for number in range(2, 320))]])
"""A per-symbol permission list of the same length as Binance's; it makes up most of an exchangeInfo response."""
_PERMISSIONS_PLACEHOLDER: Final = f'"permissionSets":"{_EVERY_PERMISSION}"'.encode()


def as_json(value: Any) -> bytes:
    try:
        text = msgspec.json.encode(value)
    except (ValueError, OverflowError):
        # The client's request id is echoed even if it exceeds 64 bits or contains a lone surrogate.
        text = json.dumps(value, separators=(",", ":")).encode()
    # Insert the pre-encoded list: encoding it for thousands of symbols would block other clients for a second.
    if _PERMISSIONS_PLACEHOLDER in text:
        return text.replace(_PERMISSIONS_PLACEHOLDER, b'"permissionSets":' + _PERMISSIONS)
    return text


def order_type(order: VenueOrder) -> str:
    if order.time_in_force == TimeInForce.POST_ONLY:
        return "LIMIT_MAKER"
    if order.price_ticks:
        return "LIMIT"
    if order.is_target:
        return "TAKE_PROFIT"
    return "STOP_LOSS" if order.trigger_ticks else "MARKET"


def _order_types(rules: InstrumentRules) -> list[str]:
    types = ["LIMIT", "LIMIT_MAKER", "MARKET"]
    return [*types, "STOP_LOSS", "TAKE_PROFIT"] if rules.stop_orders_max else types


def _working_time(order: VenueOrder) -> int:
    working_ms = order.working_ms
    return -1 if working_ms is None else working_ms


class Answers:
    """Builds the API's results and events for one market."""

    def __init__(self, exchange: Exchange) -> None:
        self.scale = exchange.scale
        self._exchange = exchange
        self._settings = exchange.settings
        self._asset = exchange.assets.name

    def _time_in_force(self, order: VenueOrder) -> str:
        is_market = self._settings.as_documented and not order.price_ticks
        return "GTC" if is_market or order.time_in_force == TimeInForce.POST_ONLY else order.time_in_force

    def order(self, order: VenueOrder) -> dict[str, Any]:
        """Return the fields that all responses about an order share."""
        scale = self.scale
        lot = scale.lots[order.instrument]
        quantity = lot.text(order.quantity_lots)
        fields = {
            "symbol": scale.instruments[order.instrument],
            "orderId": order.order_id,
            "orderListId": -1,
            "clientOrderId": order.cancel_id or order.client_order_id,
            "price": scale.ticks[order.instrument].text(order.price_ticks),
            "origQty": quantity,
            "executedQty": quantity if order.executed_lots == order.quantity_lots else lot.text(order.executed_lots),
            "origQuoteOrderQty": "0",
            "cummulativeQuoteQty": scale.quantum.text(order.value_quanta),
            "status": str(order.status),
            "timeInForce": self._time_in_force(order),
            "type": order_type(order),
            "side": "BUY" if order.side == BUY else "SELL",
            "selfTradePreventionMode": _SELF_TRADE_PREVENTION,
        }
        if order.trigger_ticks:
            fields["stopPrice"] = self._stop_price(order)
        if reason := self._expiry_reason(order):
            fields["expiryReason"] = reason
        return fields

    def _expiry_reason(self, order: VenueOrder) -> str:
        if order.status is not OrderStatus.EXPIRED or not self._settings.as_documented:
            return ""
        if order.has_left_range:
            return _OUT_OF_RANGE
        return _NO_LIQUIDITY if order.trigger_ticks else ""

    def _stop_price(self, order: VenueOrder) -> str:
        return self.scale.ticks[order.instrument].text(order.trigger_ticks) if order.trigger_ticks else "0"

    def placed(self, order: VenueOrder, trades: Sequence[Traded], response: str, duplicate: bool) -> dict[str, Any]:
        """Return the result of order.place. `response` is ACK, RESULT or FULL."""
        if response == "ACK":
            result = {
                "symbol": self.scale.instruments[order.instrument],
                "orderId": order.order_id,
                "orderListId": -1,
                "clientOrderId": order.client_order_id,
                "transactTime": order.update_ms,
            }
        else:
            result = self.order(order)
            result["transactTime"] = order.update_ms
            result["workingTime"] = _working_time(order)
        if response == "FULL":
            result["fills"] = [self._fill(order.instrument, trade) for trade in trades]
        if duplicate:
            result["duplicate"] = True
        return result

    def _fill(self, instrument: int, trade: Traded) -> dict[str, Any]:
        commission, asset = self._commission(trade)
        return {
            "price": self.scale.ticks[instrument].text(trade.price_ticks),
            "qty": self.scale.lots[instrument].text(trade.quantity_lots),
            "commission": commission,
            "commissionAsset": asset,
            "tradeId": trade.trade_id,
        }

    def _commission(self, trade: Traded) -> tuple[str, str]:
        if trade.commission_e8:
            return f"{Decimal(trade.commission_e8).scaleb(-8):.8f}", self._asset(trade.commission_asset)
        return self.scale.quantum.text(trade.fee_quanta), self.scale.quote_asset

    def status(self, order: VenueOrder) -> dict[str, Any]:
        """Return the result of order.status, which is also a row of openOrders.status."""
        return self.order(order) | {
            "stopPrice": self._stop_price(order),
            "icebergQty": "0",
            "time": order.time_ms,
            "updateTime": order.update_ms,
            "isWorking": order.is_open and not order.trigger_ticks,
            "workingTime": _working_time(order),
        }

    def cancelled(self, order: VenueOrder, cancel_id: str) -> dict[str, Any]:
        return self.order(order) | {
            "origClientOrderId": order.client_order_id,
            "clientOrderId": cancel_id,
            "transactTime": order.update_ms,
        }

    def _standard_rates(self) -> dict[str, str]:
        fees = self._settings.fees
        return _NO_RATES | {"maker": f"{fees.maker_ppm / 1e6:.8f}", "taker": f"{fees.taker_ppm / 1e6:.8f}"}

    def commission_rates(self, instrument: int) -> dict[str, Any]:
        return {
            "symbol": self.scale.instruments[instrument],
            "standardCommission": self._standard_rates(),
            "specialCommission": dict(_NO_RATES),
            "taxCommission": dict(_NO_RATES),
            "discount": {
                "enabledForAccount": self._settings.commission is Commission.BNB,
                "enabledForSymbol": True,
                "discountAsset": "BNB",
                "discount": f"{BNB_SHARE:.8f}",
            },
        }

    def amended(self, order: VenueOrder, events_total: int) -> dict[str, Any]:
        return {"transactTime": order.update_ms, "executionId": events_total, "amendedOrder": self.order(order)}

    def trade(self, order: VenueOrder, trade: Traded) -> dict[str, Any]:
        """Return a row of myTrades."""
        return self._fill(order.instrument, trade) | {
            "symbol": self.scale.instruments[order.instrument],
            "id": trade.trade_id,
            "orderId": order.order_id,
            "orderListId": -1,
            "quoteQty": self.scale.quantum.text(trade.price_ticks * trade.quantity_lots),
            "time": trade.time_ms,
            "isBuyer": order.side == BUY,
            "isMaker": trade.is_maker,
            "isBestMatch": True,
        }

    def public_trade(self, order: VenueOrder, trade: Traded) -> dict[str, Any]:
        scale, value = self.scale, trade.price_ticks * trade.quantity_lots
        return {
            "id": trade.trade_id,
            "price": scale.ticks[order.instrument].text(trade.price_ticks),
            "qty": scale.lots[order.instrument].text(trade.quantity_lots),
            "quoteQty": scale.quantum.text(value),
            "time": trade.time_ms,
            "isBuyerMaker": (order.side == BUY) == trade.is_maker,
            "isBestMatch": True,
        }

    def aggregate_trade(self, order: VenueOrder, trade: Traded) -> dict[str, Any]:
        row = self.public_trade(order, trade)
        number = {"a": row["id"], "f": row["id"], "l": row["id"]}
        return number | {"p": row["price"], "q": row["qty"], "T": row["time"], "m": row["isBuyerMaker"], "M": True}

    def book_ticker(self, instrument: int, bids: Sequence[Level], asks: Sequence[Level]) -> dict[str, Any]:
        """Return the result of ticker.book, with zeros for an empty side."""
        scale = self.scale
        tick, lot = scale.ticks[instrument], scale.lots[instrument]
        (bid, bid_lots), (ask, ask_lots) = (bids or [(0, 0)])[0], (asks or [(0, 0)])[0]
        return {
            "symbol": scale.instruments[instrument],
            "bidPrice": tick.text(bid),
            "bidQty": lot.text(bid_lots),
            "askPrice": tick.text(ask),
            "askQty": lot.text(ask_lots),
        }

    def balances(self, account: Account, instruments: Iterable[int]) -> list[tuple[str, str, str]]:
        """Return (asset, free, locked) for the quote currency, then for the base assets of `instruments`.

        A margin account's free amount may be negative. An index equal to the number of instruments means BNB.
        """
        scale, settings = self.scale, self._settings
        locked = account.locked_cash(settings)
        found = [(scale.quote_asset, scale.quantum.text(account.cash - locked), scale.quantum.text(locked))]
        for at in instruments:
            extra = Decimal(account.extra_e8.get(at, 0)).scaleb(-8)
            if at == len(account.base):
                found.append((self._asset(at), f"{extra:.8f}", "0"))
                continue
            lots, locked, lot = account.base[at], account.locked_base(at), scale.lots[at]
            free = f"{(lots - locked) * lot.step + extra:.8f}" if extra else lot.text(lots - locked)
            found.append((self._asset(at), free, lot.text(locked)))
        return found

    def account(self, account: Account, now_ms: int, omit_zero: bool) -> dict[str, Any]:
        settings = self._settings
        everything = [*range(len(account.base)), *(at for at in account.extra_e8 if at == len(account.base))]
        held = [at for at in everything if at in account.extra_e8 or account.base[at] or account.locked_base(at)]
        rows = self.balances(account, held if omit_zero else everything)
        more: dict[str, Any] = {}
        if settings.as_documented:
            more = {
                "buyerCommission": 0,
                "sellerCommission": 0,
                "commissionRates": self._standard_rates(),
                "canWithdraw": False,
                "canDeposit": False,
                "brokered": False,
                "requireSelfTradePrevention": False,
                "preventSor": False,
                "permissions": ["SPOT"],
                "uid": settings.uid_base + account.owner,
            }
        return more | {
            "makerCommission": settings.fees.maker_ppm // 100,
            "takerCommission": settings.fees.taker_ppm // 100,
            "canTrade": True,
            "updateTime": now_ms,
            "accountType": str(settings.account).upper(),
            "balances": [{"asset": asset, "free": free, "locked": locked} for asset, free, locked in rows],
        }

    def exchange_info(
        self, now_ms: int, *, captions: Sequence[str], halted: Collection[str], symbols: Sequence[str]
    ) -> dict[str, Any]:
        """Return the result of exchangeInfo for `symbols`. `halted` names the halted symbols."""
        scale = self.scale
        rules = self._exchange.rules
        more = self._documented() if self._settings.as_documented else {}
        rows = [
            {
                "symbol": name,
                "status": "HALT" if name in halted else str(rules[scale.index[name]].status),
                "baseAsset": self._asset(scale.index[name]),
                "quoteAsset": scale.quote_asset,
                "baseAssetPrecision": 8,
                "quoteAssetPrecision": 8,
                "quotePrecision": 8,
                "permissions": [],
                "permissionSets": [["SPOT"]],
                "orderTypes": _order_types(rules[scale.index[name]]),
                "isSpotTradingAllowed": True,
                "defaultSelfTradePreventionMode": _SELF_TRADE_PREVENTION,
                "filters": self._filters(scale.index[name], rules[scale.index[name]]),
            }
            | more
            for name in symbols
        ]
        return {
            "timezone": "UTC",
            "serverTime": now_ms,
            "rateLimits": [],
            "exchangeFilters": [],
            "symbols": rows,
            "captions": list(captions),
        } | ({} if self._settings.as_documented else {"step": self._exchange.step})

    def _filters(self, instrument: int, rules: InstrumentRules) -> list[dict[str, Any]]:
        scale, settings = self.scale, self._settings
        tick, lot, least = scale.ticks[instrument], scale.lots[instrument], rules.order_lots
        # Clients with fixed-point numbers, such as NautilusTrader, reject a symbol whose limits are larger.
        amount_max = 10**13 if settings.as_documented else NOTIONAL_QUANTA_MAX
        lots_max = min(QUANTITY_LOTS_MAX, int(amount_max / lot.step))
        filters: list[dict[str, Any]] = [
            {
                "filterType": "PRICE_FILTER",
                "minPrice": tick.text(rules.order_ticks),
                "maxPrice": tick.text(PRICE_TICKS_MAX // rules.order_ticks * rules.order_ticks),
                "tickSize": tick.text(rules.order_ticks),
            },
            {
                "filterType": "LOT_SIZE",
                "minQty": lot.text(least),
                "maxQty": lot.text(lots_max // least * least),
                "stepSize": lot.text(least),
            },
            {
                "filterType": "NOTIONAL",
                "minNotional": scale.quantum.text(rules.notional_min_quanta),
                "applyMinToMarket": True,
                "maxNotional": scale.quantum.text(min(NOTIONAL_QUANTA_MAX, int(amount_max / scale.quantum.step))),
                "applyMaxToMarket": False,
                "avgPriceMins": 0,
            },
            {"filterType": "MAX_NUM_ORDERS", "maxNumOrders": settings.open_orders_max},
        ]
        if rules.stop_orders_max:
            filters.append({"filterType": "MAX_NUM_ALGO_ORDERS", "maxNumAlgoOrders": rules.stop_orders_max})
        if not settings.as_documented:
            return filters
        filters.append({"filterType": "MAX_NUM_ORDER_AMENDS", "maxNumOrderAmends": settings.amendments_max})
        filters.append(
            {
                "filterType": "MARKET_LOT_SIZE",
                "minQty": "0.00000000",
                "maxQty": lot.text(lots_max),
                "stepSize": "0.00000000",
            }
        )
        if settings.price_band:
            up, down = f"{settings.price_band:g}", f"{1 / settings.price_band:g}"
            multipliers = {"bidMultiplierUp": up, "bidMultiplierDown": down}
            floor = max(settings.price_floor, 1 / settings.price_band)
            multipliers |= {"askMultiplierUp": up, "askMultiplierDown": f"{floor:g}"}
            filters.append({"filterType": "PERCENT_PRICE_BY_SIDE", **multipliers, "avgPriceMins": 0})
        return filters

    def _documented(self) -> dict[str, Any]:
        """Return further exchangeInfo fields of a symbol. Only the standalone `tradetui exchange` reports them."""
        off = ("icebergAllowed", "ocoAllowed", "otoAllowed", "opoAllowed", "allowTrailingStop", "cancelReplaceAllowed")
        return {
            "baseCommissionPrecision": 8,
            "quoteCommissionPrecision": 8,
            **dict.fromkeys((*off, "pegInstructionsAllowed", "isMarginTradingAllowed"), False),
            "quoteOrderQtyMarketAllowed": True,
            "amendAllowed": True,
            "permissionSets": _EVERY_PERMISSION,
            "allowedSelfTradePreventionModes": [_SELF_TRADE_PREVENTION],
        }

    def execution_report(self, happened: Happened) -> dict[str, Any] | None:
        """Return the user stream's executionReport for an event, or None if the event concerns no order."""
        event, order = happened.event, happened.order
        if order is None:
            return None
        scale = self.scale
        tick, lot = scale.ticks[order.instrument], scale.lots[order.instrument]
        trade = event if isinstance(event, Traded) else None
        kind = execution_type(event, order)
        cancel_id = event.cancel_client_order_id if isinstance(event, OrderEnded) else ""
        commission, asset = self._commission(trade) if trade else (scale.quantum.text(0), None)
        report = {
            "e": "executionReport",
            "E": event.time_ms,
            "s": scale.instruments[order.instrument],
            "c": cancel_id or order.client_order_id,
            "S": "BUY" if order.side == BUY else "SELL",
            "o": order_type(order),
            "f": self._time_in_force(order),
            "q": lot.text(order.quantity_lots),
            "p": tick.text(order.price_ticks),
            "P": self._stop_price(order),
            "F": "0",
            "g": -1,
            "C": order.client_order_id if cancel_id else "",
            "x": kind,
            "X": str(order.status),
            "r": "NONE",
            "i": order.order_id,
            "l": lot.text(trade.quantity_lots if trade else 0),
            "z": lot.text(order.executed_lots),
            "L": tick.text(trade.price_ticks if trade else 0),
            "n": commission,
            "N": asset,
            "T": event.time_ms,
            "t": trade.trade_id if trade else -1,
            "I": event.number,
            "w": order.is_open and not order.trigger_ticks,
            "m": trade.is_maker if trade else False,
            "M": False,
            "O": order.time_ms,
            "Z": scale.quantum.text(order.value_quanta),
            "Y": scale.quantum.text(trade.quantity_lots * trade.price_ticks if trade else 0),
            "Q": "0",
            "W": order.working_ms,
            "V": _SELF_TRADE_PREVENTION,
        }
        if reason := self._expiry_reason(order):
            report["eR"] = reason
        if report["W"] is None:
            del report["W"]
        return report

    def account_position(self, account: Account, instrument: int, now_ms: int) -> dict[str, Any]:
        """Return the user stream's event with the balances that an order in this instrument may have changed."""
        changed = [instrument, *(at for at in account.extra_e8 if self._asset(at) == "BNB" and at != instrument)]
        balances = [{"a": name, "f": free, "l": locked} for name, free, locked in self.balances(account, changed)]
        return {"e": "outboundAccountPosition", "E": now_ms, "u": now_ms, "B": balances}


def execution_type(event: VenueEvent, order: VenueOrder) -> str:
    if isinstance(event, Traded):
        return "TRADE"
    if isinstance(event, OrderAccepted):
        return "NEW"
    if isinstance(event, OrderReplaced):
        return "REPLACED"
    return "CANCELED" if order.status is OrderStatus.CANCELED else "EXPIRED"
