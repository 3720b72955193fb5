"""How a stop order is found at Binance, where a cancel replaces the order's client order id. No I/O.

Source: Binance Spot API documentation, "Cancel order". Three lookups are tried in turn:

1. The stop's own id finds it unless it was cancelled.
2. Our cancel chooses the new id, `cancelled_id`, so even a gateway without a journal finds a stop that we cancelled.
3. After the owner's cancel, only the exchange's order id is left, if this process or its journal has seen the order.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from core.market.live.responses import decimal_of
from core.model.orders import STOP_PREFIX

CANCELLED_PREFIX: Final = "tc-"


def cancelled_id(name: str) -> str:
    """Return the client order id that our cancel gives to the stop order `name`."""
    return CANCELLED_PREFIX + name.removeprefix(STOP_PREFIX)


def stop_lookups(name: str, venue_order_id: int | None) -> list[dict[str, Any]]:
    """Return the parameters that identify a stop order in each lookup."""
    lookups: list[dict[str, Any]] = [{"origClientOrderId": name}, {"origClientOrderId": cancelled_id(name)}]
    if venue_order_id is not None:
        lookups.append({"orderId": venue_order_id})
    return lookups


def is_same_stop(name: str, order: Mapping[str, Any]) -> bool:
    """Return whether the result of a lookup can be taken for the stop order `name`.

    A test network reuses its order ids after a reset, and another order's fills must not be booked as the stop's.
    """
    if order["clientOrderId"] in (name, cancelled_id(name)):
        return True
    return order["status"] == "CANCELED" and not decimal_of(order["executedQty"])
