"""Each connector with stop orders at our own venue, judged by the venue's record."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from core.exchanges.connectors.connector import would_trigger
from core.exchanges.connectors.settings import GatewaySettings
from core.exchanges.local.journal import TRADER
from core.model.records import OrderState as S
from tests.support.gateway.ccxt_offline import answer
from tests.support.venue.contents import all_orders
from tests.support.venue.session import make_connector, port_of, request, running_venue

pytestmark = pytest.mark.slow


@asynccontextmanager
async def connected(folder: Path, protocol: str) -> AsyncIterator[tuple[Any, Any, mock.Mock]]:
    """Yield a venue, a connector and its handler. The price is 100.00 at step 0, and rises by 0.40 per step."""
    if protocol == "ccxt":
        pytest.importorskip("ccxt.pro", reason="ccxt is not installed here")
    async with asyncio.timeout(60), running_venue(folder) as (venue, ws_port):
        port = port_of(venue, ws_port, protocol)
        settings = GatewaySettings(folder / "gateway", recv_window_ms=60_000)
        settings.directory.mkdir()
        connector = make_connector(protocol, lambda: port, venue.settings.keys_file, settings)
        handler = mock.Mock(spec=["updated", "drained", "lost"])
        await connector.connect(handler)
        try:
            yield venue, connector, handler
        finally:
            await connector.close()


def stop(name, side, trigger_ticks):
    return request(1, client_order_id=name, side=side, limit_ticks=0, trigger_ticks=trigger_ticks)


async def place(connector, order):
    def place_and_halt(answered):
        connector.place(connector.encode(order), answered)
        connector.recall_unsent("a halt must not withdraw a stop")

    return await answer(place_and_halt)


@pytest.mark.parametrize("protocol", ["binance", "ccxt"])
def test_a_stop_rests_until_it_is_cancelled_or_a_step_fills_it(tmp_path, protocol):
    sale = stop("ts-sale", -1, 9_500)
    purchase = stop("ts-purchase", 1, 10_030)

    async def work():
        async with connected(tmp_path, protocol) as (venue, connector, handler):
            for order in (sale, purchase):
                assert connector.refusal(order) is None
                assert (await place(connector, order)).state is S.ACCEPTED
            assert [order.trigger_ticks for order in all_orders(venue.exchange, TRADER)] == [9_500, 10_030]
            assert {each.client_order_id for each in await connector.open_orders()} == {"ts-sale", "ts-purchase"}
            assert would_trigger((await place(connector, stop("ts-late", -1, 11_000))).message)

            cancelled = await answer(lambda answered: connector.cancel(sale, answered))
            assert (cancelled.client_order_id, cancelled.state) == ("ts-sale", S.CANCELLED)
            assert (await connector.query(sale)).state is S.CANCELLED

            if protocol == "ccxt":
                connector._pass_on = lambda order: None  # Its stream may lag behind the response.
            await connector.advance(1)
            (filled,) = handler.updated.call_args.args
            assert (filled.client_order_id, filled.state) == ("ts-purchase", S.FILLED)
            assert sum(trade.quantity_lots for trade in filled.trades) == 3
            assert not handler.lost.called

    asyncio.run(work())
