"""The patch of ccxt's `fetch2` fits each form of that method."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from core.exchanges.connectors.ccxt.nonces import NonceOrder


@pytest.mark.parametrize("between", [(None, None), ()], ids=["4.5.64", "4.5.98"])
@pytest.mark.parametrize("api", ["public", "private", ["v4", "private"]])
def test_a_request_is_passed_on_unchanged(api: Any, between: tuple[None, ...]) -> None:
    exchange = Mock(fetch2=(fetch := AsyncMock()), throttle=AsyncMock())
    NonceOrder().apply_to(exchange)
    arguments = "AddOrder", api, "POST", {"pair": "XBTUSD"}, *between, {"cost": 3}
    asyncio.run(exchange.fetch2(*arguments))
    fetch.assert_awaited_once_with(*arguments)
    assert exchange.calculate_rate_limiter_cost.call_args.args[-1] == {"cost": 3}
