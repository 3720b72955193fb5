"""Connector for the exchanges listed in `order_ids.py`, through ccxt's REST and WebSocket clients.

It needs the optional extra `ccxt`. Orders, cancels and queries go over REST; the account's orders arrive on the
stream. Most stream updates do not contain complete fills, so these are queried.
"""

from __future__ import annotations

import asyncio
import contextlib
from asyncio import Future
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Mapping, Sequence
from dataclasses import replace
from decimal import Decimal
from functools import partial
from inspect import getattr_static
from typing import Any, Final

from core.exchanges.connectors.binance.messages import ARCHIVED, archived_update
from core.exchanges.connectors.ccxt.deadlines import expiring_at, sign_within_deadlines
from core.exchanges.connectors.ccxt.dialects import Row, dialect_of
from core.exchanges.connectors.ccxt.exchange import (
    CcxtRequests,
    CcxtVenue,
    answered_within,
    ccxt_pro,
    new_exchange,
    read_markets,
    said,
    watch_wire,
)
from core.exchanges.connectors.ccxt.markets import CcxtMarkets
from core.exchanges.connectors.ccxt.messages import CcxtMessages
from core.exchanges.connectors.ccxt.nonces import NonceOrder
from core.exchanges.connectors.ccxt.order_ids import STOP_WINDOW_MS, WAYS, Ways, id_there
from core.exchanges.connectors.ccxt.order_trades import fetch_order_trades
from core.exchanges.connectors.ccxt.pace import PURPOSE, Purpose
from core.exchanges.connectors.ccxt.refusals import code_of, is_definite
from core.exchanges.connectors.ccxt.stops import ORDER_LIMITS, CcxtStops
from core.exchanges.connectors.ccxt.stream import SeenOrders, deliver_orders, is_delivering, wait_until_subscribed
from core.exchanges.connectors.clock_skew import ClockSkew
from core.exchanges.connectors.connector import (
    CANNOT_REST,
    HISTORY_LAG_MS_MAX,
    LATEST_TRADES,
    PROCESSING_MS_MAX,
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
    receive_window_over,
)
from core.exchanges.connectors.settings import GatewaySettings
from core.exchanges.connectors.stop_rules import trigger_price
from core.exchanges.connectors.trade_numbers import first_number_after
from core.market.live.responses import decimal_of
from core.model.book_ladder import Level
from core.model.market.symbol_rules import SymbolRules
from core.model.orders import FINAL, STOP_PREFIX, OrderRequest, TimeInForce
from core.model.records import OrderState
from core.model.scale import MarketScale
from core.session.credentials import Credentials

TRADES_PAGE: Final = 1_000
TRADES_PAGE_UNKNOWN: Final = 100
"""Trades per request if ccxt does not know the exchange's limit: the smallest limit that it knows of any exchange."""
LISTED_MAX: Final = 100
"""How many entries of an exchange's order list are requested when searching for an order by client order id."""
RENAMED_MAX: Final = 20_000
"""Maximum number of translated client order ids that are remembered."""
GREETING_S: Final = 30.0
"""Extra time for a real exchange to open its order stream, whose token may have to wait for the rate limit."""
MARKETS_AGE_S_MAX: Final = 3_600.0
"""A new connection reads the exchange's markets again if they are older than this."""
FEE_PRICE_EVERY_S: Final = 60.0
_NOT_SHOWN: Final = NoAnswer("the exchange took the order and does not show it yet")


