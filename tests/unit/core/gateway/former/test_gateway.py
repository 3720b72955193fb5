"""The methods that only programs of releases 0.1 and 0.2 call. All other tests use `send`, as the swarm does."""

import asyncio

import pytest

from core.gateway.connector import Refusal
from core.gateway.release import UnknownOrder
from core.model.records import OrderState
from tests.support.gateway.fake_connector import FakeTrader, authority, request, run_gateway


def run(directory, work):
    run_gateway(lambda: FakeTrader(directory, released=True), work)


def test_release_sends_only_orders_that_were_prepared_and_not_denied(tmp_path):
    async def work(trader):
        gateway = trader.gateway
        gateway.prepare([request("tt-a"), request("tt-b")])
        gateway.deny([request("tt-b")], "vetoed")
        assert [each.state for each in trader.reports] == [OrderState.DENIED]
        with pytest.raises(UnknownOrder):
            gateway.release(["tt-a", "tt-c"], authority())
        assert gateway.order("tt-a") is None
        release = gateway.release(["tt-a", "tt-b"], authority())
        trader.connector.answers["tt-a"](Refusal(0, "no"))
        gateway.commit()
        assert [each.state for each in await release.answered()] == [OrderState.REJECTED, OrderState.DENIED]
        assert trader.connector.placed == [request("tt-a")]

    run(tmp_path, work)


def test_every_caller_gets_the_outcome_of_an_order_that_is_sent_once(tmp_path):
    async def work(trader):
        gateway = trader.gateway
        first = gateway.submit([request("tt-a")], authority())
        second = gateway.submit([request("tt-a")], authority())
        trader.connector.answers["tt-a"](Refusal(0, "no"))
        gateway.commit()
        outcomes = await first.answered() + await second.answered()
        outcomes += await gateway.execute([request("tt-a")], authority())
        assert [each.state for each in outcomes] == [OrderState.REJECTED] * 3
        assert [each.duplicate for each in outcomes] == [False, True, True]
        assert trader.connector.placed == [request("tt-a")]

    run(tmp_path, work)


def test_stopping_ends_the_wait_for_an_outcome(tmp_path):
    async def work():
        gateway = FakeTrader(tmp_path, released=True).gateway
        await gateway.start()
        release = gateway.submit([request("tt-a")], authority())
        await gateway.stop()
        with pytest.raises(asyncio.CancelledError):
            await release.answered()

    asyncio.run(asyncio.wait_for(work(), 10))
