"""Faults injected into the local exchange, as its clients see them. The test sets the time; there is no socket."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from core.exchanges.local.binance.api import ApiSession
from tests.support.market.tape import NOW
from tests.support.venue.rehearsal import SYMBOLS, Rehearsal

Start = Callable[..., Rehearsal]


@pytest.fixture
def start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Start]:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    started: list[Rehearsal] = []

    def begin(*faults: str) -> Rehearsal:
        started.append(Rehearsal(tmp_path, faults, monkeypatch))
        return started[-1]

    yield begin
    for each in started:
        each.close()


@pytest.mark.parametrize(
    ("status", "seconds", "has_book_events"),
    [("HALT", [0, 1, 2, 3, 4, 5], True), ("CANCEL_ONLY", [0, 1, 4, 5], True), ("BREAK", [0, 1, 4, 5], False)],
)
def test_a_halted_symbol_has_the_market_data_of_its_status(
    start: Start, status: str, seconds: list[int], has_book_events: bool
) -> None:
    exchange = start()
    exchange.follow("aaausdt@kline_1s", "bbbusdt@kline_1s", "aaausdt@depth5")
    exchange.wait(1.5)
    exchange.inject(f"halt AAAUSDT {status}")
    book, before = exchange.get("depth", symbol="AAAUSDT")["bids"], len(exchange.streamed("aaausdt@depth5"))
    exchange.wait(3)
    assert (exchange.listing()["status"], exchange.listing("BBBUSDT")["status"]) == (status, "TRADING")
    assert (exchange.buy(1), exchange.message) == (-2010, "Market is closed.")
    assert exchange.get("depth", symbol="AAAUSDT")["bids"] == book
    assert exchange.get("ticker/price", symbol="AAAUSDT")["price"] == "101.00"
    assert (len(exchange.streamed("aaausdt@depth5")) > before) is has_book_events
    assert exchange.get("exchangeInfo")["captions"][-1] == f"AAAUSDT is in status {status} (injected)"
    exchange.inject("resume AAAUSDT")
    exchange.wait(1.5)
    assert (exchange.streamed_seconds(), exchange.streamed_seconds("bbbusdt")) == (seconds, [0, 1, 2, 3, 4, 5])
    bars = {0: ("101.00", "1"), 4: ("101.04", "1"), 5: ("101.05", "1"), 6: ("101.05", "0")}
    expected = [(second, *bars.get(second, ("101.00", "0"))) for second in (*seconds, 6)]
    assert exchange.klines() == expected
    assert exchange.klines(limit=len(expected)) == expected
    trades = exchange.get("trades", symbol="AAAUSDT", limit=3)
    assert [(each["id"], each["price"]) for each in trades] == [(100, "101.00"), (101, "101.04"), (102, "101.05")]
    assert exchange.buy(1)["status"] == "FILLED"
    assert exchange.control.captions() == []


def test_open_orders_survive_a_halt_and_can_be_cancelled(start: Start) -> None:
    exchange = start()
    exchange.buy(10)
    order = {"symbol": "AAAUSDT", "side": "SELL", "type": "LIMIT", "timeInForce": "GTC", "quantity": 2}
    first, second = (exchange.signed("POST", "order", **order, price="101.03")["orderId"] for _ in range(2))
    exchange.inject("halt AAAUSDT")
    exchange.wait(10)
    assert exchange.signed("PUT", "order/amend/keepPriority", symbol="AAAUSDT", orderId=first, newQty=1) == -2010
    assert exchange.signed("DELETE", "order", symbol="AAAUSDT", orderId=first)["executedQty"] == "0"
    exchange.inject("resume AAAUSDT")
    exchange.wait(1)
    assert exchange.signed("GET", "order", symbol="AAAUSDT", orderId=second)["status"] == "FILLED"


def test_a_delisting_cancels_orders_and_a_removal_hides_the_symbol(start: Start) -> None:
    exchange = start()
    order_id = exchange.buy(1, "90.00")["orderId"]
    exchange.inject("delist AAAUSDT")
    exchange.wait(3)
    assert exchange.listing()["status"] == "BREAK"
    assert exchange.signed("GET", "order", symbol="AAAUSDT", orderId=order_id)["status"] == "CANCELED"
    assert exchange.get("depth", symbol="AAAUSDT")["asks"] == []
    assert exchange.klines(startTime=NOW + 1_000) == []
    assert exchange.get("ticker/price", symbol="AAAUSDT", symbolStatus="TRADING") == -1220
    assert [row["symbol"] for row in exchange.get("exchangeInfo", symbolStatus="BREAK")["symbols"]] == ["AAAUSDT"]
    exchange.inject("remove AAAUSDT")
    assert exchange.get("exchangeInfo", symbols='["AAAUSDT","BBBUSDT"]') == -1121
    assert (exchange.get("klines", symbol="AAAUSDT", interval="1s"), exchange.buy(1)) == (-1121, -1121)
    for rows in (exchange.get("exchangeInfo")["symbols"], exchange.get("ticker/24hr")):
        assert [row["symbol"] for row in rows] == list(SYMBOLS[1:])


def test_new_filters_apply_to_orders_books_and_later_trades(start: Start) -> None:
    exchange = start()
    resting = exchange.buy(3, "90.01")["orderId"]
    exchange.wait(2)
    for fault in ("tick AAAUSDT 0.05", "lot AAAUSDT 10", "min-value AAAUSDT 1500"):
        exchange.inject(fault)
    exchange.wait(2)
    listing = exchange.listing()
    sizes = listing["PRICE_FILTER"]["tickSize"], listing["LOT_SIZE"]["stepSize"], listing["NOTIONAL"]["minNotional"]
    assert sizes == ("0.05", "10", "1500.00")
    for quantity, price, failed in ((20, "90.01", "PRICE_FILTER"), (25, "", "LOT_SIZE"), (10, "", "NOTIONAL")):
        assert (exchange.buy(quantity, price), exchange.message) == (-1013, f"Filter failure: {failed}")
    assert exchange.klines()[:4] == [(0, "101.00", "1"), (1, "101.01", "1"), (2, "101.00", "10"), (3, "101.05", "10")]
    assert [fill["price"] for fill in exchange.buy(20)["fills"]] == ["101.10"]
    assert exchange.signed("GET", "order", symbol="AAAUSDT", orderId=resting)["status"] == "NEW"
    assert exchange.buy(1, symbol="BBBUSDT")["status"] == "FILLED"
    assert len(exchange.control.captions()) == 3


def test_a_tick_size_at_the_start_applies_to_history_and_can_become_finer(start: Start) -> None:
    exchange = start("tick AAAUSDT 0.1")
    assert {close for _, close, _ in exchange.klines(limit=9)} == {"100.90", "101.00"}
    exchange.inject("tick AAAUSDT 0.01")
    exchange.wait(2)
    assert exchange.klines()[1] == (1, "101.01", "1")


def test_late_klines_concern_one_symbol_and_lag_only_requests(start: Start) -> None:
    exchange = start()
    exchange.follow("aaausdt@kline_1s", "bbbusdt@kline_1s")
    exchange.inject("late AAAUSDT 3s")
    exchange.wait(5)
    assert (exchange.streamed_seconds(), exchange.streamed_seconds("bbbusdt")) == ([0, 1], [0, 1, 2, 3, 4])
    assert (exchange.klines()[-1][0], exchange.klines("BBBUSDT")[-1][0]) == (2, 5)
    exchange.inject("late AAAUSDT 0")
    exchange.inject("lag 4s")
    exchange.wait(1)
    assert (exchange.streamed_seconds(), exchange.klines()[-1][0]) == ([0, 1, 2, 3, 4, 5], 2)


def test_the_clock_is_skewed_from_the_start_and_never_runs_backwards(start: Start) -> None:
    exchange = start("clock-behind 2m")
    assert exchange.get("time") == {"serverTime": NOW - 120_000}
    assert exchange.buy(1, timestamp=NOW) == -1021
    assert exchange.buy(1)["transactTime"] == NOW - 120_000
    exchange.inject("clock-ahead 2s")
    assert exchange.get("time") == {"serverTime": NOW + 2_000}
    exchange.inject("clock-ahead 0")
    times = []
    for _ in range(3):
        exchange.wait(2)
        times.append(exchange.get("time")["serverTime"] - NOW)
    assert (times, exchange.control.captions()) == ([3_000, 4_000, 6_000], [])


def test_throttled_requests_are_refused_counted_and_finally_banned(start: Start) -> None:
    exchange = start()
    exchange.inject("throttle 5s")
    assert (exchange.get("ping"), exchange.headers["Retry-After"]) == (-1003, "5")
    exchange.wait(5)
    exchange.get("exchangeInfo")
    exchange.machine_ms += 60_000
    status = exchange.control.status()
    assert next((row["count"], row["peak"]) for row in status["rateLimits"]) == (0, 21)
    assert (status["refused"]["requests"], status["bans"]) == (1, 0)
    exchange.inject("throttle 5s")
    for _ in range(11):
        exchange.get("ping")
    assert exchange.control.status()["bans"] == 1


def test_symbols_must_be_written_as_binance_requires(start: Start) -> None:
    exchange = start()
    for symbol, code in (("aaausdt", -1100), ("AAA/USDT", -1100), ("A" * 51, -1100), ("ZZZUSDT", -1121)):
        assert (exchange.get("avgPrice", symbol=symbol), exchange.buy(1, symbol=symbol)) == (code, code)
    for text in ('["AAAUSDT", "BBBUSDT"]', json.dumps(["小猫USDT"]), '["aaausdt"]', "AAAUSDT"):
        assert exchange.get("exchangeInfo", symbols=text) == -1100
    request = json.dumps({"id": 1, "method": "exchangeInfo", "params": {"symbols": ["AAA/USDT"]}}).encode()
    assert json.loads(exchange.venue.api.handle(request, ApiSession(), NOW))["error"]["code"] == -1100
    assert exchange.get("exchangeInfo", symbols='["小猫USDT"]')["symbols"][0]["baseAsset"] == "小猫"
    assert exchange.buy(1, symbol="小猫USDT")["status"] == "FILLED"
    exchange.follow("AAAUSDT@kline_1s", "小猫usdt@kline_1s")
    exchange.wait(1)
    assert [event["stream"] for event in exchange.events] == ["小猫usdt@kline_1s"]
    assert exchange.last_frame.count("小猫".encode()) == 3


def test_a_bad_fault_is_explained_and_changes_nothing(start: Start) -> None:
    exchange = start()
    for fault, text in {
        "": "choose one of halt",
        "instrument AAAUSDT": "there is no fault",
        "halt": "expected `halt SYMBOL",
        "halt ZZZ": "it lists AAAUSDT",
        "halt AAAUSDT TRADING": "expected HALT",
        "tick AAAUSDT 0.001": "multiple of 0.01",
        "tick AAAUSDT 500": "above the price",
        "lot AAAUSDT nan": "invalid lot size",
        "lot AAAUSDT 1e999999999": "invalid lot size",
        "min-value AAAUSDT -5": "invalid minimum value",
        "max-stops AAAUSDT -1": "expected 0 to 999",
        "price AAAUSDT 0": "invalid price",
        "lag soon": "invalid duration",
        "clock-ahead 2d": "too long",
    }.items():
        with pytest.raises(ValueError, match=text):
            exchange.inject(fault)
    assert exchange.control.captions() == []
