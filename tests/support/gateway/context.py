"""Builds what a gateway process keeps, for a session on recorded prices."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

from core.model.market.spec import MarketSpec
from core.model.state.cash import USUAL_FEE_PPM
from core.orders.gateway.context import GatewayContext
from core.orders.gateway.monitors import MonitorFeed


def make_feed(wire: Any, spec: MarketSpec, market_ns: Callable[[int], int] = lambda step: 0) -> MonitorFeed:
    return MonitorFeed(wire, spec, market_ns, "gateway", quotes=dict, now_ms=lambda: time.time_ns() // 1_000_000)


def make_context(*parts: Any, **given: Any) -> GatewayContext:
    usual = {"quotes": None, "paper_rules": None, "fee_ppm": USUAL_FEE_PPM, "books_start": None}
    return GatewayContext(*parts, **usual | given)
