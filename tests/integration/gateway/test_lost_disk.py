"""A gateway with an empty folder finds out what became of its predecessor's orders, in every protocol."""

from __future__ import annotations

import shutil
import time
from dataclasses import replace
from pathlib import Path

import pytest

from core.model.orders import initialise
from core.model.orders.reports import Transfer
from core.model.records import OrderState as S
from tests.support.gateway.acceptance import both, run, state_of
from tests.support.gateway.sending import send
from tests.support.venue.session import Trader, authority, request
from tests.support.waiting import until


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["binance", "ccxt"])
def test_a_successor_books_the_fills_of_sent_orders_and_expires_the_others(tmp_path: Path, protocol: str) -> None:
    if protocol == "ccxt":
        pytest.importorskip("ccxt.pro", reason="ccxt is not installed here")

    async def work() -> None:
        async with both(tmp_path, protocol) as (_, first):
            sent, unsent = request(2), request(2, 1)
            await send(first.gateway, [request(1)], authority()).answered()
            first.reports.clear()
            await send(first.gateway, [sent], authority()).answered()
            await first.gateway._link.stop()
            shutil.copytree(tmp_path / "keys", tmp_path / "new" / "keys")
            shutil.copy(tmp_path / "ws-port", tmp_path / "new")
            second = Trader(tmp_path / "new", first.port, protocol)
            deadline_ms = time.time_ns() // 1_000_000 + 200
            second.gateway.inherit([initialise(replace(each, deadline_ms=deadline_ms)) for each in (sent, unsent)])
            try:
                await second.gateway.start()
                await until(lambda: state_of(second, unsent) is S.EXPIRED)
                await second.gateway.reconciler.run(frozenset)
                assert second.gateway.orders_sent == 0
                assert state_of(second, sent) is S.FILLED
                assert fills(second) == fills(first)
                assert Transfer not in map(type, second.reports)
                assert {difference.kind for difference in second.differences} == {"order"}
                (outcome,) = await send(second.gateway, [request(3, 1)], authority()).answered()
                assert outcome.state is S.FILLED
            finally:
                await second.gateway.stop()

    run(work())


def fills(trader: Trader) -> list[tuple[int, int, int, int]]:
    return [(r.trade_id, r.last_quantity, r.last_price_ticks, r.fee_quanta) for r in trader.reports if r.trade_id]
