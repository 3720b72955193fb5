"""Binance Spot's WebSocket API, sans-I/O: one request in, one response out.

Source: Binance Spot API documentation, "WebSocket API". A request is `{"id", "method", "params"}`; a response has
`status` 200 and `result`, or another status and an `error` with `code` and `msg`. Every trading request must be signed,
unless its connection has logged on with an Ed25519 key.

Our extension `replay.advance` (advance the market) exists only on a replaying venue, and `replay.times` (report when
each order was handled, and sample the process) only on a session's own venue, not on an exchange with a `PublicMarket`.
A session's own venue also accepts `omitResponded` in a user stream subscription. It then does not push events that a
FULL response to `order.place` on the same connection already contains, and journals the requests of one read together.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

import msgspec

from core.exchanges.local import rejects
from core.exchanges.local.account import VenueOrder
from core.exchanges.local.binance.histories import Histories
from core.exchanges.local.binance.public_market import PublicMarket
from core.exchanges.local.binance.responses import Answers, as_json
from core.exchanges.local.binance.symbols import check_symbols, filter_by_status
from core.exchanges.local.exchange import Exchange
from core.exchanges.local.order_book import BUY, SELL, NewOrder
from core.exchanges.local.order_times import OrderTimes, excerpts_as_text
from core.exchanges.local.parameters import Params, flag, limit, moment_ms, texts, window_ms
from core.exchanges.local.parameters import instrument as instrument_of
from core.exchanges.local.parameters import integer as _integer
from core.exchanges.local.parameters import text as _text
from core.exchanges.local.rate_limits import RateLimits, weight_of
from core.exchanges.local.rejects import VenueReject
from core.exchanges.local.sampling import VenueSampling
from core.model.orders import TimeInForce, is_client_order_id
from core.model.scale import DecimalScale
from core.session.credentials import Credentials, is_ed25519, is_signed

AHEAD_MS_MAX: Final = 1_000
"""How far a request's timestamp may be ahead of the venue's clock."""

RECV_WINDOW_MS: Final = 5_000

RECV_WINDOW_MS_MAX: Final = 60_000

STEP_MAX: Final = 1 << 53

_SIDES: Final = {"BUY": BUY, "SELL": SELL}
_IN_FORCE: Final = {"GTC": TimeInForce.GTC, "IOC": TimeInForce.IOC, "FOK": TimeInForce.FOK}
_ID_TYPES: Final = (str, int, type(None))
_UNSUPPORTED: Final = ("STOP_LOSS_LIMIT", "TAKE_PROFIT_LIMIT")

_RESPONSES: Final = ("ACK", "RESULT", "FULL")

ORDER_METHODS: Final = frozenset(("order.place", "order.cancelReplace"))
"""Methods whose responses include the order counts."""

_STREAM_METHODS: Final = ("userDataStream.subscribe", "userDataStream.subscribe.signature")

AdvanceTo = Callable[[int], int]
"""Advances the market to a step, and returns the venue's resulting step."""


@dataclass(slots=True)
class ApiSession:
    """The API state of one connection."""

    subscribed: int | None = None
    """The account whose executionReports are pushed on this connection; None if there is no subscription."""
    shows_limits: bool = True
    """Whether responses include rate limit usage by default; a request can override this."""
    opened_ms: int = 0
    api_key: str | None = None
    authorized_ms: int | None = None
    omits_responded: bool = False
    responded: dict[int, int] = field(default_factory=dict)
    """By order id, the number of the last event that a response already contained, and that need not be pushed."""


