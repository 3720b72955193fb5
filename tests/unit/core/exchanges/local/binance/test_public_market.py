"""The exchange as Binance Spot's documentation has it, without a socket: each answer at a time that the test says."""

from __future__ import annotations

import hmac
import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from core.exchanges.local.binance.api import ApiSession, SpotApi
from core.exchanges.local.binance.public_market import PublicMarket
from core.exchanges.local.binance.rest import RestRequest, RestServer
from core.exchanges.local.binance.streams import MarketStreams
from core.exchanges.local.exchange import Exchange
from core.exchanges.local.faults import FaultSource
from core.exchanges.local.instrument_rules import Status
from core.exchanges.local.rate_limits import LimitSettings, RateLimit, RateLimits
from core.exchanges.local.settings import AccountKind, Commission, ExchangeSettings, FeeSchedule, Injection
from core.exchanges.local.tape import Pace, Tape
from core.model.scale import MarketScale
from core.session.credentials import Credentials, load_or_create_credentials, signature
from tests.support.market.tape import NOW, panel


class Market:
    """One exchange, its clients, and the time."""

    def __init__(self, commission: Commission = Commission.RECEIVED, weights: str = "6000/1m", lag_ms: int = 0) -> None:
        self.now_ms = NOW
        tape = Tape(panel(("BTCUSDT", "BNBUSDT")), Pace(first_row=100, start_ms=NOW, bar_ms=1_000))
        settings = ExchangeSettings(
            account=AccountKind.SPOT,
            fees=FeeSchedule(1_000, 1_000),
            as_documented=True,
            commission=commission,
            price_band=5.0,
        )
        scale = MarketScale.of(["BTCUSDT", "BNBUSDT"], "0.01", "1", "USDT")
        self.exchange = Exchange(scale, settings, record_trade=tape.record)
        self.exchange.open_account(1, 10**9, NOW)
        self.exchange.advance(0, tape.closes(NOW), NOW)
        self.market = PublicMarket(self.exchange, tape, lag_ms)
        limits = RateLimits(LimitSettings((RateLimit.parse(weights),)))
        keys = {"key": (Credentials("key", "secret"), 1)}
        api = SpotApi(self.exchange, keys, market=self.market, limits=limits)
        api.histories.lag_ms = lag_ms
        self.streams = MarketStreams(self.exchange, api.answers, lambda: self.now_ms, self.market)
        self.server = RestServer(api, self.publish, FaultSource(Injection()), lambda: self.market.catch_up(self.now_ms))
        self.headers: Any = {}

    def publish(self) -> None:
        while happened := self.exchange.take_happened():
            self.streams.published(happened)

    def wait(self, ms: int) -> None:
        """Let time pass as the exchange's process does."""
        for _ in range(ms // 100):
            self.now_ms += 100
            self.market.catch_up(self.now_ms)
            self.publish()
            self.streams.beat(self.now_ms)

    def ask(self, method: str, path: str, query: str = "", body: str = "", sign: bool = False) -> Any:
        if sign:
            query += f"{'&' if query else ''}timestamp={self.now_ms}"
            query += "&signature=" + hmac.digest(b"secret", (query + body).encode(), "sha256").hex().upper()
        request = RestRequest(method, f"/api/v3/{path}", query, {"x-mbx-apikey": "key"}, body.encode())
        status, answer, self.headers = self.server.answer(request)
        found = json.loads(answer)
        return found if status == 200 else (status, found["code"])

    def order(self, side: str, quantity: int, name: str = "", **terms: str) -> Any:
        asked = {"symbol": "BTCUSDT", "side": side, "quantity": str(quantity), "type": "MARKET"} | terms
        asked |= {"newClientOrderId": name} if name else {}
        return self.ask("POST", "order", "&".join(f"{k}={v}" for k, v in asked.items()), sign=True)

    def free(self) -> dict[str, str]:
        return {row["asset"]: row["free"] for row in self.ask("GET", "account", "", sign=True)["balances"]}


class Listener:
    def __init__(self) -> None:
        self.heard: list[Any] = []

    def send(self, data: bytes) -> None:
        self.heard.append(json.loads(data))


REST = {"type": "LIMIT", "timeInForce": "GTC", "price": "90.00"}


def test_the_commission_comes_out_of_what_was_bought() -> None:
    market = Market()
    (fill,) = market.order("BUY", 1_000)["fills"]
    assert (fill["commission"], fill["commissionAsset"]) == ("1.00000000", "BTC")
    assert market.free()["BTC"] == "999.00000000"
    assert market.order("SELL", 1_000) == (400, -2010)
    (fill,) = market.order("SELL", 999)["fills"]
    assert fill["commissionAsset"] == "USDT"
    assert float(market.free()["BTC"]) == 0.0


def test_a_commission_in_bnb_costs_a_quarter_less_while_there_is_enough() -> None:
    market = Market(Commission.BNB)
    market.exchange.credit(1, "BNB", 10**8, NOW)
    (fill,) = market.order("BUY", 1_000)["fills"]
    price, bnb = float(fill["price"]), 110.99
    assert fill["commissionAsset"] == "BNB"
    assert float(fill["commission"]) == pytest.approx(1_000 * price * 0.001 * 0.75 / bnb, rel=1e-4)
    assert market.free()["BTC"] == "1000"
    (fill,) = market.order("SELL", 1_000)["fills"]
    assert fill["commissionAsset"] == "USDT", "less than this trade's commission was left"


def test_bnb_that_is_being_sold_pays_no_commission() -> None:
    market = Market(Commission.BNB)
    market.exchange.credit(1, "BNB", 10 * 10**8, NOW)
    sale = "symbol=BNBUSDT&side=SELL&type=MARKET&quantity=10"
    (fill,) = market.ask("POST", "order", sale, sign=True)["fills"]
    assert fill["commissionAsset"] == "USDT"
    assert float(market.free().get("BNB", 0)) == 0.0


def test_an_id_is_free_again_once_its_order_has_ended() -> None:
    market = Market()
    first = market.order("BUY", 10, "mine", **REST)
    assert market.order("BUY", 10, "mine", **REST) == (400, -2010)
    cancelled = market.ask("DELETE", "order", "symbol=BTCUSDT&origClientOrderId=mine&newClientOrderId=gone", sign=True)
    assert (cancelled["origClientOrderId"], cancelled["clientOrderId"]) == ("mine", "gone")
    assert market.ask("GET", "order", "symbol=BTCUSDT&origClientOrderId=mine", sign=True) == (400, -2013)
    assert market.ask("GET", "order", "symbol=BTCUSDT&origClientOrderId=gone", sign=True)["orderId"] == first["orderId"]
    again = market.order("BUY", 20, "mine", **REST)
    assert again["orderId"] != first["orderId"]
    assert market.ask("GET", "order", "symbol=BTCUSDT&origClientOrderId=mine", sign=True)["orderId"] == again["orderId"]


def test_parameters_may_be_split_and_times_may_be_microseconds() -> None:
    market = Market()
    query = f"symbol=BTCUSDT&side=BUY&timestamp={market.now_ms}123&recvWindow=5000.123"
    body = "type=MARKET&quantity=5&side=SELL"
    signature = hmac.digest(b"secret", (query + body).encode(), "sha256").hex()
    placed = market.ask("POST", "order", query, f"{body}&signature={signature}")
    assert (placed["status"], placed["side"]) == ("FILLED", "BUY"), "the query string wins"


def test_klines_of_history_and_stream_are_the_same_and_none_is_missing() -> None:
    market, listener = Market(), Listener()
    market.wait(100)
    market.streams.opened(listener, "/stream", "streams=btcusdt@kline_1s/btcusdt@kline_1m")
    market.wait(4_900)
    closed = [e["data"] for e in listener.heard if e["stream"] == "btcusdt@kline_1s"]
    assert [event["E"] - event["k"]["T"] for event in closed] == [1] * 5
    told = market.ask("GET", "klines", f"symbol=BTCUSDT&interval=1s&startTime={NOW}&endTime={NOW + 4_999}")
    fields = ("t", "o", "h", "l", "c", "v", "T", "q", "n", "V", "Q")
    assert [[event["k"][name] for name in fields] for event in closed] == [row[:-1] for row in told]
    running = [e["data"]["k"] for e in listener.heard if e["stream"] == "btcusdt@kline_1m"]
    assert [kline["x"] for kline in running] == [False] * 2
    assert running[-1]["c"] == told[-2][4]


@pytest.mark.parametrize("change", [{}, {"status": Status.HALT}, {"order_ticks": 30}])
def test_a_kline_includes_what_happened_just_before_its_close(change) -> None:
    market, listener = Market(), Listener()
    market.streams.opened(listener, "/ws/btcusdt@kline_1s", "")
    market.wait(900)
    if change:
        market.market.change_rules(0, replace(market.exchange.rules[0], **change))
    else:
        market.order("BUY", 10)
    market.wait(100)
    expected = market.market.stream_kline(0, "1s", NOW, NOW + 1_000, NOW + 1_000)
    assert expected != Market().market.stream_kline(0, "1s", NOW, NOW + 1_000, NOW + 1_000)
    assert [event["k"] for event in listener.heard] == [expected]


def test_after_a_suspend_only_the_latest_klines_are_published_and_the_history_has_the_rest() -> None:
    market = Market()
    listener = Listener()
    market.streams.opened(listener, "/ws/btcusdt@kline_1s", "")
    market.wait(900)
    market.now_ms += 3_600_000
    market.wait(100)
    assert [event["k"]["t"] for event in listener.heard] == list(range(market.now_ms - 10_000, market.now_ms, 1_000))
    history = market.ask("GET", "klines", f"symbol=BTCUSDT&interval=1s&startTime={NOW}&limit=3")
    assert [row[0] for row in history] == [NOW, NOW + 1_000, NOW + 2_000]


def test_after_a_suspend_only_the_latest_trades_are_published() -> None:
    market = Market()
    listener = Listener()
    market.streams.opened(listener, "/ws/btcusdt@trade", "")
    market.wait(900)
    listener.heard.clear()
    market.now_ms += 3_600_000
    market.wait(100)
    assert min(event["T"] for event in listener.heard) >= market.now_ms - 10_000


def test_klines_by_time_and_by_number() -> None:
    market = Market()
    newest = market.ask("GET", "klines", "symbol=BTCUSDT&interval=1s&limit=3")
    assert [row[0] for row in newest] == [NOW - 2_000, NOW - 1_000, NOW]
    assert newest[-1][5] == "0", "nothing has traded yet in the running one"
    oldest = market.ask("GET", "klines", "symbol=BTCUSDT&interval=1s&startTime=0&limit=2")
    assert oldest[0][0] == NOW - 100_000, "the recording begins there"
    assert len(market.ask("GET", "klines", "symbol=BTCUSDT&interval=1s&limit=1000")) == 101
    assert market.ask("GET", "klines", "symbol=BTCUSDT&interval=2s") == (400, -1120)
    assert market.ask("GET", "klines", f"symbol=BTCUSDT&interval=1s&startTime={NOW + 1}") == []


def test_an_order_that_rests_is_filled_where_the_price_only_passed_it() -> None:
    market = Market()
    market.order("BUY", 10)
    rest = market.order("SELL", 9, type="LIMIT", timeInForce="GTC", price="101.05")
    assert rest["status"] == "NEW"
    market.now_ms += 20_000
    status = market.ask("GET", "order", f"symbol=BTCUSDT&orderId={rest['orderId']}", sign=True)
    assert status["status"] == "FILLED"
    mine = market.ask("GET", "myTrades", "symbol=BTCUSDT", sign=True)
    assert (mine[-1]["isMaker"], mine[-1]["price"]) == (True, "101.05")
    public = market.ask("GET", "historicalTrades", f"symbol=BTCUSDT&fromId={mine[-1]['id']}&limit=1")
    assert (public[0]["qty"], public[0]["isBuyerMaker"]) == ("9", False)


def test_depth_differences_lead_from_a_snapshot_to_the_book() -> None:
    market, listener = Market(), Listener()
    market.streams.opened(listener, "/ws/btcusdt@depth@100ms", "")
    market.wait(1_000)
    book = market.ask("GET", "depth", "symbol=BTCUSDT&limit=5000")
    sides = {"b": dict(book["bids"]), "a": dict(book["asks"])}
    heard = len(listener.heard)
    market.order("BUY", 50, **REST)
    market.wait(3_000)
    last = listener.heard[heard - 1]["u"]
    for event in listener.heard[heard:]:
        assert event["U"] == last + 1
        last = event["u"]
        for side in ("b", "a"):
            sides[side] = {p: q for p, q in (sides[side] | dict(event[side])).items() if float(q)}
    now = market.ask("GET", "depth", "symbol=BTCUSDT&limit=5000")
    assert (sides["b"], sides["a"]) == (dict(now["bids"]), dict(now["asks"]))


def test_too_much_weight_is_refused_with_the_time_to_come_back() -> None:
    market = Market(weights="25/10s")
    market.ask("GET", "exchangeInfo")
    assert market.headers["X-MBX-USED-WEIGHT-10S"] == "20"
    assert market.ask("GET", "exchangeInfo") == (429, -1003)
    market.now_ms += (int(market.headers["Retry-After"])) * 1_000
    assert market.ask("GET", "time")["serverTime"] == market.now_ms


def test_a_history_that_lags_knows_nothing_of_the_last_moment() -> None:
    market = Market(lag_ms=300)
    placed = market.order("BUY", 10)
    assert market.ask("GET", "order", f"symbol=BTCUSDT&orderId={placed['orderId']}", sign=True)["status"] == "FILLED"
    mine = lambda: len(market.ask("GET", "myTrades", "symbol=BTCUSDT", sign=True))  # noqa: E731
    assert mine() == 0
    market.now_ms += 300
    assert mine() == 1


def test_rest_lists_only_the_kinds_of_rate_limits_that_binance_lists_there() -> None:
    kinds = {row["rateLimitType"] for row in Market().ask("GET", "exchangeInfo")["rateLimits"]}
    assert kinds == {"REQUEST_WEIGHT", "ORDERS", "RAW_REQUESTS"}


def test_filters_and_status_are_told_and_kept() -> None:
    market = Market()
    (row,) = market.ask("GET", "exchangeInfo", 'symbols=["BNBUSDT"]')["symbols"]
    assert (row["baseAsset"], row["quoteAsset"]) == ("BNB", "USDT")
    assert {"PERCENT_PRICE_BY_SIDE", "MARKET_LOT_SIZE", "NOTIONAL"} <= {f["filterType"] for f in row["filters"]}
    assert market.order("BUY", 1, **(REST | {"price": "1.00"})) == (400, -1013)
    assert market.ask("POST", "order/test", "symbol=BTCUSDT&side=BUY&type=MARKET&quantity=1", sign=True) == {}
    assert market.order("BUY", 100, icebergQty="10", **REST) == (400, -2010), "taken as a plain order it would show all"
    assert market.ask("GET", "openOrders", "", sign=True) == []
    assert market.ask("GET", "exchangeInfo", "symbol=NONE") == (400, -1121)


@pytest.mark.parametrize(
    ("request_", "answer"),
    [
        ({"method": "LIST_SUBSCRIPTIONS"}, {"result": ["btcusdt@trade"]}),
        ({"method": "GET_PROPERTY", "params": ["combined"]}, {"result": False}),
        ({"method": "SET_PROPERTY", "params": ["combined", 5]}, {"error": {"code": 1}}),
        ({"method": "SET_PROPERTY", "params": ["other", True]}, {"error": {"code": 0}}),
        ({"method": "SUBSCRIBE", "params": ["btcusdt@kline_7s"]}, {"error": {"code": 2}}),
        ({"method": "SUBSCRIBE", "params": ["!miniTicker@arr", "bnbusdt@ticker_4h"]}, {"result": None}),
        ({"params": []}, {"error": {"code": 2}}),
    ],
)
def test_requests_on_a_stream(request_: dict[str, Any], answer: dict[str, Any]) -> None:
    market, listener = Market(), Listener()
    market.streams.opened(listener, "/ws/btcusdt@trade", "")
    found = json.loads(market.streams.message(listener, json.dumps(request_ | {"id": 1}).encode()))
    if "error" in answer:
        assert found["error"]["code"] == answer["error"]["code"]
    else:
        assert found == answer | {"id": 1}


def test_every_kind_of_stream_says_something_within_two_seconds() -> None:
    market = Market()
    names = ["trade", "aggTrade", "bookTicker", "depth", "depth5", "depth20@100ms", "miniTicker", "ticker", "ticker_1h"]
    names = [f"btcusdt@{name}" for name in (*names, "avgPrice", "kline_1s", "kline_5m", "kline_1M@+08:00")]
    names += ["!miniTicker@arr", "!ticker_1d@arr"]
    heard = Listener()
    market.streams.opened(heard, "/stream", f"streams={'/'.join(names)}")
    market.wait(2_100)
    assert {event["stream"] for event in heard.heard} == set(names)
    market.streams.announce_shutdown(market.now_ms)
    assert heard.heard[-1]["data"]["e"] == "serverShutdown"


def test_who_logs_on_with_an_ed25519_key_signs_nothing_more(tmp_path: Path) -> None:
    market = Market()
    keys = load_or_create_credentials(tmp_path / "key.json", ed25519=True)
    api = SpotApi(market.exchange, {keys.api_key: (keys, 1), "shared": (Credentials("shared", "secret"), 1)})
    session = ApiSession(opened_ms=NOW)

    def ask(method: str, params: dict[str, Any], *, secret: str = "") -> Any:
        params = {"timestamp": NOW} | params
        params |= {"signature": signature(secret, params)} if secret else {}
        request = json.dumps({"id": 1, "method": method, "params": params})
        answer = json.loads(api.handle(request.encode(), session, NOW))
        return answer.get("result", answer.get("error", {}).get("code"))

    assert ask("session.logon", {"apiKey": "shared"}, secret="secret") == -1020
    assert ask("session.logon", {"apiKey": keys.api_key, "signature": "AAAA"}) == -1022
    assert ask("account.status", {}) == -1102
    assert ask("session.logon", {"apiKey": keys.api_key}, secret=keys.secret)["authorizedSince"] == NOW
    assert ask("account.status", {})["canTrade"] is True
    assert ask("userDataStream.subscribe", {}) == {"subscriptionId": 0}
    assert ask("session.status", {})["userDataStream"] is True
    assert ask("session.logout", {})["apiKey"] is None
    assert ask("account.status", {}) == -1102


def test_orders_and_cancels_have_a_weight_only_if_they_fail() -> None:
    market = Market(weights="2/10s")
    price = market.exchange.scale.ticks[0].text(market.exchange.depth(0, 1, NOW)[0][0][0] - 5)
    for at in range(4):
        assert market.order("BUY", 1, f"a{at}", type="LIMIT", timeInForce="GTC", price=price)["status"] == "NEW"
        path, name = ("order", f"&origClientOrderId=a{at}") if at % 2 else ("openOrders", "")
        market.ask("DELETE", path, f"symbol=BTCUSDT{name}", sign=True)
        assert market.headers["X-MBX-USED-WEIGHT-10S"] == "0"
    assert market.ask("DELETE", "order", "symbol=BTCUSDT&origClientOrderId=b", sign=True) == (400, -2011)
    assert market.headers["X-MBX-USED-WEIGHT-10S"] == "1"


def test_the_reported_discount_is_the_share_of_the_commission_that_is_paid() -> None:
    rates = Market(Commission.BNB).ask("GET", "account/commission", "symbol=BTCUSDT", sign=True)
    assert rates["discount"]["discount"] == "0.75000000"
