"""A gateway and a venue on loopback, for tests that run once per protocol."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable
from pathlib import Path

from core.exchanges.local.process import Venue
from core.model.orders import OrderRequest
from core.model.records import OrderState as S
from tests.support.venue.session import (
    Trader,
    port_of,
    running_gateway,
    running_venue,
)


def run(work: Awaitable[None]) -> None:
    async def bounded() -> None:
        async with asyncio.timeout(60):
            await work

    asyncio.run(bounded())


@contextlib.asynccontextmanager
async def both(
    folder: Path, protocol: str, injection: dict[str, float] | None = None, **changes: object
) -> AsyncIterator[tuple[Venue, Trader]]:
    """A venue and a gateway connected to it."""
    async with (
        running_venue(folder, **(injection or {})) as (venue, ws_port),
        running_gateway(folder, port_of(venue, ws_port, protocol), protocol, **changes) as trader,
    ):
        yield venue, trader


def state_of(trader: Trader, order: OrderRequest) -> S:
    known = trader.gateway.order(order.client_order_id)
    assert known is not None
    return known.state
