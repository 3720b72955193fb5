"""Connector for Binance Spot's WebSocket API, with many requests in flight on one connection.

It works with the embedded venue, Binance itself, and any compatible exchange.
"""

from __future__ import annotations

import asyncio
import contextlib
from asyncio import Future
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from decimal import Decimal
from typing import Any, Final

from core.exchanges.connectors.binance.client import BinanceClient, error_code, error_text, result_of
from core.exchanges.connectors.binance.commission_rates import CommissionRates
from core.exchanges.connectors.binance.connection import (
    TOO_MANY_ORDERS,
    UNREADABLE,
    BinanceWire,
    Reply,
)
from core.exchanges.connectors.binance.messages import ARCHIVED, BinanceMessages, archived_update
from core.exchanges.connectors.binance.refusals import is_definite
from core.exchanges.connectors.binance.stop_lookup import is_same_stop, stop_lookups
from core.exchanges.connectors.connector import (
    HISTORY_LAG_MS_MAX,
    PROCESSING_MS_MAX,
    TOO_LATE,
    AccountTrade,
    Answer,
    Balances,
    ConnectorError,
    EncodedOrder,
    LinkHandler,
    NoAnswer,
    Refusal,
    StopTerms,
    VenueUpdate,
    fail,
    not_traded,
    reading,
    receive_window_over,
    refuse_other_units,
    window_until_ms,
)
from core.exchanges.connectors.settings import GatewaySettings
from core.exchanges.connectors.stop_rules import StopRules
from core.exchanges.protocols.api_path import PATH
from core.market.live.request_budget import Counted
from core.market.live.responses import decimal_of, integer_of, symbol_rules_of, time_ms_of
from core.model.book_ladder import Level
from core.model.market.symbol_rules import UNLISTED, SymbolRules
from core.model.orders import STOP_PREFIX, OrderRequest
from core.model.orders.ends import AWAITS_RATE_LIMIT
from core.model.records import OrderState
from core.model.scale import MarketScale
from core.session.credentials import Credentials
from net.bounded import shorten

TRADES_PAGE: Final = 1_000
PRICES_EVERY_S: Final = 60.0
_FILTER_FAILURE: Final = -1013
_NO_SUCH_ORDER: Final = -2013
_NO_SUCH_SYMBOL: Final = -1121
_HELD_OPEN: Final = frozenset({OrderState.ACCEPTED, OrderState.PARTIALLY_FILLED, OrderState.PENDING_CANCEL})
_FEE_ASSET: Final = "BNB"
"""The third asset in which commissions may be paid."""


