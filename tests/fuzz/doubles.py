"""Stand-ins for sockets and for the gateway, and the checks that every connector's results must pass."""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Coroutine
from decimal import Decimal
from typing import Any

from core.exchanges.connectors.connector import VenueUpdate
from core.model.orders import OrderRequest, TimeInForce
from core.model.scale import MarketScale

SCALE = MarketScale.of(["BTCUSDT"], "0.01", "0.001", "USDT")
ORDER = OrderRequest("tt-a", 0, 1, 5, 10_000, TimeInForce.GTC, 0, 1, 1, 0)


class Transport(asyncio.Transport):
    """Keeps what is written to it."""

    def __init__(self) -> None:
        super().__init__()
        self.written = bytearray()
        self.closed = False

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self

    def setsockopt(self, *args: object) -> None: ...

    def write(self, data: Any) -> None:
        self.written += data

    def can_write_eof(self) -> bool:
        return False

    def get_write_buffer_size(self) -> int:
        return 0

    def is_closing(self) -> bool:
        return self.closed

    def close(self) -> None:
        self.closed = True

    abort = close


class Gateway:
    """Implements `LinkHandler`."""

    def __init__(self) -> None:
        self.updates: list[VenueUpdate] = []

    def updated(self, update: VenueUpdate) -> None:
        self.updates.append(update)

    def drained(self) -> None: ...

    def lost(self, reason: str) -> None: ...


def assert_storable(value: Any, annotation: str = "") -> None:
    """Assert that a result fits the journal and the int64 arrays that it goes into."""
    if annotation in ("int", "str"):
        assert type(value).__name__ == annotation, f"a {type(value).__name__} in a field of type {annotation}"
    if dataclasses.is_dataclass(value):
        for field in dataclasses.fields(value):
            assert_storable(getattr(value, field.name), str(field.type))
    elif isinstance(value, list | tuple):
        for each in value:
            assert_storable(each)
    elif isinstance(value, int):
        assert -(2**63) <= value < 2**63, "an integer beyond 64 bits"
    elif isinstance(value, Decimal | float):
        assert Decimal(value).is_finite(), "a number that is not finite"


def run(work: Coroutine[Any, Any, bool]) -> bool:
    """Run `work` on a new loop, and raise what any of the loop's callbacks raised."""
    errors: list[BaseException] = []
    loop = asyncio.new_event_loop()
    loop.set_exception_handler(lambda _, context: errors.append(context["exception"]))
    try:
        accepted = loop.run_until_complete(work)
    finally:
        for task in asyncio.all_tasks(loop):
            task.cancel()
            loop.run_until_complete(asyncio.wait([task]))
        loop.close()
    if errors:
        raise errors[0]
    return accepted


async def settle() -> None:
    """Let a task that was just given a response run up to its next request."""
    for _ in range(3):
        await asyncio.sleep(0)