class SpotApi:
    def __init__(
        self,
        exchange: Exchange,
        keys: Mapping[str, tuple[Credentials, int]],
        captions: Sequence[str] = (),
        advance_to: AdvanceTo | None = None,
        market: PublicMarket | None = None,
        limits: RateLimits | None = None,
        *,
        is_paper: bool = False,
    ) -> None:
        """`keys` maps each API key to its credentials and account.

        Without `advance_to`, the `replay.*` methods do not exist, except for `replay.times` if the venue `is_paper`: a
        session's own on a live market. Without `market`, the only public market data are the books and our accounts'
        trades. Without `limits`, requests are not rate-limited.
        """
        self.exchange = exchange
        self.answers = Answers(exchange)
        self.limits = limits
        self._arrived_ms: int | None = None
        self.histories = Histories(exchange, self.answers)
        self.times = OrderTimes()
        self._sampling = VenueSampling()
        self._keys = keys
        self._captions = tuple(captions)
        self.active_faults: Callable[[], Sequence[str]] = tuple
        """Returns the captions of the faults that were injected during the run."""
        self._advance_to = advance_to
        self._public: dict[str, Callable[[Params, int], Any]] = {
            "ping": lambda params, now_ms: {},
            "time": lambda params, now_ms: {"serverTime": now_ms},
            "exchangeInfo": self._exchange_info,
            "depth": self._depth,
            "trades.recent": self._recent_trades,
            "trades.aggregate": self._aggregate_trades,
            "ticker.book": self._book_ticker,
            **(market.methods if market is not None else {}),
        }
        self._signed: dict[str, Callable[[Params, int, int], Any]] = {
            "order.place": self._place,
            "order.test": self._test,
            "order.cancel": self._cancel,
            "openOrders.cancelAll": self._cancel_all,
            "order.amend.keepPriority": self._amend,
            "order.status": self._status,
            "openOrders.status": self._open_orders,
            "allOrders": self.histories.orders,
            "myTrades": self.histories.trades,
            "account.status": self._account,
            "account.commission": self._commission,
            "account.rateLimits.orders": self._order_counts,
        }
        if advance_to is not None:
            self._signed["replay.advance"] = self._advance
        if advance_to is not None or is_paper:
            self._signed["replay.times"] = self._times

    def handle(self, text: bytes, session: ApiSession, now_ms: int, arrived_ms: int | None = None) -> bytes:
        """Return the JSON response to one request. Never raises, whatever the client sends.

        For a delayed request, `arrived_ms` is its arrival time, against which the receive window is checked.
        """
        self._arrived_ms = arrived_ms
        request: dict[str, Any] = {}
        answer: dict[str, Any]
        try:
            request = _parse(text)
            answer = {"id": request.get("id"), "status": 200, "result": self._dispatch(request, session, now_ms)}
        except VenueReject as reject:
            answer = {"id": request.get("id"), "status": reject.status, "error": error_of(reject, now_ms)}
        params = request.get("params")
        if not isinstance(params, dict) or params.get("returnRateLimits", session.shows_limits):
            limits = self.limits
            answer["rateLimits"] = [] if limits is None else limits.used(request.get("method") in ORDER_METHODS, now_ms)
        return as_json(answer)

    def charge(self, method: str, params: Params, now_ms: int) -> None:
        if self.limits is not None:
            self.limits.request(weight_of(method, params), now_ms)

    def _dispatch(self, request: dict[str, Any], session: ApiSession, now_ms: int) -> Any:
        method, params = request.get("method"), request.get("params", {})
        if not isinstance(params, dict):
            raise rejects.missing_parameter("params")
        if not isinstance(method, str):
            raise rejects.missing_parameter("method")
        method = method.removeprefix("v3/")
        if self.limits is not None:
            self.charge(method, params, now_ms)
        if method in self._signed:
            result = self.signed(method, params, self._signer(params, session, now_ms), now_ms)
            if session.omits_responded and method == "order.place" and "fills" in result and "duplicate" not in result:
                session.responded[result["orderId"]] = self.exchange.events_total
            return result
        if self.is_public(method):
            return self.public(method, params, now_ms)
        if method in ("session.logon", "session.logout", "session.status"):
            return self._authenticate(method, params, session, now_ms)
        if method in _STREAM_METHODS:
            if method == "userDataStream.subscribe" and session.api_key is not None:
                owner = self._keys[session.api_key][1]
            else:
                owner = self._signer(params, session, now_ms)
            if session.subscribed is not None and self.exchange.settings.as_documented:
                raise VenueReject(rejects.SUBSCRIBED, "User Data Stream subscription already active.")
            session.omits_responded = not self.exchange.settings.as_documented and flag(params, "omitResponded", False)
            session.subscribed = owner
            return {"subscriptionId": 0}
        if method == "session.subscriptions":
            return [] if session.subscribed is None else [{"subscriptionId": 0}]
        if method == "userDataStream.unsubscribe":
            session.subscribed = None
            return {}
        raise VenueReject(rejects.UNSUPPORTED, "This operation is not supported.")

    def _authenticate(self, method: str, params: Params, session: ApiSession, now_ms: int) -> Any:
        if method == "session.logon":
            api_key = _text(params, "apiKey")
            if api_key in self._keys and not is_ed25519(self._keys[api_key][0].secret):
                raise VenueReject(rejects.UNSUPPORTED, "Only Ed25519 keys are supported for this feature.")
            self._signer(params, session, now_ms)
            session.api_key, session.authorized_ms = api_key, now_ms
        elif method == "session.logout":
            session.api_key = session.authorized_ms = None
        return {
            "apiKey": session.api_key,
            "authorizedSince": session.authorized_ms,
            "connectedSince": session.opened_ms,
            "returnRateLimits": session.shows_limits,
            "serverTime": now_ms,
            "userDataStream": session.subscribed is not None,
        }

    def supports(self, method: str) -> bool:
        return method in self._signed or method in self._public

    def is_public(self, method: str) -> bool:
        return method in self._public

    def public(self, method: str, params: Params, now_ms: int) -> Any:
        if not self.exchange.settings.as_documented:
            return self._public[method](params, now_ms)
        check_symbols(params, self.exchange)
        return filter_by_status(method, params, self._public[method](params, now_ms), self.exchange)

    def signed(self, method: str, params: Params, owner: int, now_ms: int) -> Any:
        if self.exchange.settings.as_documented:
            check_symbols(params, self.exchange)
        result = self._signed[method](params, owner, now_ms)
        if self.limits is not None:
            self.limits.succeeded(method, now_ms)
        return result

    def _signer(self, params: Params, session: ApiSession, now_ms: int) -> int:
        arrived_ms = now_ms if self._arrived_ms is None else self._arrived_ms
        if session.api_key is not None and "apiKey" not in params:
            return self.owner(session.api_key, params, arrived_ms, lambda secret: True)
        return self.owner(_text(params, "apiKey"), params, arrived_ms, partial(is_signed, params=params))

    def owner(self, api_key: str, params: Params, now_ms: int, is_right: Callable[[str], bool]) -> int:
        """Authenticate a request and return its account. Raises VenueReject for a bad key, timestamp or signature.

        `is_right(secret)` verifies the signature, because each front end signs different bytes.
        """
        known = self._keys.get(api_key)
        if known is None:
            raise VenueReject(rejects.API_KEY, "Invalid API-key, IP, or permissions for action.", 401)
        timestamp = moment_ms(params, "timestamp")
        window = window_ms(params, RECV_WINDOW_MS)
        if not 0 < window <= RECV_WINDOW_MS_MAX:
            raise VenueReject(-1131, "recvWindow must be less than 60000.")
        if timestamp > now_ms + AHEAD_MS_MAX:
            raise VenueReject(rejects.TIMESTAMP, "Timestamp for this request was 1000ms ahead of the server's time.")
        if now_ms - timestamp > window:
            raise VenueReject(rejects.TIMESTAMP, "Timestamp for this request is outside of the recvWindow.")
        credentials, owner = known
        if not is_right(credentials.secret):
            raise VenueReject(rejects.SIGNATURE, "Signature for this request is not valid.")
        return owner

    def _place(self, params: Params, owner: int, now_ms: int) -> Any:
        new = self._new_order(params, now_ms)
        short = self.exchange.settings.as_documented and new.time_in_force is TimeInForce.POST_ONLY
        response = params.get("newOrderRespType", "ACK" if short or new.trigger_ticks else "FULL")
        if response not in _RESPONSES:
            raise rejects.illegal_parameter("newOrderRespType")
        self.times.order(new.client_order_id)
        if self.limits is not None:
            self.limits.new_order(now_ms)
        order, duplicate = self.exchange.place(owner, new, now_ms)
        if self.limits is not None and not order.executed_lots:
            self.limits.count_orders(1, now_ms)
        trades = self.exchange.trades_of(order) if response == "FULL" else ()
        return self.answers.placed(order, trades, response, duplicate)

    def _test(self, params: Params, owner: int, now_ms: int) -> Any:
        """Validate an order as far as that is possible without the matching engine."""
        new = self._new_order(params, now_ms)
        self.exchange.check(new)
        if not flag(params, "computeCommissionRates", False):
            return {}
        rates = self.answers.commission_rates(new.instrument)
        names = ("standardCommission", "specialCommission", "taxCommission")
        found = {f"{name}ForOrder": {side: rates[name][side] for side in ("maker", "taker")} for name in names}
        return found | {"discount": rates["discount"]}

    def _new_order(self, params: Params, now_ms: int) -> NewOrder:
        scale = self.exchange.scale
        instrument = instrument_of(params, scale)
        side = _SIDES.get(_text(params, "side"))
        if side is None:
            raise VenueReject(rejects.SIDE, "Invalid side.")
        client_order_id = self._client_id(params, "auto")
        kind = _text(params, "type")
        if kind in _UNSUPPORTED:
            raise rejects.unsupported_order(kind)
        if "icebergQty" in params and self.exchange.settings.as_documented:
            raise rejects.unsupported_order("ICEBERG")
        if kind == "MARKET" and "quantity" not in params and "quoteOrderQty" in params:
            quantity = self._lots_worth(params, instrument, side, now_ms)
        else:
            quantity = _count(params, "quantity", scale.lots[instrument], "LOT_SIZE")
        if kind in ("STOP_LOSS", "TAKE_PROFIT"):
            trigger = _trigger_ticks(params, scale.ticks[instrument])
            is_target = kind == "TAKE_PROFIT"
            return NewOrder(client_order_id, instrument, side, 0, quantity, TimeInForce.IOC, trigger, is_target)
        if kind == "MARKET":
            if "stopPrice" in params:
                raise rejects.needless_parameter("stopPrice")
            return NewOrder(client_order_id, instrument, side, 0, quantity, TimeInForce.IOC)
        price = _count(params, "price", scale.ticks[instrument], "PRICE_FILTER")
        if price < 1:
            raise rejects.filter_failure("PRICE_FILTER")
        if kind == "LIMIT_MAKER":
            return NewOrder(client_order_id, instrument, side, price, quantity, TimeInForce.POST_ONLY)
        if kind != "LIMIT":
            raise VenueReject(rejects.ORDER_TYPE, "Invalid orderType.")
        in_force = _IN_FORCE.get(_text(params, "timeInForce"))
        if in_force is None:
            raise VenueReject(rejects.TIME_IN_FORCE, "Invalid timeInForce.")
        return NewOrder(client_order_id, instrument, side, price, quantity, in_force)

    def _client_id(self, params: Params, prefix: str) -> str:
        """Return the `newClientOrderId` of a request, or an unused id that starts with `prefix`."""
        name: str = params.get("newClientOrderId") or f"{prefix}-{self.exchange.events_total + 1}"
        if not is_client_order_id(name):
            raise rejects.illegal_parameter("newClientOrderId")
        return name

    def _lots_worth(self, params: Params, instrument: int, side: int, now_ms: int) -> int:
        """Convert `quoteOrderQty` to the number of lots that it buys or sells in the current book."""
        amount = _text(params, "quoteOrderQty")
        if len(amount) > 40 or not amount.replace(".", "", 1).isdecimal() or not amount.isascii():
            raise rejects.illegal_parameter("quoteOrderQty")
        left, found = self.exchange.scale.quantum.count_rounded(amount), 0
        for price, lots in self.exchange.depth(instrument, 5_000, now_ms)[1 if side == BUY else 0]:
            taken = min(lots, left // price)
            left, found = left - taken * price, found + taken
            if taken < lots:
                break
        found -= found % self.exchange.rules[instrument].order_lots
        if not found:
            raise rejects.filter_failure("NOTIONAL")
        return found

    def _cancel_all(self, params: Params, owner: int, now_ms: int) -> Any:
        orders = self.exchange.open_orders(owner, self._instrument(params))
        if not orders:
            raise rejects.unknown_order_sent()
        found = []
        for order in orders:
            cancel_id = f"cancel-{self.exchange.events_total + 1}"
            cancelled = self.exchange.cancel(owner, order.order_id, None, cancel_id, now_ms)
            found.append(self.answers.cancelled(cancelled, cancel_id))
        return found

    def _cancel(self, params: Params, owner: int, now_ms: int) -> Any:
        order_id, client_order_id = self._named(params)
        restriction = params.get("cancelRestrictions")
        if restriction is not None:
            if restriction not in ("ONLY_NEW", "ONLY_PARTIALLY_FILLED"):
                raise VenueReject(rejects.CANCEL_RESTRICTIONS, "Invalid cancelRestrictions")
            if self._order(params, owner).status != restriction.removeprefix("ONLY_"):
                raise VenueReject(rejects.CANCEL, "Order was not canceled due to cancel restrictions.")
        cancel_id = self._client_id(params, "cancel")
        order = self.exchange.cancel(owner, order_id, client_order_id, cancel_id, now_ms)
        return self.answers.cancelled(order, cancel_id)

    def _amend(self, params: Params, owner: int, now_ms: int) -> Any:
        order = self._order(params, owner)
        new_id = self._client_id(params, "amend")
        quantity = _count(params, "newQty", self.exchange.scale.lots[order.instrument], "LOT_SIZE")
        order = self.exchange.reduce(order, new_id, quantity, now_ms)
        return self.answers.amended(order, self.exchange.events_total)

    def _status(self, params: Params, owner: int, now_ms: int) -> Any:
        return self.answers.status(self._order(params, owner))

    def _open_orders(self, params: Params, owner: int, now_ms: int) -> Any:
        instrument = self._instrument(params) if "symbol" in params else None
        return [self.answers.status(order) for order in self.exchange.open_orders(owner, instrument)]

    def _recent_trades(self, params: Params, now_ms: int) -> Any:
        instrument = self._instrument(params)
        return [self.answers.public_trade(*found) for found in self.exchange.recent(instrument, limit(params))]

    def _aggregate_trades(self, params: Params, now_ms: int) -> Any:
        instrument = self._instrument(params)
        return [self.answers.aggregate_trade(*found) for found in self.exchange.recent(instrument, limit(params))]

    def _book_ticker(self, params: Params, now_ms: int) -> Any:
        instrument = self._instrument(params)
        bids, asks = self.exchange.depth(instrument, 1, now_ms)
        return self.answers.book_ticker(instrument, bids, asks)

    def _account(self, params: Params, owner: int, now_ms: int) -> Any:
        omit_zero = flag(params, "omitZeroBalances", not self.exchange.settings.as_documented)
        return self.answers.account(self.exchange.accounts[owner], now_ms, omit_zero)

    def _commission(self, params: Params, owner: int, now_ms: int) -> Any:
        return self.answers.commission_rates(self._instrument(params))

    def _order_counts(self, params: Params, owner: int, now_ms: int) -> Any:
        return [] if self.limits is None else self.limits.order_rows(now_ms)

    def _advance(self, params: Params, owner: int, now_ms: int) -> Any:
        assert self._advance_to is not None
        step = _integer(params, "step")
        if not 0 <= step <= STEP_MAX:
            raise rejects.illegal_parameter("step")
        try:
            return {"step": self._advance_to(step)}
        except ValueError as error:
            raise VenueReject(rejects.ILLEGAL_PARAMETER, f"cannot advance the replay to step {step}: {error}") from None

    def _times(self, params: Params, owner: int, now_ms: int) -> Any:
        if "sample" in params:
            return self._sampling.respond(str(params["sample"]), _integer(params, "profile", 0))
        return {"excerpts": excerpts_as_text(str(params.get("windows", "")))}

    def _exchange_info(self, params: Params, now_ms: int) -> Any:
        exchange = self.exchange
        halted = [name for i, name in enumerate(exchange.scale.instruments) if exchange.is_halted(i)]
        names = [_text(params, "symbol")] if "symbol" in params else texts(params, "symbols")
        if names is not None and not set(names) <= exchange.scale.index.keys():
            raise rejects.invalid_symbol()
        status = params.get("symbolStatus")
        if status is not None and names is not None:
            raise VenueReject(rejects.BAD_COMBINATION, "Combination of optional parameters invalid.")
        if names is None:
            names = [
                name
                for name, rules in zip(exchange.scale.instruments, exchange.rules, strict=True)
                if not rules.is_removed and status in (None, "HALT" if name in halted else rules.status)
            ]
        captions = (*self._captions, *self.active_faults())
        info = self.answers.exchange_info(now_ms, captions=captions, halted=halted, symbols=names)
        if not flag(params, "showPermissionSets", True):
            info["symbols"] = [row | {"permissionSets": []} for row in info["symbols"]]
        return info | ({} if self.limits is None else {"rateLimits": self.limits.rows()})

    def _depth(self, params: Params, now_ms: int) -> Any:
        instrument = self._instrument(params)
        levels = _integer(params, "limit", 100)
        if levels < 1:
            raise rejects.illegal_parameter("limit")
        tick, lot = self.exchange.scale.ticks[instrument], self.exchange.scale.lots[instrument]
        bids, asks = self.exchange.depth(instrument, min(levels, 5_000), now_ms)
        sides = [[[tick.text(p), lot.text(q)] for p, q in side] for side in (bids, asks)]
        return {"lastUpdateId": self.exchange.update_id, "bids": sides[0], "asks": sides[1]}

    def _order(self, params: Params, owner: int) -> VenueOrder:
        order_id, client_order_id = self._named(params)
        order = self.exchange.order(owner, order_id, client_order_id)
        if order_id is not None and params.get("origClientOrderId", order.name) != order.name:
            raise VenueReject(rejects.CLIENT_ORDER_ID, "Client order ID is not correct for this order ID.")
        return order

    def _named(self, params: Params) -> tuple[int | None, str | None]:
        self._instrument(params)
        if "orderId" in params:
            return _integer(params, "orderId"), None
        return None, _text(params, "origClientOrderId")

    def _instrument(self, params: Params) -> int:
        return instrument_of(params, self.exchange.scale)


def _parse(text: bytes) -> dict[str, Any]:
    try:
        try:
            request = msgspec.json.decode(text)
        except ValueError:
            request = json.loads(text)  # slower, but also accepts a byte order mark, NaN and lone surrogates
    except (ValueError, RecursionError):
        raise VenueReject(rejects.UNKNOWN_ERROR, "Request is not valid JSON.") from None
    if not isinstance(request, dict) or not isinstance(request.get("id"), _ID_TYPES):
        raise VenueReject(rejects.MISSING_PARAMETER, "Request must be an object with id, method and params.")
    return request


def is_new_order(text: bytes) -> bool:
    try:
        return str(_parse(text).get("method")).removeprefix("v3/") == "order.place"
    except VenueReject:
        return False


def timed_out(text: bytes) -> bytes:
    """Return the timeout response (-1007) for a request whose execution status is unknown."""
    words = "Timeout waiting for response from backend server. Send status unknown; execution status unknown."
    return as_json({"id": _parse(text).get("id"), "status": 504, "error": {"code": rejects.TIMEOUT, "msg": words}})


def error_of(reject: VenueReject, now_ms: int) -> dict[str, Any]:
    error: dict[str, Any] = {"code": reject.code, "msg": reject.message}
    if reject.retry_at_ms is not None:
        error["data"] = {"serverTime": now_ms, "retryAfter": reject.retry_at_ms}
    return error


def _trigger_ticks(params: Params, tick: DecimalScale) -> int:
    """Return the `stopPrice` of a stop order, and refuse the parameters of other order types."""
    if "trailingDelta" in params:
        raise rejects.unsupported_order("TRAILING_STOP")
    for name in ("price", "timeInForce", "quoteOrderQty"):
        if name in params:
            raise rejects.needless_parameter(name)
    trigger = _count(params, "stopPrice", tick, "PRICE_FILTER")
    if trigger < 1:
        raise rejects.filter_failure("PRICE_FILTER")
    return trigger


def _count(params: Params, name: str, scale: DecimalScale, filter_name: str) -> int:
    text = params.get(name)
    if not isinstance(text, str) or len(text) > 40 or not text.replace(".", "", 1).isdigit():
        _text(params, name)  # a missing parameter has its own error
        raise rejects.illegal_parameter(name)
    try:
        return scale.count(text)
    except ValueError:
        raise rejects.filter_failure(filter_name) from None