class BinanceConnector:
    """Connector for Binance.

    Implements `Connector`, `AccountHistory`, `VenueClock`, `RulesSource`, `PlacesStops` and `KeepsStops`.
    """

    enforces_deadlines = True
    rules_interval_factor = 1.0

    def __init__(
        self,
        endpoint: Callable[[], tuple[str, int]],
        credentials: Callable[[], Credentials],
        scale: MarketScale,
        settings: GatewaySettings,
        *,
        path: str = PATH,
        tls: bool = False,
        replays: bool = True,
    ) -> None:
        """`endpoint` (host, port) and `credentials` are called at each connect, because a venue may restart elsewhere.

        An OSError or RuntimeError from them means that the venue is not available yet. `replays` is True for the
        session's own venue, which uses our ticks and lots, handles a request at once or never, and has no lag or rate
        limits.
        """
        self._client = BinanceClient(endpoint, credentials, settings, self, path=path, tls=tls, has_limits=not replays)
        self._scale = scale
        self._settings = settings
        self._messages = BinanceMessages(scale)
        self._rules: tuple[SymbolRules, ...] = ()
        """The order rules to check before sending, by instrument; empty for the session's own venue."""
        self.rules: tuple[SymbolRules, ...] = ()
        """The order rules as the venue states them; `_rules` is a copy with the session's quantity steps."""
        self._stop_rules = StopRules(scale)
        self._may_be_unlisted = False
        self._open_ids: dict[str, int] = {}
        """Maps each open order's client order id to the exchange's id, which alone finds it once cancelled."""
        self._watching: asyncio.Task[None] | None = None
        self._handler: LinkHandler | None = None
        self.replays = replays

    @property
    def clock_skew_ms(self) -> float:
        """The venue's clock minus ours, measured at the last connect."""
        return self._client.clock_skew.ms

    # Connecting

    async def connect(self, handler: LinkHandler) -> None:
        self._stop_watching()
        self._handler = None
        await self._client.connect()
        self._handler = handler
        if self._rules:
            self._watching = asyncio.create_task(self._watch_prices())

    async def close(self) -> None:
        self._handler = None
        self._stop_watching()
        await self._client.close()

    def _stop_watching(self) -> None:
        if self._watching is not None:
            self._watching.cancel()

    async def greet(self, wire: BinanceWire) -> None:
        """Check the venue's clock and instruments on a new connection, and subscribe to the user stream."""
        if self._client.clock_skew.is_excessive:
            raise ConnectorError(self._settings.skew_refusal(self.clock_skew_ms))
        await self._check_market(wire)
        # Our own venue can leave out the events that its responses repeat: two of an order's three messages.
        options = {"omitResponded": True} if self.replays else {}
        await self._client.ask("userDataStream.subscribe.signature", options, wire)

    async def _check_market(self, wire: BinanceWire | None = None) -> None:
        unlisted = [each.symbol for each in self.rules if each.status == UNLISTED]
        groups = [[name for name in self._scale.instruments if name not in unlisted], *([name] for name in unlisted)]
        infos = [info for names in groups if names for info in await self._listed(names, wire)]
        with reading("exchangeInfo"):
            self._read_market({row["symbol"]: row for info in infos for row in info["symbols"]})
            for info in infos[:1]:
                self._client.budget.learn(info.get("rateLimits", ()), self._client.clock_ms())
        self._may_be_unlisted = not self.replays

    async def read_rules(self) -> None:
        await self._check_market()

    def allow_unlisted(self) -> None:
        self._may_be_unlisted = True

    async def _listed(self, names: Sequence[str], wire: BinanceWire | None) -> list[Any]:
        """Fetch exchangeInfo for the symbols in `names` that the exchange knows, and return one result per request.

        The exchange rejects a request with an unknown symbol without naming it, so such a request is split in half.
        Requesting all of the exchange's symbols is no alternative: the response is too large for one message.
        """
        asked = {"symbols": list(names), "showPermissionSets": False}
        reply = await self._client.reply("exchangeInfo", asked, wire, is_signed=False)
        if error_code(reply) != _NO_SUCH_SYMBOL:
            return [result_of("exchangeInfo", reply)]
        if half := len(names) // 2:
            return await self._listed(names[:half], wire) + await self._listed(names[half:], wire)
        if not self._may_be_unlisted:
            raise not_traded(names[0])
        return []

    def _read_market(self, rows: Mapping[str, Any]) -> None:
        names = self._scale.instruments
        listed = {name: symbol_rules_of(rows[name]) for name in names if name in rows}
        if len(listed) < len(names) and not (self._may_be_unlisted and (listed or self.rules)):
            raise not_traded(next(name for name in names if name not in listed))
        quotes = sorted({each.quote for each in listed.values()} or {self.rules[0].quote})
        if len(quotes) > 1:
            raise ConnectorError(
                f"the symbols are quoted in {', '.join(quotes)}; a swarm needs a single quote currency"
            )
        known = self.rules or [SymbolRules(name, UNLISTED, name.removesuffix(quotes[0]), quotes[0]) for name in names]
        rules = [listed.get(each.symbol) or replace(each, status=UNLISTED) for each in known]
        if self.replays:  # orders for an outside exchange follow that exchange's units
            for instrument, each in enumerate(rules):
                refuse_other_units(self._scale, instrument, each.price.step, each.quantity.step)
        else:
            self.rules = tuple(rules)
            self._rules = tuple(each.in_orders_of(self._scale.order_step(at)) for at, each in enumerate(rules))
        self._stop_rules = StopRules(self._scale, rules, self.replays)
        pairs, before = [(each.base, each.quote) for each in rules], self._messages
        self._messages = BinanceMessages(self._scale, pairs, self._rules, before.prices, before.rates)

    async def _watch_prices(self) -> None:
        """Fetch, once per minute, the price that the value of commissions depends on."""
        while True:
            # After a lost link this task is cancelled, and the next connection starts it again.
            with contextlib.suppress(ConnectorError):
                quote = self._rules[0].quote
                if quote != _FEE_ASSET and (price := await self._average(f"{_FEE_ASSET}{quote}")):
                    self._messages.prices[_FEE_ASSET] = price
                elif not self._messages.rates:
                    await self._read_commissions()
            await asyncio.sleep(PRICES_EVERY_S)

    async def _read_commissions(self) -> None:
        """Fetch the commission rates, to value commissions whose asset has no price in the quote currency."""
        for instrument, rules in enumerate(self._rules):
            if rules.status == UNLISTED:
                continue
            told = await self._client.ask("account.commission", {"symbol": rules.symbol})
            with reading("account.commission"):
                self._messages.rates[instrument] = CommissionRates.of(told)

    async def _average(self, symbol: str) -> Decimal | None:
        """Return a symbol's average price over the last minutes; None if the exchange does not report it."""
        reply = await self._client.reply("avgPrice", {"symbol": symbol}, is_signed=False)
        if reply.get("status") != 200:
            return None
        with reading("avgPrice"):
            return decimal_of(reply["result"]["price"])

    # Orders

    def stop_terms(self, instrument: int, side: int) -> StopTerms | None:
        return self._stop_rules.terms(instrument, side, self._client.budget.limits(Counted.ORDERS))

    def encode(self, request: OrderRequest) -> EncodedOrder:
        """Sign an order.place request. After the order's deadline nothing is signed, and the body is empty."""
        signed_ms = self._settings.now_ms()
        window_ms = window_until_ms(request.deadline_ms, signed_ms, self._settings.recv_window_ms)
        if not window_ms:
            return EncodedOrder(request, signed_ms, b"")
        params = self._messages.place_params(request)
        params["recvWindow"] = window_ms
        return EncodedOrder(request, signed_ms, self._client.body("order.place", params, timestamp_ms=signed_ms))

    def place(self, order: EncodedOrder, answered: Callable[[Answer], None]) -> None:
        is_checked = self._rules or self._client.budget.has_limits or order.request.trigger_ticks
        clock_ms = self._client.clock_ms() if is_checked else 0
        if is_checked and (refusal := self._refusal(order.request, clock_ms)):
            asyncio.get_running_loop().call_soon(self._refuse, answered, refusal)
            return
        age_ms = self._settings.now_ms() - order.signed_ms
        if not 0 <= age_ms <= self._settings.recv_window_ms // 2:  # negative if the clock was set back
            order = self.encode(order.request)
        if not order.body:
            asyncio.get_running_loop().call_soon(self._refuse, answered, TOO_LATE)
            return
        if is_checked:
            self._client.budget.spend(Counted.ORDERS, 1, clock_ms)
        self._client.send(order.body, lambda reply: answered(self._order_answer(reply, order.request)), is_order=True)

    def refusal(self, request: OrderRequest) -> Refusal | None:
        return self._refusal(request, self._client.clock_ms())

    def _refusal(self, request: OrderRequest, clock_ms: int) -> Refusal | None:
        """Return a local rejection if the order would break the exchange's rate limit or order rules, else None.

        Sending such orders risks an IP ban. The price band is left to the exchange: it follows a reference price that
        changes continually, so a copy would refuse exits in a fast fall.
        """
        if wait_ms := self._client.budget.wait_ms(Counted.ORDERS, 1, clock_ms):
            # Refuse instead of waiting: a delayed order would have a stale price.
            return Refusal(TOO_MANY_ORDERS, f"{AWAITS_RATE_LIMIT} for {wait_ms / 1e3:.1f} s")
        if request.trigger_ticks:
            return self._stop_rules.refusal(request)
        if not self._rules:
            return None
        quantity, price = self._messages.terms(request)
        broken = self._rules[request.instrument].refusal(request.side, quantity, price)
        return Refusal(_FILTER_FAILURE, f"not sent: {broken}") if broken else None

    async def try_order(self, request: OrderRequest) -> Refusal | None:
        return self.refusal(request) or await self._refusal_of("order.test", self._messages.place_params(request))

    async def reduce_stop(self, request: OrderRequest, lots: int) -> Refusal | None:
        return await self._refusal_of("order.amend.keepPriority", self._messages.reduction_params(request, lots))

    async def _refusal_of(self, method: str, params: Mapping[str, Any]) -> Refusal | None:
        """Send a request, and return None if it succeeds. Raises ConnectorError if its outcome is unknown."""
        reply = await self._client.reply(method, params)
        if reply.get("status") == 200:
            return None
        answer = _error_answer(reply)
        if isinstance(answer, NoAnswer):
            raise ConnectorError(f"{method}: {answer.reason}")
        return answer

    def _refuse(self, answered: Callable[[Answer], None], refusal: Refusal | NoAnswer) -> None:
        answered(refusal)
        self.drained()

    def cancel(self, request: OrderRequest, answered: Callable[[Answer], None]) -> None:
        if wait_ms := self._client.budget.paused_ms(self._client.clock_ms()):
            asyncio.get_running_loop().call_later(wait_ms / 1e3, self.cancel, request, answered)
            return
        body = self._client.body("order.cancel", self._messages.cancel_params(request))
        self._client.send(body, lambda reply: answered(self._order_answer(reply, request)))

    def recall_unsent(self, reason: str) -> None:
        """Write the orders buffered in this loop iteration, which count as sent, so that none follows the halt."""
        if (wire := self._client.wire) is not None:
            wire.flush()

    def advance(self, step: int) -> Future[int]:
        future: Future[int] = asyncio.get_running_loop().create_future()

        def answered(reply: Reply) -> None:
            if future.done():
                return
            if isinstance(reply, NoAnswer) or reply.get("status") != 200:
                fail(future, ConnectorError(f"replay.advance to step {step}: {error_text(reply)}"))
                return
            try:
                with reading("replay.advance"):
                    future.set_result(integer_of(reply["result"]["step"], -1))
            except ConnectorError as error:
                fail(future, error)

        self._client.send(self._client.body("replay.advance", {"step": step}), answered)
        return future

    # Queries

    def remember_stop(self, name: str, venue_order_id: int) -> None:
        self._open_ids[name] = venue_order_id

    async def query(self, request: OrderRequest) -> VenueUpdate | None:
        name = request.client_order_id
        symbol = self._scale.instruments[request.instrument]
        for which in self._lookups(name):
            reply = await self._client.reply("order.status", {"symbol": symbol, **which})
            if error_code(reply) == _NO_SUCH_ORDER or self._is_delisted(reply):
                continue
            if error_code(reply) == ARCHIVED:
                return self._noted(archived_update(request))
            result = result_of(f"order.status of {name}", reply)
            with reading("order.status"):
                is_another = name.startswith(STOP_PREFIX) and not is_same_stop(name, result)
            if not is_another:
                return await self._with_trades(name, request.instrument, result)
        return None

    def _lookups(self, name: str) -> list[dict[str, Any]]:
        """Return the parameters that identify an order, for each lookup that may find it."""
        order_id = self._open_ids.get(name)
        if name.startswith(STOP_PREFIX):
            return stop_lookups(name, order_id)
        return [{"origClientOrderId": name} if order_id is None else {"orderId": order_id}]

    async def _with_trades(self, name: str, instrument: int, result: dict[str, Any]) -> VenueUpdate:
        """Parse the result of order.status, and fetch the order's trades. No time window applies to that request."""
        with reading("order.status"):
            order_id = integer_of(result["orderId"])
            has_traded = decimal_of(result["executedQty"]) > 0
        rows = await self._trades(instrument, {"orderId": order_id}, 0) if has_traded else ()
        with reading("order.status"):
            trades = self._messages.trades_of_order(rows)
            return self._noted(self._messages.status(result | {"clientOrderId": name}, trades))

    def _noted(self, update: VenueUpdate) -> VenueUpdate:
        if update.state in _HELD_OPEN:
            self._open_ids[update.client_order_id] = update.venue_order_id
        else:
            self._open_ids.pop(update.client_order_id, None)
        return update

    async def open_orders(self) -> Sequence[VenueUpdate]:
        """Return the account's open orders in this session's symbols."""
        rows = await self._client.ask("openOrders.status", {})
        with reading("openOrders.status"):
            return [
                self._noted(self._messages.status(row, ())) for row in rows if self._messages.is_ours(row["symbol"])
            ]

    async def trades_after(self, instrument: int, trade_id: int) -> Sequence[AccountTrade]:
        rows = await self._trades(instrument, {}, trade_id + 1)
        with reading("myTrades"):
            return [self._messages.account_trade(row) for row in rows]

    async def newest_trade_id(self, instrument: int) -> int:
        rows = await self._my_trades({"symbol": self._scale.instruments[instrument], "limit": 1})
        with reading("myTrades"):
            return max((integer_of(row["id"]) for row in rows), default=0)

    async def _trades(self, instrument: int, which: Mapping[str, Any], first_id: int) -> list[dict[str, Any]]:
        """Return the rows of myTrades from `first_id` on, fetching all pages."""
        found: list[dict[str, Any]] = []
        while True:
            params = {"symbol": self._scale.instruments[instrument], **which, "limit": TRADES_PAGE}
            rows = await self._my_trades(params | ({"fromId": first_id} if first_id else {}))
            with reading("myTrades"):
                # A venue that ignores `fromId` together with `orderId` returns the first page again.
                fresh = [row for row in rows if row["id"] >= first_id]
                found += fresh
                if len(rows) < TRADES_PAGE or not fresh:
                    return found
                first_id = int(fresh[-1]["id"]) + 1

    async def _my_trades(self, params: Mapping[str, Any]) -> Any:
        reply = await self._client.reply("myTrades", params)
        return [] if self._is_delisted(reply) else result_of("myTrades", reply)

    def _is_delisted(self, reply: Mapping[str, Any]) -> bool:
        """Return whether a request failed because its symbol was delisted. That error must not close the connection."""
        return self._may_be_unlisted and error_code(reply) == _NO_SUCH_SYMBOL

    async def balances(self) -> Balances:
        result = await self._client.ask("account.status", {})
        with reading("account.status"):
            balances = self._messages.balances(result["balances"])
            return replace(balances, is_spot=result.get("accountType") == "SPOT")

    async def depth(self, instrument: int, levels: int) -> tuple[list[Level], list[Level]]:
        asked = {"symbol": self._scale.instruments[instrument], "limit": levels}
        result = await self._client.ask("depth", asked, is_signed=False)
        tick, lot = self._scale.ticks[instrument], self._scale.lots[instrument]
        with reading("depth"):
            bids, asks = (
                [
                    (integer_of(tick.count_nearest(decimal_of(p))), integer_of(lot.count_nearest(decimal_of(q))))
                    for p, q in result[side]
                ]
                for side in ("bids", "asks")
            )
            return bids, asks

    async def cannot_arrive(self, signed_until_ms: int) -> None:
        """Wait until every order signed by `signed_until_ms` has either expired or become visible to lookups."""
        later_ms = 0 if self.replays else PROCESSING_MS_MAX + HISTORY_LAG_MS_MAX
        await receive_window_over(self.venue_time_ms, signed_until_ms, self._settings.recv_window_ms + later_ms)

    async def venue_time_ms(self) -> int:
        result = await self._client.ask("time", None)
        with reading("time"):
            return time_ms_of(result["serverTime"])

    def _order_answer(self, reply: Reply, request: OrderRequest) -> Answer:
        if isinstance(reply, NoAnswer):
            return reply
        if reply.get("status") == 200:
            try:
                return self._noted(self._messages.order_result(reply["result"], request))
            except UNREADABLE as odd:
                return NoAnswer(f"the venue's response is not a valid order for this market: {shorten(repr(odd))}")
        return _error_answer(reply)

    # ClientOwner

    def told(self, event: Mapping[str, Any]) -> None:
        """Pass an execution report from the user stream to the handler."""
        update = self._messages.execution_report(event) if event.get("e") == "executionReport" else None
        if update is not None and self._handler is not None:
            self._handler.updated(self._noted(update))

    def drained(self) -> None:
        """Notify the handler that all messages of one socket read were delivered."""
        if self._handler is not None:
            self._handler.drained()

    def lost(self, reason: str) -> None:
        self._stop_watching()
        handler, self._handler = self._handler, None
        if handler is not None:
            handler.lost(reason)


def _error_answer(reply: Mapping[str, Any]) -> Refusal | NoAnswer:
    error = reply.get("error") or {}
    code, message = error.get("code", 0), shorten(error.get("msg", ""), 300)
    status = reply.get("status", 0)
    if not 400 <= status < 500 or status in (408, 409):
        return NoAnswer(f"{shorten(code)} {message} (status {shorten(reply.get('status'))})")
    return Refusal(code, message) if is_definite(code, message) else NoAnswer(f"{shorten(code)} {message}")
