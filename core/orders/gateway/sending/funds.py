"""Keeps a spot account from spending cash that it does not have yet. No I/O.

A leader sends a step's sales first, and sizes its purchases as if they had filled. A purchase that the cash covers is
sent at once. Any other waits in the queue until the other orders have ended, and is then cut to the cash. The
cash is that of the swarm's books, so whatever the user keeps aside is safe too.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from core.exchanges.connectors.settings import GatewaySettings
from core.model.market.spec import MarketSpec
from core.model.orders import FINAL, OrderRequest
from core.model.orders.reports import OrderUpdate
from core.model.state.cash import affordable_lots, cost_quanta
from core.orders.gateway.guarded_account import GuardedAccount
from core.orders.gateway.listener import GatewayListener
from core.orders.gateway.rules.grids import OrderGrids
from core.orders.gateway.rules.watch import RulesWatch

SENDING_MS: Final = 1_000
"""A purchase stops waiting this long before its deadline, so that the affordable part still reaches the venue."""
WARNING_INTERVAL_MS: Final = 60_000


class Funds:
    """Decides when a queued purchase may be sent, and how much of it."""

    def __init__(
        self,
        *,
        guard: GuardedAccount,
        spec: MarketSpec,
        settings: GatewaySettings,
        rules: RulesWatch | None,
        fee_ppm: int,
        listener: GatewayListener,
    ) -> None:
        self._guard = guard
        self._spec = spec
        self._settings = settings
        self.grids = OrderGrids(spec, rules)
        self._fee_ppm = fee_ppm
        self._listener = listener
        self._at_venue: dict[str, OrderRequest] = {}
        """The orders that may have been sent and have not ended, by client order id."""
        self._reserved_quanta = 0
        """The most that the purchases among those orders can cost."""
        self._next_warning_ms = 0

    def needs_cash(self, request: OrderRequest) -> bool:
        """Return whether the order is a purchase on a spot account. Covering a short position is an exit, and free."""
        if request.side < 0 or request.trigger_ticks or self._guard.limits.short_max_bps:
            return False
        held: int = self._guard.portfolio.positions.item(request.instrument)
        return held >= 0

    def wait_ms(self, purchase: OrderRequest, queued_sales: Iterable[OrderRequest] = ()) -> int:
        """Return how much longer, at most, a purchase should wait for other orders to end; 0 to send it now."""
        if self._cost(purchase) <= self.free_quanta:
            return 0
        # An order that stays in doubt beyond its own deadline delays no later step.
        last_ms = max((each.deadline_ms for each in (*self._at_venue.values(), *queued_sales)), default=0)
        until_ms = min(last_ms, purchase.deadline_ms - SENDING_MS)
        return max(until_ms - self._settings.now_ms(), 0)

    def grant(self, request: OrderRequest) -> int:
        """Return how many of an order's lots may be sent now, and warn if the rest is lost."""
        if not self.needs_cash(request) or self._cost(request) <= self.free_quanta:
            return request.quantity_lots
        grid = self.grids.of(request.instrument)
        lots = affordable_lots(self.free_quanta, request.limit_ticks, fee_ppm=self._fee_ppm, grid=grid)
        if not self._spec.is_live:  # On a live market the rest stays due, and has its own alert.
            self._warn_of_cut(request, lots)
        return lots

    def sent(self, request: OrderRequest) -> None:
        """Count an order that this gateway is sending, or that an earlier gateway may have sent."""
        # A stop order rests, so no purchase waits for its proceeds.
        if not self._guard.limits.short_max_bps and not request.trigger_ticks:
            self._at_venue[request.client_order_id] = request
            self._reserved_quanta += self._cost(request)

    def reported(self, report: OrderUpdate) -> None:
        """Free the cash of an order that has ended. Call this after the guard has booked the report."""
        if report.client_order_id in self._at_venue and report.state in FINAL:
            self._reserved_quanta -= self._cost(self._at_venue.pop(report.client_order_id))

    @property
    def free_quanta(self) -> int:
        return self._guard.portfolio.cash - self._reserved_quanta

    def _cost(self, request: OrderRequest) -> int:
        if request.side < 0:
            return 0
        return cost_quanta(request.quantity_lots * request.limit_ticks, self._fee_ppm)

    def _warn_of_cut(self, request: OrderRequest, lots: int) -> None:
        now_ms = self._settings.now_ms()
        if now_ms < self._next_warning_ms:
            return
        self._next_warning_ms = now_ms + WARNING_INTERVAL_MS
        lot_size = self._spec.lot_sizes[request.instrument]
        wanted = f"{request.quantity_lots * lot_size:,.12g} {self._spec.symbols[request.instrument]}"
        outcome = f"cut to {lots * lot_size:,.12g}" if lots else "not sent"
        self._listener.warning(
            f"the purchase of {wanted} at step {request.step} was {outcome}: there was less cash than planned, usually "
            "because a sale did not fill; the strategy decides again at the next step"
        )
