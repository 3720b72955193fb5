"""Requests on one connection to the venue."""

import asyncio
from unittest.mock import Mock

import pytest

from core.exchanges.connectors.binance.connection import BinanceWire
from core.exchanges.connectors.connector import NoAnswer


@pytest.mark.parametrize("connection", [None, Mock(is_open=False)], ids=["never dialled", "closed"])
def test_an_order_without_a_link_fails_at_once(connection):
    replies = []

    async def send():
        wire = BinanceWire(settings=Mock(), budget=Mock(), clock_ms=lambda: 0, owner=Mock())
        wire._connection = connection
        wire.send(b'"method":"order.place"}', replies.append, is_order=True)

    asyncio.run(send())
    (reply,) = replies
    assert isinstance(reply, NoAnswer)
    assert reply.link_lost
