"""The gateway's side of `tradetui resolve`: lists orders with an unknown outcome, and lets an operator end them.

The order is always looked up at the venue first, and the venue's report overrides the operator's figures.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping
from dataclasses import asdict
from decimal import Decimal
from typing import Any

import msgspec

from core.exchanges.connectors.connector import ConnectorError
from core.market.live.responses import decimal_of
from core.model.messages import unpack
from core.model.orders import NUMBER_MAX, Order
from core.model.orders.ends import NEVER_REACHED
from core.model.records import OrderState, Severity, VenueState
from core.model.resolution import OrderInDoubt, Resolution
from core.model.scale import MarketScale
from core.model.state.order_messages import Wire
from core.orders.gateway.gateway import OrderGateway
from core.orders.gateway.monitors import MonitorAnswers, MonitorFeed
from net.bounded import shorten
from net.messages import Application


class Resolutions(MonitorAnswers):
    """Responds to `tradetui resolve`: lists the orders whose outcome is unknown, or ends one on a signed request."""

    refusal = "not resolved"

    def __init__(
        self,
        wire: Wire,
        gateway: OrderGateway[Any],
        scale: MarketScale,
        operators: Mapping[int, bytes],
        feed: MonitorFeed,
    ) -> None:
        """`operators` maps roster ids to public keys."""
        super().__init__(wire)
        self._gateway = gateway
        self._scale = scale
        self._operators = operators
        self._feed = feed

    async def _reply(self, message: Application) -> dict[str, object]:
        values = unpack(message.body)
        if "resolution" not in values:
            return {"orders": [asdict(self._listed(order)) for order in self._gateway.doubts.orders()]}
        try:
            resolution = msgspec.convert(values["resolution"], Resolution)
            text = f"order {resolution.order}: {await self.resolve(resolution)}"
        except (msgspec.ValidationError, sqlite3.Error) as error:
            raise ValueError(str(error)) from error
        self._feed.event(Severity.WARNING, f"operator {resolution.signer} resolved {text}")
        return {"text": text}

    def _listed(self, order: Order) -> OrderInDoubt:
        request, scale = order.request, self._scale
        return OrderInDoubt(
            order=request.client_order_id,
            instrument=scale.instruments[request.instrument],
            side="buy" if request.side > 0 else "sell",
            quantity=scale.lots[request.instrument].text(request.quantity_lots),
            limit_price=scale.ticks[request.instrument].text(request.limit_ticks),
            reason=order.reason,
            expires_ms=self._gateway.doubts.gives_up_at_ms(request),
        )

    async def resolve(self, resolution: Resolution) -> str:
        """End an order whose outcome was unknown, and describe the result. Raises ValueError if that is refused."""
        if not resolution.is_signed(self._operators):
            raise ValueError("the request is not signed by an operator in the gateway's roster")
        gateway, name = self._gateway, resolution.order
        order = next((each for each in gateway.doubts.orders() if each.request.client_order_id == name), None)
        if order is None:
            raise ValueError(f"order {shorten(name)} is not in doubt; `tradetui resolve` lists those that are")
        if gateway.state is not VenueState.CONNECTED:
            raise ValueError(
                "cannot resolve the order: the gateway must look it up at the venue, but is not connected; try again "
                "after it reconnects"
            )
        # Read the clock first: a lookup proves nothing if the order could still arrive after it.
        early_s = (gateway.doubts.settles_at_ms(order.request) - gateway.settings.now_ms()) / 1e3
        is_known = False
        try:
            is_known = await gateway.reconciler.orders.look_up(order)
        except ConnectorError as error:
            if not resolution.filled:
                raise ValueError(
                    f"the lookup of order {name} failed: {error}; try again, or check the order at the venue yourself "
                    "and give the result with --filled (0 if nothing was filled)"
                ) from error
        order = gateway.order(name) or order
        if is_known and order.state is OrderState.UNKNOWN and gateway.doubts.has_unknown_status(name):
            gateway.reconciler.orders.close_by_hand(order, f"closed by operator {resolution.signer}")
            filled = self._scale.lots[order.request.instrument].text(order.cumulative_quantity)
            return f"closed with the {filled} filled that the venue reports; no typed figures were used"
        if order.state is not OrderState.UNKNOWN:
            filled = self._scale.lots[order.request.instrument].text(order.cumulative_quantity)
            ignored = "; --filled was ignored" if resolution.filled else ""
            return f"it is {order.state} with {filled} filled, by the venue's own records{ignored}"
        if is_known:
            raise ValueError(f"the venue knows order {name} and is still processing it; try again shortly")
        if early_s > 0:
            raise ValueError(f"order {name} may still be on its way to the venue; try again in {early_s + 1:.0f} s")
        return self._close(order, resolution)

    def _close(self, order: Order, resolution: Resolution) -> str:
        lots, cash_quanta = self._typed_fill(order, resolution)
        by = f"operator {resolution.signer}"
        if not lots:
            reason = f"closed by {by}" if order.cumulative_quantity else f"{NEVER_REACHED}: confirmed by {by}"
            self._gateway.reconciler.orders.close_by_hand(order, reason)
            return "closed without a fill; its reservation is released"
        fill = f"{resolution.filled} filled at {resolution.price}"
        self._gateway.reconciler.orders.close_by_hand(order, f"closed by {by}: {fill}", lots, cash_quanta)
        return f"closed with {fill}, as typed; position and cash are corrected by a transfer"

    def _typed_fill(self, order: Order, resolution: Resolution) -> tuple[int, int]:
        """Return the change in position (lots) and cash (quanta) from a fill that an operator entered by hand.

        Raises ValueError if the entered quantity, price or fee is invalid.
        """
        request, scale = order.request, self._scale
        lot, tick = scale.lots[request.instrument], scale.ticks[request.instrument]
        lots = _amount("--filled", resolution.filled) / lot.step
        if lots != int(lots) or lots > order.leaves_quantity:
            raise ValueError(
                f"--filled must be a multiple of the lot size {lot.step} and at most the order's unfilled quantity of "
                f"{lot.text(order.leaves_quantity)}"
            )
        if not lots:
            return 0, 0
        ticks = _amount("--price", resolution.price) / tick.step
        if not ticks or (request.limit_ticks and (ticks - request.limit_ticks) * request.side > 0):
            limit = tick.text(request.limit_ticks)
            raise ValueError(f"--price must be above 0 and no worse than the order's limit of {limit}")
        value_quanta, fee_quanta = round(lots * ticks), scale.quantum.count_nearest(_amount("--fee", resolution.fee))
        if fee_quanta > value_quanta or value_quanta > NUMBER_MAX // 2:
            raise ValueError("--fee exceeds the value of the fill, or --price is too large; check both")
        return request.side * int(lots), -request.side * value_quanta - fee_quanta


def _amount(flag: str, text: str) -> Decimal:
    try:
        amount = decimal_of(text or "0")
    except (ValueError, ArithmeticError):
        amount = Decimal(-1)
    if amount < 0:
        raise ValueError(f"{flag} {shorten(text)} is not valid: expected a number of 0 or more, such as 12.5")
    return amount
