"""Checks that a decision on live prices is recent and near the venue's quote, in addition to
`core.orders.gateway.guard`."""

from __future__ import annotations

from collections.abc import Sequence

from core.market.live.books import LiveBooks
from core.market.live.exchange_clock import ExchangeClock
from core.market.live.live_market import LiveMarket
from core.model.orders import OrderRequest
from core.model.state.limits import band_ticks
from core.orders.gateway.in_force import LimitsGate


class LiveQuotes:
    """Checks decisions against the current quotes of the venue that receives the orders."""

    def __init__(
        self, market: LiveMarket, books: LiveBooks, *, gate: LimitsGate, clock: ExchangeClock, has_heartbeat: bool
    ) -> None:
        self._market = market
        self.books = books
        self.has_heartbeat = has_heartbeat
        """Whether the stream shows that each symbol's subscription is alive while its quote does not change."""
        self._gate = gate
        self._clock = clock

    def denials(self, requests: Sequence[OrderRequest]) -> dict[str, str]:
        """Return the reason by client order id for each order that must not be sent."""
        found = {request.client_order_id: self._denial(request) for request in requests}
        return {name: reason for name, reason in found.items() if reason}

    def closing_ms(self, step: int) -> int:
        return self._market.closing_ms(step)

    def since_close_ms(self, step: int) -> int:
        return self._clock.now_ms() - self.closing_ms(step)

    def late_fill_step(self, request: OrderRequest, filled_ms: int) -> int | None:
        """Return the step in whose bar a fill happened; None while the bar in which its order was sent is open.

        `filled_ms` is 0 if the venue states no time. The fill then counts from now.
        """
        sent_step = request.step + 1
        if self.since_close_ms(sent_step) < 0:
            return None
        return max(sent_step, self._market.step_at(filled_ms or self._clock.now_ms()))

    def _denial(self, request: OrderRequest) -> str:
        late_ms = self.since_close_ms(request.step)
        if late_ms > self._market.step_ms:
            return f"decided on old prices (step {request.step} was over {late_ms / 1e3:.1f} s ago)"
        symbol = self._market.traded.symbols[request.instrument]
        bids, asks = self.books.book(request.instrument)
        if not bids or not asks:
            return f"the venue has no fresh quote ({symbol})"
        nearest_ticks = self._reference_ticks(request.limit_ticks, bids[0][0], asks[0][0])
        if abs(request.limit_ticks - nearest_ticks) > self._band_ticks(nearest_ticks):
            away_bps = abs(request.limit_ticks / max(nearest_ticks, 1) - 1) * 10_000
            return f"its price is too far from the venue's quote ({away_bps:.0f} basis points, {symbol})"
        return ""

    def _reference_ticks(self, limit_ticks: int, bid: int, ask: int) -> int:
        """Return the price from which the band is measured.

        The planner measures it from the close, which may lie anywhere from the bid to the ask. But a side that is
        itself outside the band around the middle has been emptied, and is no guide to the price.
        """
        if ask - bid > 2 * self._band_ticks(ask):
            return (bid + ask) // 2
        return min(max(limit_ticks, bid), ask)

    def _band_ticks(self, price_ticks: int) -> int:
        return band_ticks(price_ticks, self._gate.limits.price_band_bps)
