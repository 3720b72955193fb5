"""The leader's part in the due orders (`core.model.state.due_targets`): when to try, and what each attempt has met."""

from __future__ import annotations

import math
import time
from dataclasses import dataclass
from typing import Final

from core.model.node_status import ExitObstacle
from core.model.orders.exit_pauses import QUOTE_PAUSE_MAX_S, longest_pause_s
from core.model.proposals import STOP_REASONS, Reason
from core.model.state.doubts import without_open_orders
from core.model.state.due_order import DueOrder
from core.model.state.order_messages import OrdersPriced, PriceOrders
from core.node.context import NodeContext
from core.node.execution import Fence
from core.node.trading_parts import TradingParts

FIRST_PAUSE_S: Final = 0.25
OUTDATED_MS: Final = 5_000
"""A cycle's exit is outdated once a newer bar has been closed for this long, as after an outage."""
OUTDATED_PAUSE_S: Final = 1.0
"""Delay before an outdated exit is repeated, so that the newer bar is decided first."""
PRECEDENCE_S: Final = 1.0
RESPONSE_TIMEOUT_S: Final = 3.0


@dataclass(slots=True)
class _Attempts:
    """The attempts at one due order since it last made progress. Times are monotonic."""

    since_s: float
    next_s: float
    pause_s: float = FIRST_PAUSE_S
    obstacle: ExitObstacle | None = None

    def postpone(self, obstacle: ExitObstacle, *, is_stop: bool) -> None:
        if obstacle is not self.obstacle:
            self.pause_s = min(self.pause_s, QUOTE_PAUSE_MAX_S / 2)
        self.obstacle = obstacle
        self.next_s = time.monotonic() + self.pause_s
        self.pause_s = min(2 * self.pause_s, longest_pause_s(obstacle, is_stop=is_stop))


