"""Every exchange that is supported by ccxt, without a connection: order, question, reconnect, cancel, by our id."""

from __future__ import annotations

import asyncio
import threading
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

import pytest

pytest.importorskip("ccxt.pro", reason="ccxt is not installed here")

import ccxt.pro

from core.exchanges.connectors.ccxt.connector import CcxtConnector
from core.exchanges.connectors.ccxt.exchange import CcxtVenue, new_exchange
from core.exchanges.connectors.ccxt.order_ids import WAYS, id_there, ways_of
from core.exchanges.connectors.connector import ConnectorError, Refusal, VenueUpdate
from core.exchanges.connectors.live_venue import venue_address
from core.exchanges.connectors.settings import GatewaySettings
from core.model.orders import TimeInForce
from core.model.records import OrderState as S
from core.session.settings import ConfigError, load_settings
from tests.support.gateway.ccxt_offline import (
    EXCHANGES,
    KEYS,
    PAGE,
    SCALE,
    Heard,
    _market,
    answer,
    offline,
    request,
    table,
)
from tests.support.waiting import TIMEOUT_S

ORDER = request()


@pytest.mark.slow
@pytest.mark.parametrize("name", EXCHANGES)
def test_an_order_is_placed_found_met_again_after_a_restart_and_cancelled(name: str) -> None:
    async def work() -> None:
        with offline(name, ORDER) as (exchange, make):
            first = make()
            await first.connect(Heard())
            placed = await answer(lambda told: first.place(first.encode(ORDER), told))
            assert isinstance(placed, VenueUpdate), placed
            assert (placed.client_order_id, placed.state) == (ORDER.client_order_id, S.ACCEPTED)
            found = await first.query(ORDER)
            assert found is not None
            assert (found.client_order_id, found.state, found.cumulative_quantity) == (
                ORDER.client_order_id,
                S.ACCEPTED,
                0,
            )
            await first.close()

            again = make()
            await again.connect(Heard())
            assert len(exchange.streams) == 2, "its orders are watched anew"
            again.expect([ORDER.client_order_id])
            assert [update.client_order_id for update in await again.open_orders()] == [ORDER.client_order_id]
            cancelled = await answer(lambda told: again.cancel(ORDER, told))
            assert isinstance(cancelled, VenueUpdate), cancelled
            assert (cancelled.client_order_id, cancelled.state) == (ORDER.client_order_id, S.CANCELLED)
            await again.close()

    asyncio.run(work())


def test_trades_of_all_instruments_are_asked_for_once_where_one_question_tells_them() -> None:
    async def work() -> None:
        with offline("okx", ORDER) as (exchange, make):
            connector = make()
            await connector.connect(Heard())
            exchange.sent.clear()
            assert await asyncio.gather(*(connector.trades_after(0, 0) for _ in range(5))) == [[]] * 5
            assert len(exchange.sent) == 1
            await connector.close()

    asyncio.run(work())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "in_force", "words"),
    [
        ("kraken", TimeInForce.IOC, {"timeinforce": "IOC"}),
    ],
)
def test_how_long_an_order_stands_is_said_in_the_exchanges_words(
    name: str, in_force: TimeInForce, words: dict[str, str]
) -> None:
    async def work() -> None:
        order = request(in_force=in_force)
        with offline(name, order) as (exchange, make):
            connector = make()
            await connector.connect(Heard())
            await answer(lambda told: connector.place(connector.encode(order), told))
            sent = dict(parse_qsl(exchange.sent[0][2]))
            assert words.items() <= sent.items()
            assert "timeInForce" not in sent
            await connector.close()

    asyncio.run(work())


def test_an_order_that_an_exchange_does_not_have_is_refused_unsent() -> None:
    async def work() -> None:
        order = request(in_force=TimeInForce.FOK)
        with offline("whitebit", order) as (exchange, make):
            connector = make()
            await connector.connect(Heard())
            exchange.sent.clear()
            refused = await answer(lambda told: connector.place(connector.encode(order), told))
            assert refused == Refusal(0, "whitebit has no FOK orders")
            assert exchange.sent == []
            await connector.close()

    asyncio.run(work())


