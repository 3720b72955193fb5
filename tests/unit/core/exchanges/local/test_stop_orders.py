"""Stop orders at the local exchange, which triggers on trades, and at a replaying venue, which triggers on bars."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgpack
import numpy as np
import pytest

from core.commands.backtest.broker import Broker, Order
from core.exchanges.local.account import VenueOrder
from core.exchanges.local.archive import pack_order, unpack_order
from core.exchanges.local.events import OrderAccepted, StepAdvanced, Traded, unpack_events
from core.exchanges.local.journal import TRADER, read_events
from core.exchanges.local.order_book import BUY, SELL, NewOrder
from core.exchanges.local.process import Venue, _paper
from core.exchanges.local.recorded import ReplayedPrices
from core.exchanges.local.rejects import VenueReject
from core.exchanges.local.settings import ExchangeSettings, Halt, VenueSettings
from core.exchanges.protocols.api_path import PATH
from core.market.events import MarketData, PanelEvents
from core.model.orders import TimeInForce
from core.model.scale import scale_of
from core.model.state.portfolio import Portfolio
from core.session.credentials import signature
from core.session.settings import Settings
from tests.support.market.tape import NOW, ROWS, panel
from tests.support.venue.exchange_session import keys_of
from tests.support.venue.rehearsal import Rehearsal

SYMBOL = "AAAUSDT"
FLAT = panel((SYMBOL,))
FIRST_ROW = FLAT.layout.first_trading_row
DIP = (99, 112, 94, 111)
OUT_OF_RANGE = "EXECUTION_RULE_PRICE_RANGE_EXCEEDED"


def market(bars: dict[int, tuple[int, int, int, int]]) -> MarketData:
    """Return a market at 100, except for the open, high, low and close of the rows in `bars`."""
    prices = np.full((ROWS, 1, 4), 10_000, np.int64)
    for row, bar in bars.items():
        prices[row, 0] = np.array(bar) * 100
    closes = prices[:, :, 3].copy()
    prices[:, :, 3] = 10  # the volume
    return replace(FLAT, events=PanelEvents(closes, prices))


class Connection:
    """A WebSocket API connection with a user stream, without a socket."""

    requested_path = PATH
    requested_query = ""

    def __init__(self, venue: Venue) -> None:
        self._venue = venue
        self.received: list[Any] = []
        venue.server.opened(self)
        self.request("userDataStream.subscribe.signature", omitResponded=True)
        self.received.clear()

    def request(self, method: str, **params: Any) -> None:
        keys = keys_of(self._venue)
        params |= {"apiKey": keys.api_key, "timestamp": self._venue.now_ms()}
        params["signature"] = signature(keys.secret, params)
        self._venue.server.message(self, json.dumps({"id": 1, "method": method, "params": params}).encode())
        self._venue.server.drained(self)

    def send(self, data: bytes) -> None:
        self.received.append(json.loads(data))

    def abort(self, reason: str) -> None:
        pytest.fail(reason)


# The local exchange


@pytest.fixture
def local(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Rehearsal]:
    """An exchange whose account holds 100 AAA. The price is 100, and dips in the third second and in the fourth."""
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    data = market({102: DIP, 103: (100, 100, 80, 100)})
    with closing(Rehearsal(tmp_path, ("deposit AAA 100",), monkeypatch, data)) as exchange:
        yield exchange


def stop(local: Rehearsal, trigger: str = "95", **changes: Any) -> Any:
    terms = {"symbol": SYMBOL, "side": "SELL", "type": "STOP_LOSS", "quantity": 10, "stopPrice": trigger}
    return local.signed("POST", "order", **terms | changes)


def status(local: Rehearsal, placed: Any) -> Any:
    return local.signed("GET", "order", symbol=SYMBOL, orderId=placed["orderId"])


def locked(local: Rehearsal) -> dict[str, float]:
    rows = local.signed("GET", "account")["balances"]
    return {row["asset"]: float(row["locked"]) for row in rows if float(row["locked"])}


def fill_prices(local: Rehearsal) -> list[str]:
    return [row["price"] for row in local.signed("GET", "myTrades", symbol=SYMBOL)]


def test_a_stop_locks_its_coins_outside_the_book_until_it_is_cancelled(local: Rehearsal) -> None:
    asks = local.get("depth", symbol=SYMBOL)["asks"]
    placed = stop(local, quantity=100)
    assert set(placed) == {"symbol", "orderId", "orderListId", "clientOrderId", "transactTime"}
    (row,) = local.signed("GET", "openOrders")
    expected = {"type": "STOP_LOSS", "status": "NEW", "stopPrice": "95.00", "isWorking": False, "workingTime": -1}
    assert expected.items() <= row.items()
    assert local.get("depth", symbol=SYMBOL)["asks"] == asks
    assert locked(local) == {"AAA": 100}
    assert local.signed("POST", "order", symbol=SYMBOL, side="SELL", type="MARKET", quantity=1) == -2010

    cancelled = local.signed("DELETE", "order", symbol=SYMBOL, orderId=placed["orderId"])
    assert (cancelled["status"], cancelled["stopPrice"]) == ("CANCELED", "95.00")
    local.wait(5)
    assert (locked(local), fill_prices(local)) == ({}, [])


@pytest.mark.parametrize(
    ("changes", "code", "message"),
    [
        ({"stopPrice": "100"}, -2010, "Order would trigger immediately."),
        ({"side": "BUY"}, -2010, "Order would trigger immediately."),
        ({"stopPrice": "95.001"}, -1013, "PRICE_FILTER"),
        ({"stopPrice": "0"}, -1013, "PRICE_FILTER"),
        ({"stopPrice": "0.49"}, -1013, "NOTIONAL"),
        ({"stopPrice": ""}, -1102, "'stopPrice'"),
        ({"quantity": 101}, -2010, "insufficient balance"),
        ({"price": "94"}, -1106, "'price'"),
        ({"type": "MARKET"}, -1106, "'stopPrice'"),
        ({"trailingDelta": 100}, -2010, "Trailing stop orders are not supported"),
    ],
)
def test_a_bad_stop_is_refused(local: Rehearsal, changes: dict[str, Any], code: int, message: str) -> None:
    assert stop(local, **changes) == code
    assert message in local.message
    assert local.signed("GET", "allOrders", symbol=SYMBOL) == []


def test_a_price_floor_binds_triggers_and_limit_sales_but_no_purchase(local: Rehearsal) -> None:
    exchange = local.venue.exchange
    exchange.settings = replace(exchange.settings, price_floor=0.8)
    limit = {"symbol": SYMBOL, "type": "LIMIT", "timeInForce": "GTC", "quantity": 1, "price": "79.99"}
    assert stop(local, "79.99") == local.signed("POST", "order", side="SELL", **limit) == -1013
    assert "PERCENT_PRICE_BY_SIDE" in local.message
    assert "orderId" in stop(local, "80")
    assert "orderId" in local.signed("POST", "order", side="BUY", **limit)


def test_a_fault_limits_or_removes_stop_orders(local: Rehearsal) -> None:
    def order_types() -> list[str]:
        return local.get("exchangeInfo")["symbols"][0]["orderTypes"]

    assert "STOP_LOSS" in order_types()
    assert local.listing()["MAX_NUM_ALGO_ORDERS"]["maxNumAlgoOrders"] == 5
    local.inject("max-stops AAAUSDT 1")
    placed = stop(local)
    assert (stop(local), local.message) == (-2010, "Filter failure: MAX_NUM_ALGO_ORDERS")
    terms = {"symbol": SYMBOL, "side": "SELL", "type": "STOP_LOSS", "quantity": 10, "stopPrice": "95"}
    assert local.signed("POST", "order/test", **terms) == {}, "only the matching engine counts orders"
    local.inject("max-stops AAAUSDT 0")
    assert (stop(local), local.message) == (-2010, "Stop loss orders are not supported for this symbol.")
    assert "STOP_LOSS" not in order_types()
    assert local.control.captions() == ["AAAUSDT has no stop orders (injected)"]
    assert status(local, placed)["status"] == "NEW"


def test_each_stop_fills_at_the_first_trade_that_reaches_it_however_late_the_exchange_looks(local: Rehearsal) -> None:
    too_deep = stop(local, "80")
    stop(local, "95")
    stop(local, "105", side="BUY")
    untouched = stop(local, "70")
    assert locked(local) == {"AAA": 30, "USDT": 1_050}
    local.machine_ms += 6_000
    assert fill_prices(local) == ["93.99", "112.02"]
    assert status(local, too_deep)["expiryReason"] == OUT_OF_RANGE
    assert status(local, untouched)["status"] == "NEW"
    assert local.signed("GET", "rateLimit/order")[0]["count"] == 2, "each unfilled order counts"


def test_an_injected_price_is_a_public_trade_that_holds_until_the_next(local: Rehearsal) -> None:
    stop(local)
    local.inject("price AAAUSDT 95.01")
    assert fill_prices(local) == []
    local.inject("price AAAUSDT 95")
    assert fill_prices(local) == ["94.99"]
    local.inject("price AAAUSDT 90")
    local.wait(0.5)
    assert local.get("ticker/bookTicker", symbol=SYMBOL)["bidPrice"] == "89.99"
    assert local.control.captions() == ["AAAUSDT price is 90.00 until its next recorded trade (injected)"]
    local.wait(0.5)
    assert local.get("ticker/price", symbol=SYMBOL)["price"] == "100.00"
    assert local.get("klines", symbol=SYMBOL, interval="1s", startTime=NOW)[0][3:5] == ["90.00", "100.00"]
    assert local.control.captions() == []


def test_a_sale_triggers_a_stop_whose_trades_trigger_the_next_and_a_remainder_expires(local: Rehearsal) -> None:
    local.inject("deposit AAA 30000")
    depth = sum(int(lots) for _, lots in local.get("depth", symbol=SYMBOL)["bids"])
    second = stop(local, "99.98", quantity=20_000)
    first = stop(local, "99.99", quantity=3_000)
    local.signed("POST", "order", symbol=SYMBOL, side="SELL", type="MARKET", quantity=1)
    assert status(local, first)["status"] == "FILLED"
    ended = status(local, second)
    assert (ended["status"], int(ended["executedQty"]), ended["workingTime"]) == ("EXPIRED", depth - 3_001, NOW)
    assert locked(local) == {}


def test_a_purchase_that_a_gap_makes_unaffordable_expires(local: Rehearsal) -> None:
    placed = stop(local, "105", side="BUY", quantity=9_000)
    local.inject("price AAAUSDT 120")
    assert (status(local, placed)["status"], fill_prices(local), locked(local)) == ("EXPIRED", [], {})


def test_an_amended_stop_sells_its_new_quantity(local: Rehearsal) -> None:
    placed = stop(local)
    local.signed("PUT", "order/amend/keepPriority", symbol=SYMBOL, orderId=placed["orderId"], newQty=4)
    local.wait(3)
    assert status(local, placed)["executedQty"] == "4"


def test_an_order_is_amended_ten_times_at_most_even_across_a_restart(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    with closing(Rehearsal(tmp_path, ("deposit AAA 100",), monkeypatch, FLAT)) as local:
        assert local.listing()["MAX_NUM_ORDER_AMENDS"]["maxNumOrderAmends"] == 10
        placed = stop(local, "50", quantity=20)
        named = {"symbol": SYMBOL, "orderId": placed["orderId"]}
        for quantity in range(19, 9, -1):
            assert "amendedOrder" in local.signed("PUT", "order/amend/keepPriority", newQty=quantity, **named)
    with closing(Rehearsal(tmp_path, (), monkeypatch, FLAT)) as restarted:
        assert restarted.signed("PUT", "order/amend/keepPriority", newQty=9, **named) == -2038
        assert restarted.message == "Filter failure: MAX_NUM_ORDER_AMENDS"
        assert status(restarted, placed)["origQty"] == "10"


@pytest.mark.parametrize(
    "terms",
    [{"type": "MARKET"}, *({"type": "LIMIT", "price": "80", "timeInForce": each} for each in ("GTC", "IOC", "FOK"))],
)
def test_after_a_sudden_fall_sales_expire_until_the_average_price_has_followed(local: Rehearsal, terms) -> None:
    def sell() -> Any:
        return local.signed("POST", "order", symbol=SYMBOL, side="SELL", quantity=1, **terms)

    placed = stop(local)
    local.inject("price AAAUSDT 84")
    for order in (status(local, placed), sell()):
        assert (order["status"], order["executedQty"], order["expiryReason"]) == ("EXPIRED", "0", OUT_OF_RANGE)
    assert local.buy(1)["status"] == "FILLED"
    local.wait(0.5)
    assert sell()["status"] == "FILLED"


def test_a_halt_keeps_a_stop_and_a_delisting_cancels_it(local: Rehearsal) -> None:
    placed = stop(local)
    local.inject("halt AAAUSDT")
    with pytest.raises(ValueError, match="resume it first"):
        local.inject("price AAAUSDT 90")
    local.wait(5)
    local.inject("resume AAAUSDT")
    local.wait(1)
    assert status(local, placed)["status"] == "NEW"
    local.inject("delist AAAUSDT")
    assert status(local, placed)["status"] == "CANCELED"


# A venue that replays a recording


@contextmanager
def replaying(folder: Path, data: MarketData, **rules: Any) -> Iterator[Venue]:
    settings = VenueSettings(folder, folder / "keys.json", exchange=ExchangeSettings(**rules))
    venue = Venue(settings, scale_of(data.spec), ReplayedPrices(data))
    with closing(venue.journal), closing(venue.archive):
        yield venue
        venue.server.publish()


def place(venue: Venue, side: int = SELL, trigger: int = 95, lots: int = 10) -> VenueOrder:
    new = NewOrder("ts-a", 0, side, 0, lots, TimeInForce.IOC, trigger * 100)
    return venue.exchange.place(TRADER, new, NOW)[0]


def journalled_fills(venue: Venue) -> list[tuple[int, int, int, int]]:
    """Return the step, price, lots and fee of each fill."""
    fills = []
    for event in read_events(venue.journal.path):
        if isinstance(event, StepAdvanced):
            step = event.step
        elif isinstance(event, Traded):
            fills.append((step, event.price_ticks, event.quantity_lots, event.fee_quanta))
    return fills


@pytest.mark.parametrize("last_step", [1, 1 << 50])
@pytest.mark.parametrize(
    ("side", "trigger", "bar", "price"),
    [(SELL, 95, DIP, 95), (SELL, 95, (90, 97, 88, 96), 90), (BUY, 105, DIP, 105), (SELL, 101, DIP, 99)],
    ids=["low", "gap", "short", "beyond the close"],
)
def test_a_bar_fills_a_stop_as_in_a_backtest(
    tmp_path: Path, side: int, trigger: int, bar: Any, price: int, last_step: int
) -> None:
    data = market({FIRST_ROW: (100, 120, 80, 100), FIRST_ROW + 1: bar})
    with replaying(tmp_path, data) as venue:
        place(venue, side, trigger, lots=20_000)
        assert venue.advance_to(last_step) == last_step
        assert venue.exchange.order(TRADER, None, "ts-a").status == "EXPIRED"
    broker = Broker(data.spec, ExchangeSettings(), Portfolio(1, 10**8))
    fills = broker.fill(Order(1, 0, side, 20_000, 0), price * 100)
    assert journalled_fills(venue) == [(1, each.price, each.quantity, each.fee) for each in fills]


def test_a_halted_or_missing_bar_triggers_nothing(tmp_path: Path) -> None:
    causes = np.zeros((ROWS, 1), np.int8)
    causes[FIRST_ROW + 2] = 1
    data = replace(market({FIRST_ROW + step: DIP for step in (1, 2, 3)}), causes=causes)
    with replaying(tmp_path, data, halts=(Halt(0, 0, 1),)) as venue:
        place(venue)
        venue.advance_to(5)
    assert journalled_fills(venue) == [(3, 9_499, 10, 95)]


def test_the_user_stream_reports_a_fill_before_the_response_to_the_advance(tmp_path: Path) -> None:
    async def exchange_messages(venue: Venue) -> list[Any]:
        link = Connection(venue)
        link.request("order.place", symbol=SYMBOL, side="SELL", type="STOP_LOSS", quantity="10", stopPrice="95")
        link.request("replay.advance", step=1)
        return link.received

    with replaying(tmp_path, market({FIRST_ROW + 1: DIP})) as venue:
        accepted, _, filled, advanced = asyncio.run(exchange_messages(venue))
    assert {"x": "NEW", "o": "STOP_LOSS", "P": "95.00", "w": False}.items() <= accepted["event"].items()
    assert "W" not in accepted["event"]
    fill = filled["event"]
    assert {"x": "TRADE", "X": "FILLED", "o": "STOP_LOSS", "m": False, "W": fill["T"]}.items() <= fill.items()
    assert advanced["result"] == {"step": 1}


@pytest.mark.parametrize("has_checkpoint", [False, True])
def test_a_stop_survives_restarts_and_fills_once(tmp_path: Path, has_checkpoint: bool) -> None:
    data = market({FIRST_ROW + 2: DIP, FIRST_ROW + 3: DIP})
    for step, expected in enumerate(("NEW", "NEW", "FILLED", "FILLED")):
        with replaying(tmp_path, data) as venue:
            venue.advance_to(step)
            assert place(venue).status == expected, "a repeated request returns the first order"
            with pytest.raises(VenueReject, match="Duplicate"):
                place(venue, trigger=94)
            venue.server.publish()
            if has_checkpoint:
                venue.exchange.checkpoint(venue.journal.position)
    assert journalled_fills(venue) == [(2, 9_499, 10, 95)]


def test_a_paper_venue_offers_no_stop_orders(tmp_path: Path) -> None:
    fees = SimpleNamespace(maker_ppm=0, taker_ppm=0)
    assert _paper(VenueSettings(tmp_path, tmp_path), Settings(), fees).exchange.stop_orders_max == 0


def test_the_rows_of_earlier_releases_are_ordinary_orders() -> None:
    fields = (3, 12, 1, "tt-a", 1, 0, 1, 101, 5, "IOC", 0)
    stored = msgpack.packb([(2, *fields)])
    assert unpack_events(stored) == [OrderAccepted(*fields, trigger_ticks=0)]
    archived = (1, "tt-a", 1, 0, 1, 101, 5, "GTC", 0, 12, 12, "NEW", 0, 0, 0, (), "")
    assert pack_order(unpack_order(archived)) == (*archived, 0, 0, False, False)