class DueSender:
    """Has the gateway price the due orders, commits them and sends them."""

    def __init__(self, context: NodeContext, parts: TradingParts) -> None:
        self._state = context.state
        self._due = parts.due
        self._orders = parts.orders
        self._agreement = parts.agreement
        self._prices = parts.prices
        self._in_flight = context.settings.orders_in_flight
        self._attempts: dict[DueOrder, _Attempts] = {}
        self._pressed_ns = 0
        """The change of the trading state under which `_attempts` were made."""
        self._rules = self._state.venue_rules.instruments
        """The venue's rules under which `_attempts` were made."""
        self._cash = 0
        self._request: PriceOrders | None = None
        self._response: OrdersPriced | None = None
        self._response_due_s = 0.0
        self._number = 0

    def start_over(self) -> None:
        """Forget all attempts, so that no pause outlasts a change of leader, an outage or another `flatten`."""
        self._attempts = {}
        self._request = None
        self._response = None

    def priced(self, response: OrdersPriced) -> None:
        if self._request is not None and response.number == self._request.number:
            self._response = response

    @property
    def pause_s(self) -> float:
        """The time until `advance` has work, unless the log changes or the gateway responds; infinite for never."""
        if self._request is not None:
            return self._response_due_s - time.monotonic()
        if not self._attempts:
            return math.inf
        idle = without_open_orders(self._attempts, self._state)
        return min((self._attempts[each].next_s for each in idle), default=math.inf) - time.monotonic()

    @property
    def obstacles(self) -> dict[int, ExitObstacle]:
        """By instrument, what the latest attempt at a due order has met."""
        if not self._attempts or self._pressed_ns != self._state.trading_pressed_ns:
            return {}
        found = {}
        for due in self._due.allowed():
            attempts = self._attempts.get(due)
            if attempts is not None and attempts.obstacle is not None:
                found[due.instrument] = attempts.obstacle
        return found

    @property
    def is_urgent(self) -> bool:
        """Whether a `flatten`, or the exit of a stop that fired within a bar, is due."""
        return any(map(self._cannot_wait, self._state.due_exits()))

    @property
    def precedes_cycle(self) -> bool:
        """Whether a cycle should wait, because the gateway has not priced a new exit yet.

        Cycles that last a whole bar would otherwise leave no time for it, and each would order at an old close.
        """
        if not self._state.due_targets.has_exits:
            return False
        for due in without_open_orders(self._state.due_exits(), self._state):
            if not self._has_fired(due) and self._is_outdated(due):
                continue
            attempts = self._attempts.get(due)
            if attempts is None:
                return True
            is_unpriced = attempts.obstacle in (None, ExitObstacle.UNCONFIRMED)
            if is_unpriced and time.monotonic() < attempts.since_s + PRECEDENCE_S:
                return True
        return False

    def _cannot_wait(self, due: DueOrder) -> bool:
        return due.reason == Reason.FLATTEN or self._has_fired(due)

    def _has_fired(self, due: DueOrder) -> bool:
        return due.reason in STOP_REASONS and due.instrument in self._state.stops.fired

    async def advance(self, *, waits: bool = True) -> bool:
        """Send the orders that the gateway has priced, or request prices for those whose turn has come.

        Return whether orders were committed. If `waits`, they have then ended.
        Raises LeadershipLostError, RefusedError or GatewayAwayError.
        """
        self._follow_state()
        now_s = time.monotonic()
        idle = without_open_orders(self._attempts, self._state)
        request = self._request
        response = self._response
        if request is None:
            self._request_prices([each for each in idle if self._attempts[each].next_s <= now_s])
        elif response is not None or now_s >= self._response_due_s:
            self._request = None
            self._response = None
            if set(idle).issuperset(request.exits):  # otherwise a cycle or a fill came between
                return await self._send(request, response, waits=waits)
        return False

    def _follow_state(self) -> None:
        if self._pressed_ns != self._state.trading_pressed_ns:
            self._pressed_ns = self._state.trading_pressed_ns
            self.start_over()
        now_s = time.monotonic()
        if self._rules != self._state.venue_rules.instruments:  # A halt may have ended.
            self._rules = self._state.venue_rules.instruments
            for attempts in self._attempts.values():
                attempts.next_s = now_s
        if self._cash != self._state.portfolio.cash:  # A sale may have paid for a purchase.
            self._cash = self._state.portfolio.cash
            for attempts in self._attempts.values():
                if attempts.obstacle is ExitObstacle.NO_CASH:
                    attempts.next_s = now_s
        before = self._attempts
        untried_at_s = {due.instrument: each.next_s for due, each in before.items() if each.obstacle is None}
        self._attempts = {}
        for due in self._due.allowed():
            # With short bars, each cycle may change the exit's size. That must not restart the wait.
            delay_s = min(self._first_delay_s(due), untried_at_s.get(due.instrument, math.inf) - now_s)
            if before:  # after a partial fill, the order book needs a moment to fill up again
                delay_s = max(delay_s, FIRST_PAUSE_S)
            self._attempts[due] = before.get(due) or _Attempts(since_s=now_s, next_s=now_s + delay_s)

    def _first_delay_s(self, due: DueOrder) -> float:
        if self._cannot_wait(due):
            return 0.0
        return OUTDATED_PAUSE_S if self._is_outdated(due) else FIRST_PAUSE_S

    def _is_outdated(self, due: DueOrder) -> bool:
        next_step = self._state.decided_step.item(due.instrument) + 1
        return self._prices.now_ms() - self._prices.closing_ms(next_step) >= OUTDATED_MS

    def _request_prices(self, exits: list[DueOrder]) -> None:
        if not exits:
            return
        self._number += 1
        is_retry = any(self._attempts[each].obstacle in (ExitObstacle.UNFILLED, ExitObstacle.LOCKED) for each in exits)
        self._request = PriceOrders(self._number, self._state.applied_index, exits, is_retry=is_retry)
        self._response_due_s = time.monotonic() + RESPONSE_TIMEOUT_S
        self._orders.request_exits(self._request)

    async def _send(self, request: PriceOrders, response: OrdersPriced | None, *, waits: bool) -> bool:
        for due in request.exits:
            obstacle = ExitObstacle.NO_RESPONSE
            if response is not None:
                obstacle = response.obstacles.get(due.instrument, ExitObstacle.UNFILLED)
            self._attempts[due].postpone(obstacle, is_stop=due.reason in STOP_REASONS)
        if response is None or not response.payload:
            return False
        applied = await self._agreement.commit(response.payload)
        fence = Fence(*self._agreement.place())
        if waits:
            await self._orders.execute_exits(applied.accepted, self._in_flight, fence)
        else:
            self._orders.send(applied.accepted, self._in_flight, fence)
        return True