class CcxtConnector:
    """Connector for exchanges through ccxt.

    Implements `Connector`, `VenueClock`, `RulesSource`, `PlacesStops` and `KeepsStops`.
    """

    rules_interval_factor = 10.0
    """Multiplies the interval between reads of the order rules: ccxt takes seconds of CPU time to load all markets."""

    def __init__(
        self,
        venue: CcxtVenue,
        credentials: Callable[[], Credentials],
        scale: MarketScale,
        settings: GatewaySettings,
    ) -> None:
        """`credentials` is called at each connect; a RuntimeError from it means that they are not available yet."""
        self._venue = venue
        self._ways = WAYS.get(venue.exchange, Ways())
        self._dialect = dialect_of(venue.exchange)
        self._seen = SeenOrders()
        self._is_draining = False
        self._read_credentials = credentials
        self._scale = scale
        self._settings = settings
        self._messages = CcxtMessages(scale, ())
        self._exchange: Any = None
        self._handler: LinkHandler | None = None
        self._requests = CcxtRequests(settings.answer_timeout_ms, self._drained, venue.exchange)
        self._placing: dict[str, VenueUpdate | None] = {}
        """The orders that await their response, each with its latest update from the stream."""
        self._nonces = NonceOrder()
        self._places_stops = self._ways.stops is not None
        self._markets = CcxtMarkets(scale, is_own_venue=venue.local is not None, places_stops=self._places_stops)
        self._stops = CcxtStops()
        self._trades_page = TRADES_PAGE
        self._ours: dict[str, str] = {}
        """Our client order ids, keyed by their translated form at the exchange."""
        self._history: Future[list[AccountTrade]] | None = None
        self._watchers: list[asyncio.Task[None]] = []
        self._tasks: set[Future[Any]] = set()
        self._moving: Future[int] | None = None
        """The latest request to advance the replay clock. Later orders wait for it."""
        self.replays = venue.local is not None
        self.enforces_deadlines = self._ways.enforces_deadlines
        self.stop_window_ms = 0 if self._ways.stops is None or self.enforces_deadlines else STOP_WINDOW_MS

    # Connecting

    async def connect(self, handler: LinkHandler) -> None:
        errors = await asyncio.to_thread(ccxt_pro)  # the import takes a second and must not block the event loop
        self._stop_watching()  # The watchers of a lost connection would pass for streams that failed to start.
        exchange, watchers = new_exchange(self._venue, self._read_credentials, self._settings), self._watchers
        try:
            await self._set_markets(exchange)
            page = exchange.feature_value(self._markets.listed[0], "fetchMyTrades", "limit")
            self._trades_page = min(page or TRADES_PAGE_UNKNOWN, TRADES_PAGE)
            watch_wire(exchange)
            self._seen = SeenOrders()
            deliver_orders(exchange, partial(self._on_streamed, exchange))
            if self._ways.needs_rising_nonce:
                self._nonces.apply_to(exchange)
            sign_within_deadlines(exchange, self._settings.recv_window_ms if self.enforces_deadlines else None)
            async with asyncio.timeout(self._settings.connect_timeout_ms / 1e3 + (0 if self.replays else GREETING_S)):
                await self._check_clock(exchange)
                await self._read_fee_price(exchange)
                symbols = self._markets.listed if self._ways.each_symbol else (None,)
                watchers += [asyncio.create_task(self._watch(exchange, symbol)) for symbol in symbols]
                await wait_until_subscribed(exchange, watchers)
        except BaseException as error:
            self._stop_watching()
            await exchange.close()
            if isinstance(error, TimeoutError):
                raise ConnectorError(
                    f"the exchange {self._venue.exchange} does not answer; check the network connection"
                ) from None
            if isinstance(error, errors.BaseError):
                raise ConnectorError(f"{self._venue.exchange}: {said(error)}") from None
            if isinstance(error, ConnectorError | OSError) or not isinstance(error, Exception):
                raise
            raise ConnectorError(f"{self._venue.exchange} lists markets that cannot be read: {error!r}") from error
        self._exchange, self._handler = exchange, handler
        if any(watcher.done() for watcher in watchers):
            raise ConnectorError(f"{self._venue.exchange}: the order stream ended at once after it was opened")
        watchers.append(asyncio.create_task(self._watch_fee_price(exchange)))

    async def _watch_fee_price(self, exchange: Any) -> None:
        await asyncio.sleep(FEE_PRICE_EVERY_S)
        while exchange is self._exchange:
            await self._read_fee_price(exchange)
            await asyncio.sleep(FEE_PRICE_EVERY_S)

    async def _read_fee_price(self, exchange: Any) -> None:
        """Fetch the price of the exchange's fee asset. After a failure, the previous price or an estimate applies."""
        if (market := self._markets.fee_market) is not None:
            with contextlib.suppress(Exception):  # ccxt can raise any exception for an unexpected response
                ticker = await exchange.fetch_ticker(market["symbol"])
                self._markets.fees.prices[market["base"]] = decimal_of(ticker["last"])

    async def _check_clock(self, exchange: Any) -> None:
        if not exchange.has.get("fetchTime"):
            return
        before = self._settings.now_ms()
        theirs = await exchange.fetch_time()
        skew = ClockSkew.measured(theirs, sent_ms=before, received_ms=self._settings.now_ms())
        if skew.is_excessive:
            raise ConnectorError(self._settings.skew_refusal(skew.ms))

    async def _set_markets(self, exchange: Any) -> None:
        """Load only the session's markets into `exchange`, reading them again if they are too old."""
        if self._markets.age_s > MARKETS_AGE_S_MAX:
            try:
                await self._read_markets()
            except Exception:  # ccxt can raise any exception for an unexpected response
                # Stops and exits need the connection more than fresh rules. `read_rules` reports a lasting failure.
                if not self._markets.markets:
                    raise
        # Copied, because ccxt stores its stream's token there, which a later connection must not reuse.
        exchange.options = dict(self._markets.options)
        exchange.set_markets(self._markets.markets)

    async def _read_markets(self) -> None:
        read = partial(read_markets, self._venue, self._read_credentials, self._settings, self._scale)
        self._messages = self._markets.adopt(*await asyncio.to_thread(read))

    @property
    def rules(self) -> Sequence[SymbolRules]:
        return self._markets.rules

    async def read_rules(self) -> None:
        if self._exchange is None:
            raise ConnectorError("no link to the venue")
        try:
            await self._read_markets()
        except ConnectorError:
            raise
        except Exception as error:  # ccxt can raise any exception for an unexpected response
            raise ConnectorError(f"{self._venue.exchange}: {said(repr(error))}") from error
        if self._exchange is not None:
            self._exchange.set_markets(self._markets.markets)  # ccxt rounds each order to these steps

    def allow_unlisted(self) -> None:
        self._markets.may_be_unlisted = True

    async def close(self) -> None:
        self._handler = None
        exchange, self._exchange = self._exchange, None
        self._stop_watching()
        self._requests.fail("the gateway closed the link")
        if exchange is not None:
            await exchange.close()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _stop_watching(self) -> None:
        while self._watchers:
            self._watchers.pop().cancel()

    # Orders

    def expect(self, names: Iterable[str]) -> None:
        for name in names:
            self._there(name)

    def _there(self, name: str) -> str:
        """Return the exchange's form of a client order id, and remember it for the reverse translation."""
        there = id_there(self._ways, name)
        if there != name:
            self._ours[there] = name
            if len(self._ours) > RENAMED_MAX:
                del self._ours[next(iter(self._ours))]
        return there

    def _name_of(self, order: Mapping[str, Any]) -> str:
        """Return our client order id for a ccxt order. For some exchanges, ccxt leaves it in the raw response."""
        there = order.get("clientOrderId") or (order.get("info") or {}).get("clientOrderId") or ""
        return self._ours.get(there, there.removeprefix(self._ways.id_prefix))

    def _update(self, order: Row, name: str, trades: Sequence[Row] = ()) -> VenueUpdate:
        """Parse a ccxt order, and its trades if they were fetched separately."""
        self._seen.note(order, name)
        update = self._messages.update(self._dialect.order(order), name, self._messages.trades_of_order(trades))
        self._stops.note(order, update)
        return update

    def _is_binance_stop(self, name: str) -> bool:
        return self._venue.exchange == "binance" and name.startswith(STOP_PREFIX)

    def stop_terms(self, instrument: int, side: int) -> StopTerms | None:
        if not self._places_stops:
            return None
        return self._markets.stop_rules.terms(instrument, side, () if self.replays else ORDER_LIMITS)

    def refusal(self, request: OrderRequest) -> Refusal | None:
        if request.trigger_ticks and not self._places_stops:
            return CANNOT_REST
        if request.trigger_ticks and (refusal := self._markets.stop_rules.refusal(request)):
            return refusal
        if broken := self._messages.refusal(request):
            return Refusal(0, f"not sent: {broken}")
        return None

    async def try_order(self, request: OrderRequest) -> Refusal | None:
        refusal = self.refusal(request)
        if refusal or self._venue.exchange != "binance":  # Elsewhere, ccxt would place a real order despite `test`.
            return refusal
        *terms, params = self._messages.place_arguments(request)
        return await self._refusal_of(lambda exchange: exchange.create_order(*terms, params | {"test": True}))

    async def reduce_stop(self, request: OrderRequest, lots: int) -> Refusal | None:
        at = request.instrument
        symbol = self._messages.symbols[at]
        quantity = self._scale.lots[at].text(lots)
        reduce = partial(self._stops.reduce, symbol=symbol, name=request.client_order_id, quantity=quantity)
        return await self._refusal_of(reduce)

    async def _refusal_of(self, work: Callable[[Any], Coroutine[Any, Any, object]]) -> Refusal | None:
        """Make a request, and return None if it succeeds. Raises ConnectorError if its outcome is unknown."""
        name = self._venue.exchange
        async with self._requesting() as exchange:
            try:
                await work(exchange)
            except ccxt_pro().BaseError as error:
                if not is_definite(name, error, status=0):
                    raise
                return Refusal(code_of(error), said(error).removeprefix(f"{name} "))
        return None

    def encode(self, request: OrderRequest) -> EncodedOrder:
        """Return the order with an empty body, because ccxt builds and signs the request as it sends it."""
        return EncodedOrder(request, self._settings.now_ms(), b"")

    def place(self, order: EncodedOrder, answered: Callable[[Answer], None]) -> None:
        moving, placed = self._moving, partial(self._placed, order.request.client_order_id, answered)
        work = partial(self._place, request=order.request, moving=moving)
        self._spawn(work, placed, is_order=True, is_stop=order.request.trigger_ticks > 0)

    def _placed(self, name: str, answered: Callable[[Answer], None], answer: Answer) -> None:
        """Pass on an order's response, and then the stream's update if that is newer."""
        streamed = self._placing.pop(name, None)
        answered(answer)
        if streamed is not None and self._handler is not None and _adds_to(answer, streamed):
            self._handler.updated(streamed)

    async def _place(self, exchange: Any, request: OrderRequest, moving: Future[int] | None) -> Answer:
        if moving is not None:
            await asyncio.wait([moving])
        if refusal := self.refusal(request):
            return refusal
        self._placing[request.client_order_id] = None
        symbol, kind, side, amount, price, params = self._messages.place_arguments(request)
        params[self._ways.place] = self._there(str(params.pop("clientOrderId")))
        params |= self._dialect.order_params
        if request.trigger_ticks:
            params |= self._ways.stops or {}
            if self._ways.stop_expiry:
                params[self._ways.stop_expiry] = exchange.iso8601(exchange.milliseconds() + STOP_WINDOW_MS)
        if price is not None and request.time_in_force in self._ways.in_force:
            words = self._ways.in_force[request.time_in_force]
            if words is None:
                return Refusal(0, f"{self._venue.exchange} has no {request.time_in_force} orders")
            params = {key: value for key, value in params.items() if key not in ("timeInForce", "postOnly")}
            params |= words
        with expiring_at(request.deadline_ms):
            placed = await exchange.create_order(symbol, kind, side, amount, price, params)
        PURPOSE.set(Purpose.CONFIRMATION)
        try:
            return await self._confirm(exchange, request, placed)
        except ccxt_pro().BaseError as error:
            # Only a query failed. If raised, the error would count as a rejection of the order.
            return NoAnswer(f"the exchange took the order, and querying it failed: {said(error)}")

    async def _confirm(self, exchange: Any, request: OrderRequest, placed: Row) -> Answer:
        """Return the state of a new order, and request only what its response and the stream do not show."""
        symbol = self._messages.symbols[request.instrument]
        name = request.client_order_id
        if request.trigger_ticks and not self._has_trigger(placed, request):
            found = await self._find(exchange, symbol, self._there(name))
            if found is None:
                return _NOT_SHOWN
            if not self._has_trigger(found, request):
                return await self._give_up_stops(exchange, found)
            placed = found
        if placed.get("status") is not None:
            response = self._update(placed, name)
            # WhiteBIT calls an immediate order partially filled although it has ended.
            may_rest = request.trigger_ticks or request.time_in_force not in (TimeInForce.IOC, TimeInForce.FOK)
            if response.state in FINAL or (may_rest and response.state is not OrderState.UNKNOWN):
                return response
        elif request.trigger_ticks:  # Kraken's response has no status. Its stream reports any fill or cancel.
            return self._update({**placed, "symbol": symbol, "status": "open"}, name)
        return await self._streamed_end(name) or await self._query(exchange, request) or _NOT_SHOWN

    def _has_trigger(self, order: Row, stop: OrderRequest) -> bool:
        reported = order.get("triggerPrice") or order.get("stopLossPrice") or 0
        return decimal_of(reported) == trigger_price(stop, self._scale, self.rules)

    async def _give_up_stops(self, exchange: Any, order: Row) -> NoAnswer:
        """Cancel an order that should have been a stop, and place no more stops. Reconnecting books any fill."""
        self._places_stops = False
        with contextlib.suppress(ccxt_pro().BaseError):
            await exchange.cancel_order(order["id"], order["symbol"])
        reason = f"the exchange reports order {order['id']} without its stop's trigger, so stops are now only watched"
        self._lose(f"{reason}; check that order there")
        return NoAnswer(reason, link_lost=True)

    async def _streamed_end(self, name: str) -> VenueUpdate | None:
        return await self._seen.end(name) if self._dialect.streams_fills else None

    def cancel(self, request: OrderRequest, answered: Callable[[Answer], None]) -> None:
        self._spawn(lambda exchange: self._cancel(exchange, request), answered, is_order=False)

    def recall_unsent(self, reason: str) -> None:
        """Withdraw the orders that ccxt is holding back, in its throttle or while it connects."""
        self._requests.recall(reason)

    async def _cancel(self, exchange: Any, request: OrderRequest) -> Answer:
        there, symbol = self._there(request.client_order_id), self._messages.symbols[request.instrument]
        if self._is_binance_stop(there):
            return self._update(await self._stops.cancel(exchange, symbol, there), request.client_order_id)
        if self._ways.cancel == "id":
            await exchange.cancel_order(there, symbol)
        elif self._ways.cancel:
            await exchange.cancel_order(None, symbol, {self._ways.cancel: there})
        else:
            order = await self._find(exchange, symbol, there)
            if order is None:
                return NoAnswer("the exchange does not know the order")
            await exchange.cancel_order(order["id"], symbol)
        # Responses to a cancel vary by exchange, and some are empty.
        PURPOSE.set(Purpose.CONFIRMATION)
        update = await self._streamed_end(request.client_order_id) or await self._query(exchange, request)
        return update if update is not None else NoAnswer("the exchange took the cancel and does not know the order")

    def advance(self, step: int) -> Future[int]:
        """Advance the venue's replay to `step`. Pending orders finish first, because HTTP requests can be reordered."""
        self._moving = task = asyncio.ensure_future(self._advance(step, self._requests.orders()))
        self._background(task)
        return task

    async def _advance(self, step: int, before: list[asyncio.Task[None]]) -> int:
        if not self.replays:
            raise ConnectorError("cannot advance the replay clock: this venue does not replay recorded data")
        if before:
            await asyncio.wait(before)
        resting = dict(self._stops.open)
        async with self._requesting() as exchange:
            api = getattr_static(exchange, "private_post_order").api  # text or a list, depending on ccxt's version
            response = await exchange.request("replay/advance", api, "POST", {"step": step})
        reached = int(response["step"])
        if resting:
            # The stream is another connection, so the fills of this step's stops could arrive after the response.
            for update in await self._ended_stops(resting):
                if self._handler is not None:
                    self._handler.updated(update)
            self._drained()
        return reached

    async def _ended_stops(self, resting: Mapping[str, Row]) -> list[VenueUpdate]:
        """Return the state and trades of each stop in `resting` that is no longer open."""
        updates = []
        async with self._requesting() as exchange:
            still_open = {self._name_of(row) for row in await _fetch_open_orders(exchange)}
            for name, before in resting.items():
                if name not in still_open and (order := await self._find(exchange, before["symbol"], name)):
                    updates.append(await self._with_trades(exchange, order, name))
        return updates

    def _background(self, task: Future[Any]) -> None:
        """Keep a reference to a task until it is done, and mark any exception as retrieved."""
        self._tasks.add(task)
        task.add_done_callback(lambda done: done.cancelled() or done.exception())
        task.add_done_callback(self._tasks.discard)

    # Queries

    def remember_stop(self, name: str, venue_order_id: int) -> None:
        self._stops.remember(name, venue_order_id)

    async def query(self, request: OrderRequest) -> VenueUpdate | None:
        streamed = self._seen.streamed(request.client_order_id)
        is_ending = streamed.lots or streamed.fills or streamed.end
        if is_ending and (end := await self._streamed_end(request.client_order_id)):
            return end
        async with self._requesting() as exchange:
            update = await self._query(exchange, request)
        if update is not None and update.state not in FINAL and streamed.lots > update.cumulative_quantity:
            # The response lags behind the stream. The caller repeats a query whose trades do not add up.
            return replace(update, cumulative_quantity=streamed.lots)
        return update

    async def _query(self, exchange: Any, request: OrderRequest) -> VenueUpdate | None:
        symbol = self._messages.symbols[request.instrument]
        name = request.client_order_id
        try:
            order = await self._find(exchange, symbol, self._there(name))
        except ccxt_pro().BaseError as error:
            if self._venue.exchange == "binance" and code_of(error) == ARCHIVED:
                return archived_update(request)
            raise
        if order is None:
            return None
        # Some exchanges omit the side from an order's trades, or even from the order.
        side = "buy" if request.side > 0 else "sell"
        return await self._with_trades(exchange, {**order, "symbol": symbol, "side": side}, name)

    async def _with_trades(self, exchange: Any, order: Row, name: str) -> VenueUpdate:
        """Fetch the trades of a ccxt order, and parse both."""
        rows = await fetch_order_trades(exchange, order, name=self._venue.exchange, page_size=self._trades_page)
        streamed = self._seen.streamed(name)
        if self._dialect.streams_fills and streamed.end is not None:
            return streamed.end  # It has arrived meanwhile, and an order's trades must all come from one source.
        streamed.has_listed_trades |= bool(rows)
        trades = [{**self._dialect.trade(row), "side": order["side"]} for row in rows]
        return self._update(order, name, trades)

    async def _find(self, exchange: Any, symbol: str, there: str) -> Mapping[str, Any] | None:
        """Return the exchange's order with the client order id `there`, or None."""
        ways = self._ways
        if symbol in self._markets.unlisted:
            return None
        if self._is_binance_stop(there):
            return await self._stops.find(exchange, symbol, there)
        if ways.query:
            try:
                order: Mapping[str, Any] = await exchange.fetch_order("", symbol, {ways.query: there})
            except ccxt_pro().OrderNotFound:
                return None
            return order
        narrowed = {ways.narrows: there} if ways.narrows else {}
        # open first: an order may end meanwhile
        for listed in (partial(_fetch_open_orders, exchange), getattr(exchange, ways.ended)):
            for row in await listed(symbol, None, None if ways.narrows else LISTED_MAX, narrowed):
                found: Mapping[str, Any] = row
                if found.get("clientOrderId") == there:
                    return found
        return None

    async def open_orders(self) -> Sequence[VenueUpdate]:
        ours = self._messages.symbols
        asked = self._markets.listed if self._ways.lists_each_symbol else (None,)
        async with self._requesting() as exchange:
            rows = [row for symbol in asked for row in await _fetch_open_orders(exchange, symbol)]
            return [self._update(row, self._name_of(row) or str(row["id"])) for row in rows if row["symbol"] in ours]

    async def trades_after(self, instrument: int, trade_id: int) -> Sequence[AccountTrade]:
        """Return the trades after `trade_id`. On exchanges other than Binance, only the latest page is searched."""
        symbol, found = self._messages.symbols[instrument], list[AccountTrade]()
        if self._ways.trades_together:
            first = first_number_after(trade_id)
            newer = [each for each in await self._newest_trades() if each.trade.trade_id >= first]
            return [each for each in newer if each.instrument == instrument and each.trade.trade_id != trade_id]
        has_pages = self._venue.exchange.startswith("binance") and trade_id != LATEST_TRADES
        while True:
            params: dict[str, object] = {"fromId": trade_id + 1} if has_pages else {}
            page = await self._my_trades(symbol, params)
            first = first_number_after(trade_id)
            found += [each for each in page if each.trade.trade_id >= first and each.trade.trade_id != trade_id]
            if len(page) < self._trades_page or not params:
                return sorted(found, key=lambda each: each.trade.trade_id)
            trade_id = page[-1].trade.trade_id

    async def newest_trade_id(self, instrument: int) -> int:
        if self._ways.trades_together:
            found = await self._newest_trades()
        else:
            found = await self._my_trades(self._messages.symbols[instrument], params={})
        return max((each.trade.trade_id for each in found if each.instrument == instrument), default=0)

    async def _newest_trades(self) -> list[AccountTrade]:
        """Return the newest trades of all instruments, oldest first. Concurrent callers share one request."""
        if self._history is None:
            self._history = asyncio.ensure_future(self._my_trades(symbol=None, params={}))
            self._history.add_done_callback(self._forget_history)
            self._background(self._history)
        return sorted(await asyncio.shield(self._history), key=lambda each: each.trade.trade_id)

    def _forget_history(self, done: Future[Any]) -> None:
        self._history = None

    async def _my_trades(self, symbol: str | None, params: dict[str, object]) -> list[AccountTrade]:
        async with self._requesting() as exchange:
            if symbol in self._markets.unlisted:
                return []
            rows = await exchange.fetch_my_trades(symbol, None, self._trades_page, params)
            ours = [self._dialect.trade(row) for row in rows if row["symbol"] in self._messages.symbols]
            return [self._messages.account_trade(row) for row in ours]

    async def balances(self) -> Balances:
        async with self._requesting() as exchange:
            account = await exchange.fetch_balance()
            # No order asks for credit, so only a margin account of `tradetui exchange` would sell short.
            is_margin = isinstance(info := account.get("info"), dict) and info.get("accountType") == "MARGIN"
            return replace(self._messages.balances_with_locks(account), is_spot=not is_margin)

    async def depth(self, instrument: int, levels: int) -> tuple[list[Level], list[Level]]:
        depth = next((each for each in self._ways.depths if each >= levels), max(self._ways.depths, default=levels))
        tick, lot = self._scale.ticks[instrument], self._scale.lots[instrument]

        def level_of(row: Sequence[float]) -> Level:
            # An order book holds floats whatever `exchange.number` is; `str` recovers the digits that were sent.
            return tick.count_nearest(Decimal(str(row[0]))), lot.count_nearest(Decimal(str(row[1])))

        async with self._requesting() as exchange:
            book = await exchange.fetch_order_book(self._messages.symbols[instrument], depth)
            return list(map(level_of, book["bids"][:levels])), list(map(level_of, book["asks"][:levels]))

    async def cannot_arrive(self, signed_until_ms: int) -> None:
        """See `Connector.cannot_arrive`. If the exchange does not enforce deadlines, the wait proves nothing: it only
        gives the exchange's order history time to catch up."""
        later_ms = 0 if self.replays else PROCESSING_MS_MAX + HISTORY_LAG_MS_MAX
        await receive_window_over(self.venue_time_ms, signed_until_ms, self._settings.recv_window_ms + later_ms)

    async def venue_time_ms(self) -> int:
        async with self._requesting() as exchange:
            return int(await exchange.fetch_time()) if exchange.has.get("fetchTime") else self._settings.now_ms()

    # The wire

    def _spawn(
        self,
        work: Callable[[Any], Coroutine[Any, Any, Answer]],
        answered: Callable[[Answer], None],
        is_order: bool,
        *,
        is_stop: bool = False,
    ) -> None:
        exchange = self._exchange
        if exchange is None:
            answered(NoAnswer("no link to the venue", link_lost=True))
            return
        self._requests.start(lambda: work(exchange), answered, is_order, is_stop=is_stop)

    def _drained(self) -> None:
        if self._handler is not None:
            self._handler.drained()

    @contextlib.asynccontextmanager
    async def _requesting(self) -> AsyncIterator[Any]:
        """Provide the connected ccxt exchange, and turn every failure within the block into a ConnectorError."""
        if self._exchange is None:
            raise ConnectorError("no link to the venue")
        errors = ccxt_pro()
        try:
            async with answered_within(self._settings.answer_timeout_ms):
                yield self._exchange
        except TimeoutError:
            raise ConnectorError(f"no answer within {self._settings.answer_timeout_ms:g} ms") from None
        except (errors.BaseError, OSError) as error:
            raise ConnectorError(said(error)) from None
        except ConnectorError:
            raise
        except Exception as error:
            # ccxt can raise any exception for an unexpected response, which must not end the link permanently.
            raise ConnectorError(f"the venue's response is invalid: {said(repr(error))}") from error

    async def _watch(self, exchange: Any, symbol: str | None = None) -> None:
        """Keep the order stream open until it fails. Missed updates are found after reconnecting."""
        try:
            while True:
                orders = await exchange.watch_orders(symbol)
                if not is_delivering(exchange):
                    for order in orders:
                        self._on_streamed(exchange, order)
        except Exception as error:  # whatever the error, the stream is no longer read
            if exchange is self._exchange:
                self._lose(f"order stream: {said(repr(error))}")

    def _on_streamed(self, exchange: Any, order: Row) -> None:
        if exchange is not self._exchange:
            return
        try:
            self._pass_on(self._dialect.streamed(order))
        except Exception as error:  # reconnecting finds what the update would have shown
            self._lose(f"order stream: {said(repr(error))}")
        if not self._is_draining:
            self._is_draining = True
            asyncio.get_running_loop().call_soon(self._stream_drained)

    def _stream_drained(self) -> None:
        self._is_draining = False
        self._drained()

    def _pass_on(self, order: Row) -> None:
        name, symbol = self._seen.identify(order, self._name_of(order))
        if self._handler is None or symbol not in self._messages.symbols:
            return
        if not name:
            # Some exchanges give an order by hand no client id. Before its response, an order of ours may look alike.
            if order.get("filled") and not self._placing:
                foreign = self._dialect.order({**order, "symbol": symbol})
                self._handler.updated(self._messages.update(foreign, str(order["id"])))
            return
        order = {**order, "symbol": symbol}
        update = self._update(order, name, self._seen.collect_fills(order, name))
        if update.state in FINAL and order.get("filled") is None:
            update = replace(update, state=OrderState.UNKNOWN)  # the order may have traded before it ended
        self._seen.note_streamed(update)
        if name in self._placing:
            # Wait for the response: it usually includes the fills, which saves a query.
            self._placing[name] = update
        else:
            self._handler.updated(update)

    def _lose(self, reason: str) -> None:
        exchange, self._exchange = self._exchange, None
        handler, self._handler = self._handler, None
        self._background(asyncio.ensure_future(exchange.close()))
        self._requests.fail(f"link lost: {reason}")
        if handler is not None:
            handler.lost(reason)


def _adds_to(answer: Answer, streamed: VenueUpdate) -> bool:
    """Return whether a stream update shows more of an order than the response to that order."""
    if not isinstance(answer, VenueUpdate) or streamed.cumulative_quantity > answer.cumulative_quantity:
        return True
    may_have_ended = streamed.state in FINAL or streamed.state is OrderState.UNKNOWN
    return may_have_ended and answer.state not in FINAL


async def _fetch_open_orders(exchange: Any, *arguments: object) -> list[Row]:
    """Return ccxt's list of open orders, in which an order without any status counts as open."""
    return [{**row, "status": row.get("status") or "open"} for row in await exchange.fetch_open_orders(*arguments)]
