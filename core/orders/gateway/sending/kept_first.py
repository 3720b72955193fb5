"""Keeps a sale from the venue until it is known to leave the owner's kept coins in the account.

A sale of coins that a stop order locks, or that have just been bought, goes out at once. Any other waits for a reading
of the balances, and expires if that shows too few coins or comes too late. No stop is cancelled for it in the meantime.

A sale also waits for a reading if a stop order locks only a part of the position. Otherwise that order would give way
to a sale that the rest could have supplied, and the price band may not let it return.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import sqlite3
import time
from collections.abc import Callable
from typing import Final, Protocol

from core.exchanges.connectors.connector import HISTORY_LAG_MS_MAX, Connector, ConnectorError
from core.model.orders import OrderRequest
from core.model.orders.ends import KEPT_COINS
from core.orders.gateway.doubts import Link
from core.orders.gateway.kept_coins import KeptCoins
from core.session.process.process_care import essential
from net.tasks import cancel_all

NOT_READ: Final = "the balances, which must show that it sells no kept coins, could not be read"
READING_TIMEOUT_S: Final = HISTORY_LAG_MS_MAX / 1e3
"""A request may wait a minute for the venue's rate limit, and balances of that age prove nothing."""
RECONCILE_PAUSE_S: Final = 30.0
"""The least time between reconciliations for withheld sales. One for each sale would use up the venue's rate limit."""


class SaleQueue(Protocol):
    """The part of the gateway that queues orders (`Placement`)."""

    async def unlisted_sales(self, instrument: int) -> int: ...

    def check_queue_after(self, delay_s: float) -> None: ...

    def check_queue_at_deadline(self, request: OrderRequest) -> None: ...

    def withdraw(self, is_unwanted: Callable[[OrderRequest], bool], reason: str) -> None: ...

    def commit(self) -> None: ...


class KeptFirst:
    """Decides whether a queued sale waits for the balances, is sent, or expires."""

    def __init__(self, kept: KeptCoins, connector: Connector, *, queue: SaleQueue, link: Link) -> None:
        self._kept = kept
        self._connector = connector
        self._queue = queue
        self._link = link
        self._next_reconcile_s = -math.inf
        self._waiting: set[int] = set()
        """The instruments with a sale that needs the next reading."""
        self._last_seen: dict[int, str] = {}
        """By instrument, the client order id of the latest order whose turn has come."""
        self._task: asyncio.Task[None] | None = None

    def holds_back(self, request: OrderRequest) -> bool:
        """Return whether an order whose turn has come must wait, and if so, have the balances read."""
        is_new = self._last_seen.get(request.instrument) != request.client_order_id
        self._last_seen[request.instrument] = request.client_order_id
        awaits_reading = (is_new or request.instrument in self._waiting) and self._may_spare_stop(request)
        if self._may_go(request) and not awaits_reading:
            return False
        self._queue.check_queue_at_deadline(request)
        if lag_ms := self._kept.lag_ms(request.instrument):
            self._queue.check_queue_after(lag_ms / 1e3)
            return True
        self._waiting.add(request.instrument)
        if self._task is None or self._task.done():
            self._task = essential(self._serve())
        return True

    async def stop(self) -> None:
        await cancel_all(self._task)

    def _may_go(self, request: OrderRequest) -> bool:
        at = request.instrument
        if request.side > 0 or request.quantity_lots <= self._kept.certain_lots(at):
            return True
        return not self._kept.is_at_stake(at)

    def _may_spare_stop(self, request: OrderRequest) -> bool:
        at = request.instrument
        is_sale = request.side < 0 and not request.trigger_ticks
        return is_sale and self._kept.is_at_stake(at) and self._kept.is_partly_certain(at)

    async def _serve(self) -> None:
        while self._waiting:
            reason = KEPT_COINS
            try:
                async with asyncio.timeout(READING_TIMEOUT_S):
                    await self._read()
            except (ConnectorError, TimeoutError):
                reason = NOT_READ
            instruments = {at for at in self._waiting if not self._kept.lag_ms(at)}
            self._waiting = set()
            self._release(instruments, reason)

    async def _read(self) -> None:
        """Confirm what each waiting instrument may sell, including those that begin to wait meanwhile."""
        account = await self._connector.balances()
        confirmed: set[int] = set()
        while instruments := list(self._waiting - confirmed):
            sales = await asyncio.gather(*map(self._queue.unlisted_sales, instruments))
            for at, lots in zip(instruments, sales, strict=True):
                self._kept.confirm(at, account, unlisted_sales=lots)
            confirmed.update(instruments)

    def _release(self, instruments: set[int], reason: str) -> None:
        """Send the sales in these instruments that may go, and let the others expire."""

        def must_expire(request: OrderRequest) -> bool:
            if request.instrument not in instruments or self._may_go(request):
                return False
            if time.monotonic() >= self._next_reconcile_s:
                self._next_reconcile_s = time.monotonic() + RECONCILE_PAUSE_S
                self._link.reconcile_soon()
            return True

        self._queue.withdraw(must_expire, reason)
        with contextlib.suppress(sqlite3.Error):  # The changes stay staged for the next commit.
            self._queue.commit()
