"""Lets an order pass the orders in doubt of its instrument if it is safe whatever became of them.

That holds only for an exit, and only for the part of the position that they cannot have closed. With 500 coins held, a
purchase in doubt leaves all 500 to sell, and a sale of 200 in doubt leaves 300.

Sales in doubt do not count if the exchange itself would refuse to sell the position twice. A reading of the balances
must show that: the account is a spot account, and holds exactly the position, with no coin locked or kept aside.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from typing import Final

from core.exchanges.connectors.connector import Balances, Connector, ConnectorError
from core.model.orders import Order, OrderRequest
from core.orders.gateway.books import SwarmBooks
from core.orders.gateway.doubts import FIRST_PAUSE_S, PAUSE_S_MAX
from core.orders.gateway.kept_coins import KeptCoins
from core.orders.gateway.ledger import OrderLedger
from core.session.process.process_care import essential
from net.tasks import cancel_all

READING_TIMEOUT_S: Final = 10.0
READING_LIFETIME_S: Final = PAUSE_S_MAX + READING_TIMEOUT_S
"""A reading proves nothing after this time, because coins may have been deposited since."""


class DoubtGate:
    """Decides how much of a position may be closed beside the orders in doubt."""

    def __init__(self, connector: Connector, ledger: OrderLedger, books: SwarmBooks, kept: KeptCoins | None) -> None:
        self._connector = connector
        self._ledger = ledger
        self._books = books
        self._kept = kept
        self._guarded: set[int] = set()
        """The instruments whose position the exchange would not sell twice, as of `_read_s`."""
        self._read_s = -math.inf
        self._pause_s = FIRST_PAUSE_S
        self._circumstances: object = None
        """The positions and the orders in doubt at the last reading. The pause grows only while they stay the same."""
        self._task: asyncio.Task[None] | None = None

    def objection(self, request: OrderRequest) -> str:
        """Return why an order must wait for an order in doubt, or an empty string."""
        at = request.instrument
        lots = self.safe_lots(at, request.side)
        if lots is None or request.quantity_lots <= lots:
            return ""
        return f"order {self._in_doubt(at)[0].request.client_order_id} of this instrument is in doubt"

    def safe_lots(self, at: int, side: int) -> int | None:
        """Return the most that an order on `side` may trade; None if the instrument has no order in doubt."""
        orders = self._in_doubt(at)
        if not orders:
            return None
        closing_lots = sum(each.leaves_quantity for each in orders if each.request.side == side)
        if side < 0 and self.guarded_sales(at):
            closing_lots = 0
        return max(-side * self._books.held_lots(at) - closing_lots, 0)

    def blocks_closing(self, at: int) -> bool:
        """Return whether an order in doubt keeps a part of the position from being closed."""
        held = self._books.held_lots(at)
        lots = self.safe_lots(at, side=-1 if held > 0 else 1)
        return lots is not None and lots < abs(held)

    def guarded_sales(self, at: int) -> list[OrderRequest]:
        """Return the sales in doubt if the exchange would refuse to sell their coins twice, and have that checked."""
        sales = [each.request for each in self._in_doubt(at) if each.request.side < 0]
        if not sales or not self._keeps_nothing(at):
            return []
        self._read_if_due()
        return sales if at in self._guarded and time.monotonic() <= self._read_s + READING_LIFETIME_S else []

    async def stop(self) -> None:
        await cancel_all(self._task)

    def _in_doubt(self, at: int) -> list[Order]:
        return [each for each in self._ledger.in_doubt.values() if each.request.instrument == at]

    def _keeps_nothing(self, at: int) -> bool:
        """Return whether the records show a long position, and no other coins that could pass for it."""
        held = self._books.held_lots(at)
        if self._kept is None:
            return held > 0 and not self._books.check.surplus
        return held > 0 and self._kept.is_known(at) and self._is_position(at, held + self._kept.lots(at))

    def _is_position(self, at: int, lots: int) -> bool:
        """Return whether orders could sell exactly as much of `lots` as of the position."""
        step_lots = self._books.scale.order_lots[at]
        return lots // step_lots == self._books.held_lots(at) // step_lots

    def _read_if_due(self) -> None:
        if self._task is not None and not self._task.done():
            return
        circumstances = (self._books.balances().base_lots, tuple(self._ledger.in_doubt))
        if circumstances != self._circumstances:
            self._pause_s = FIRST_PAUSE_S
        if time.monotonic() >= self._read_s + self._pause_s:
            self._circumstances = circumstances
            self._pause_s = min(2 * self._pause_s, PAUSE_S_MAX)
            self._task = essential(self._read())

    async def _read(self) -> None:
        guarded: set[int] = set()
        with contextlib.suppress(ConnectorError, TimeoutError):
            async with asyncio.timeout(READING_TIMEOUT_S):
                guarded = self._held_alone(await self._connector.balances())
        self._guarded = guarded
        self._read_s = time.monotonic()

    def _held_alone(self, account: Balances) -> set[int]:
        if not account.is_spot:
            return set()
        locked = dict(account.free_lots)
        return {at for at, lots in enumerate(account.base_lots) if self._is_position(at, lots) and at not in locked}