@pytest.mark.parametrize("name", WAYS)
def test_an_id_keeps_to_the_exchanges_form_and_stays_the_same(name: str) -> None:
    ways, others = WAYS[name], {id_there(WAYS[name], f"tt-{i:032}") for i in range(100)}
    there = id_there(ways, ORDER.client_order_id)
    assert there == id_there(ways, there), "an order that is known by its name there alone can be cancelled"
    assert len(there) <= ways.id_length_max
    assert there.startswith(ways.id_prefix)
    assert len({there, *others}) == 101 or ways.id_length_max < 35


@pytest.mark.parametrize(
    ("address", "why"),
    [
        ("upbit", "ccxt cannot look up its orders by client order id"),
        ("binanceus", "ccxt opens its order stream at another exchange"),
        ("somewhere", "has not been verified"),
        ("kraken:sandbox", "kraken has no sandbox in ccxt; these exchanges have a sandbox: binance"),
    ],
)
def test_what_is_not_supported_is_refused_by_name_and_reason(address: str, why: str) -> None:
    with pytest.raises(ConfigError, match=why):
        venue_address(load_settings(gateway_protocol="ccxt", venue_address=address))


@pytest.mark.slow
@pytest.mark.parametrize("name", WAYS)
def test_a_sandbox_is_there_where_we_say_so(name: str, tmp_path: Path) -> None:
    if name == "kucoineu" and not hasattr(ccxt.pro, name):  # ccxt 4.5.64 has it, 4.5.98 does not
        with pytest.raises(ConnectorError, match="has no exchange named 'kucoineu'"):
            new_exchange(CcxtVenue(name, sandbox=False), lambda: KEYS, GatewaySettings(tmp_path))
        return
    exchange = getattr(ccxt.pro, name)()
    if ways_of(name).sandbox:
        assert new_exchange(CcxtVenue(name, sandbox=True), lambda: KEYS, GatewaySettings(tmp_path)).id == name
    else:
        with pytest.raises(TypeError):
            exchange.set_sandbox_mode(True)


def test_a_long_list_of_markets_is_read_beside_all_else(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It took longer than an exchange has to answer, and nothing else ran meanwhile."""
    ran_meanwhile = threading.Event()

    async def load_markets(exchange: Any) -> None:
        assert ran_meanwhile.wait(TIMEOUT_S)
        exchange.set_markets([_market(exchange, "BTC-USDT")])

    monkeypatch.setattr(ccxt.pro.okx, "load_markets", load_markets)
    settings = GatewaySettings(tmp_path, answer_timeout_ms=1)
    connector = CcxtConnector(CcxtVenue("okx"), lambda: KEYS, SCALE, settings)

    async def work() -> None:
        exchange = new_exchange(CcxtVenue("okx"), lambda: KEYS, settings)
        asyncio.get_running_loop().call_later(0.01, ran_meanwhile.set)
        await connector._set_markets(exchange)
        assert list(exchange.markets) == ["BTC/USDT"]

    asyncio.run(work())


@pytest.mark.slow
def test_the_page_shows_what_ccxt_sends_today() -> None:
    elsewhere = {"bybiteu", "kucoineu", "myokx", "okxus"}
    assert set(EXCHANGES) | elsewhere == set(WAYS)
    assert asyncio.run(table()) in PAGE.read_text(encoding="utf-8"), (
        "python -m tests.support.gateway.ccxt_offline regenerates it"
    )


@pytest.mark.slow
def test_the_cost_of_a_request_stays_a_number(monkeypatch: pytest.MonkeyPatch) -> None:
    def as_in_4_5_98(exchange: Any, api: Any, method: str, path: str, params: Any, config: Any) -> Any:
        return exchange.safe_number(config, "cost", 1)

    monkeypatch.setattr(ccxt.pro.binance, "calculate_rate_limiter_cost", as_in_4_5_98)
    exchange = new_exchange(CcxtVenue("binance"), lambda: KEYS, GatewaySettings(Path()))
    assert exchange.calculate_rate_limiter_cost("private", "POST", "order", {}, {"cost": 0.2}) == 0.2
