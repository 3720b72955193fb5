"""Decides which stop orders to place and to cancel, and why the other stops do not rest. No I/O.

Times are monotonic. A recording must give the same orders in every run, so nothing depends on the time there.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Final

from core.exchanges.connectors.connector import StopTerms
from core.model.orders import OrderRequest
from core.model.orders.ends import exceeds_count
from core.model.orders.rules import OrderGrid
from core.model.protection import StopCause
from core.model.state.stops import WantedStop
from core.orders.gateway.stops.budget import MOVES_SHARE, SHARE, OrderBudget

MOVE_INTERVAL_S: Final = 30.0
"""A stop order this young is not replaced merely to tighten it. The tighter level is watched meanwhile."""
OWNER_PAUSE_S: Final = 60.0
"""How long the coins stay free for a sale by hand after the owner has cancelled their stop."""
CLOSING_PAUSE_S: Final = 2.0
"""A position that is being closed gets a stop order only once it has not shrunk for this long."""
REFUSAL_PAUSES_S: Final = (2.0, 8.0, 30.0, 120.0, 300.0)
"""The pauses after the refusals of one series, which ends when the venue accepts an order."""
COUNT_PAUSE_MAX_S: Final = 30.0
"""The longest pause while the account has too many open orders. Only a real order shows that this has ended."""
TRIAL_PAUSE_S: Final = 2.0
"""The pause after a failed trial (`core.orders.gateway.stops.trials`). It does not grow, because a trial costs
little."""


@dataclass(frozen=True, slots=True)
class Situation:
    """What the gateway knows about one position that needs a stop."""

    wanted: WantedStop
    grid: OrderGrid
    terms: StopTerms | None
    resting: OrderRequest | None = None
    """The acknowledged stop order, unless it is being cancelled."""
    obstacle: StopCause = StopCause.NONE
    """Why no order of the instrument may be sent or cancelled now."""
    free_lots: int | None = None
    """What the account can sell, including the lock of `resting`; None if that has not been read."""
    floor_ticks: int = 0
    """The lowest trigger within the venue's price band; 0 unless the band is known to apply to triggers."""

    @property
    def whole(self) -> WantedStop:
        """The wanted stop in the venue's current ticks and lots. The trigger moves away from the price."""
        wanted = self.wanted
        to_next_tick = -wanted.side * wanted.trigger_ticks % self.grid.price_ticks
        trigger_ticks = wanted.trigger_ticks + wanted.side * to_next_tick
        resting = self.resting
        # An order without a log index was adopted by a new session, which rounds the entry price to a tick.
        if resting is not None and not resting.index and abs(resting.trigger_ticks - trigger_ticks) <= 1:
            trigger_ticks = resting.trigger_ticks
        return wanted._replace(lots=wanted.lots - wanted.lots % self.grid.order_lots, trigger_ticks=trigger_ticks)

    @property
    def is_oversized(self) -> bool:
        resting = self.resting
        return resting is not None and (resting.side != self.wanted.side or resting.quantity_lots > self.wanted.lots)

    @property
    def is_covered(self) -> bool:
        """Whether an order for the whole position rests, at any level."""
        resting = self.resting
        if resting is None or resting.side != self.wanted.side:
            return False
        return self.wanted.lots - resting.quantity_lots < self.grid.order_lots


@dataclass(frozen=True, slots=True)
class Verdict:
    situation: Situation
    cause: StopCause
    """NONE if the wanted order rests. Otherwise the level must be watched."""
    order: WantedStop | None = None
    """The order that is due now."""
    needs_trial: bool = False
    """Whether the venue must first confirm that it would accept `order`."""

    @property
    def must_cancel(self) -> bool:
        """Whether the resting order would sell more than the position, and no successor can replace it."""
        return self.situation.is_oversized and self.order is None and self.situation.obstacle is StopCause.NONE


@dataclass(slots=True)
class _Refusals:
    """The refusals of orders and of their trials, until the venue accepts an order."""

    latest: OrderRequest | None = None
    reason: str = ""
    orders: int = 0
    refused_s: float = -math.inf
    pause_s: float = 0.0

    def add(self, request: OrderRequest, reason: str, now_s: float, *, is_trial: bool) -> None:
        self.latest = request
        self.reason = reason
        self.refused_s = now_s
        self.pause_s = TRIAL_PAUSE_S
        if not is_trial:
            self.orders += 1
            self.pause_s = REFUSAL_PAUSES_S[: self.orders][-1]
        if exceeds_count(reason):
            self.pause_s = min(self.pause_s, COUNT_PAUSE_MAX_S)

    def holds_back(self, order: WantedStop, now_s: float) -> bool:
        """Return whether an order must wait. Other terms may have ended the cause, so they are tried soon."""
        return now_s < self.refused_s + (self.pause_s if _has_terms(self.latest, order) else TRIAL_PAUSE_S)


@dataclass(slots=True)
class _History:
    """What has become of the stop orders of one position."""

    placed_s: float = -math.inf
    cancelled_by_owner_s: float = -math.inf
    refusals: _Refusals = field(default_factory=_Refusals)
    last_accepted: OrderRequest | None = None
    """The order whose terms return if the wanted order is refused."""
    fallback: WantedStop | None = None
    """The latest order that was due with those terms."""
    fallback_refusals: _Refusals = field(default_factory=_Refusals)
    closing_lots: int = 0
    """The position's size since `closing_since_s`; 0 unless it is being closed."""
    closing_since_s: float = -math.inf

    def is_fallback(self, lots: int, trigger_ticks: int) -> bool:
        return self.fallback is not None and (self.fallback.lots, self.fallback.trigger_ticks) == (lots, trigger_ticks)

    def follow_exit(self, wanted: WantedStop, now_s: float) -> None:
        lots = wanted.lots if wanted.is_closing else 0
        if lots != self.closing_lots:
            self.closing_lots = lots
            self.closing_since_s = now_s


class StopPolicy:
    def __init__(self, *, is_recording: bool) -> None:
        self._is_recording = is_recording
        self._histories: defaultdict[int, _History] = defaultdict(_History)
        self._budget = OrderBudget()

    def placed(self, instrument: int, now_s: float) -> None:
        if not self._is_recording:
            self._histories[instrument].placed_s = now_s
            self._budget.spend(now_s)

    def refused(self, request: OrderRequest, reason: str, now_s: float, *, is_trial: bool = False) -> bool:
        """Record the refusal of an order or of its trial, and return whether it is the first of a series."""
        history = self._histories[request.instrument]
        is_fallback = history.is_fallback(request.quantity_lots, request.trigger_ticks)
        is_first = history.refusals.latest is None and not is_fallback
        (history.fallback_refusals if is_fallback else history.refusals).add(request, reason, now_s, is_trial=is_trial)
        return is_first

    def accepted(self, request: OrderRequest) -> None:
        history = self._histories[request.instrument]
        if not history.is_fallback(request.quantity_lots, request.trigger_ticks):
            history.refusals = _Refusals()
        elif history.refusals.orders and history.fallback_refusals.latest is None:
            # The venue objects to the wanted terms, which no trial showed. Each attempt would cost this order.
            history.refusals.pause_s = REFUSAL_PAUSES_S[-1]
        history.fallback_refusals = _Refusals()

    def trigger_reached(self, instrument: int) -> None:
        """Record that the price has passed an order's trigger, whose terms therefore cannot return."""
        self._histories[instrument].last_accepted = None

    def cancelled_by_owner(self, instrument: int, now_s: float) -> None:
        self._histories[instrument].cancelled_by_owner_s = now_s
        self._histories[instrument].last_accepted = None

    def position_closed(self, instrument: int) -> None:
        self._histories.pop(instrument, None)

    def refusal(self, instrument: int) -> str:
        """Return why the wanted order was last refused; empty once the venue has accepted it."""
        return self._histories[instrument].refusals.reason

    def judge(self, situations: Iterable[Situation], now_s: float) -> dict[int, Verdict]:
        """Return a verdict for each instrument. Unprotected positions and oversized orders get the budget first."""
        verdicts = {}
        due = 0
        for situation in sorted(situations, key=self._priority):
            self._histories[situation.wanted.instrument].follow_exit(situation.wanted, now_s)
            verdict = self._judge(situation, now_s)
            if verdict.order is not None and situation.terms is not None and not self._is_recording:
                share = MOVES_SHARE if situation.is_covered and not situation.is_oversized else SHARE
                if due < self._budget.room(situation.terms.order_limits, share, now_s):
                    due += 1
                else:
                    verdict = replace(verdict, cause=StopCause.ORDER_LIMIT, order=None)
            verdicts[situation.wanted.instrument] = verdict
        return verdicts

    def _priority(self, situation: Situation) -> tuple[bool, bool, float, int]:
        at = situation.wanted.instrument
        can_wait = situation.resting is not None and not situation.is_oversized
        return can_wait, can_wait and situation.is_covered, self._histories[at].placed_s, at

    def _judge(self, situation: Situation, now_s: float) -> Verdict:
        history = self._histories[situation.wanted.instrument]
        history.last_accepted = situation.resting or history.last_accepted
        if _has_terms(situation.resting, situation.whole):
            history.refusals = _Refusals()
            return Verdict(situation, StopCause.NONE)
        if situation.obstacle in (StopCause.HALTED, StopCause.NO_VENUE):
            return Verdict(situation, situation.obstacle)
        order, shortfall = _fit(situation)
        if order is None or _has_terms(situation.resting, order):
            return Verdict(situation, shortfall)
        refusals = history.refusals
        if fallback := self._fallback(situation, order, now_s):
            order = history.fallback = fallback
            refusals = history.fallback_refusals
        elif history.is_fallback(order.lots, order.trigger_ticks):  # These terms are wanted again.
            history.fallback = None
        for cause in (self._pause(situation, order, refusals, now_s), situation.obstacle):
            if cause is not StopCause.NONE:
                return Verdict(situation, cause)
        # An oversized order must go whatever becomes of its successor.
        gives_up_order = situation.resting is not None and not situation.is_oversized
        needs_trial = not self._is_recording and (gives_up_order or refusals.latest is not None)
        return Verdict(situation, StopCause.PLACING, order, needs_trial)

    def _fallback(self, situation: Situation, order: WantedStop, now_s: float) -> WantedStop | None:
        """Return the last accepted terms if they are due, because no order rests and the venue refuses `order`."""
        history = self._histories[order.instrument]
        last = history.last_accepted
        if self._is_recording or situation.resting is not None or last is None or last.side != order.side:
            return None
        if history.refusals.latest is None and order.trigger_ticks >= situation.floor_ticks:
            return None
        fallback = order._replace(lots=min(order.lots, last.quantity_lots), trigger_ticks=last.trigger_ticks)
        is_refused = fallback.trigger_ticks < situation.floor_ticks or history.fallback_refusals.holds_back(
            fallback, now_s
        )
        return None if fallback == order or is_refused else fallback

    def _pause(self, situation: Situation, order: WantedStop, refusals: _Refusals, now_s: float) -> StopCause:
        """Return why `order` must wait, or NONE."""
        history = self._histories[order.instrument]
        if self._is_recording:
            return StopCause.REFUSED if _has_terms(refusals.latest, order) else StopCause.NONE
        if now_s < history.cancelled_by_owner_s + OWNER_PAUSE_S:
            return StopCause.OWNER_CANCELLED
        if order.trigger_ticks < situation.floor_ticks:
            refusals.pause_s = min(refusals.pause_s, TRIAL_PAUSE_S)  # The price alone decides when this cause ends.
            return StopCause.PRICE_BAND
        if refusals.holds_back(order, now_s):
            return StopCause.REFUSED
        if order.is_closing and now_s < history.closing_since_s + CLOSING_PAUSE_S:
            return StopCause.ORDER_UNDER_WAY
        if _only_tightens(situation.resting, order) and now_s < history.placed_s + MOVE_INTERVAL_S:
            return StopCause.TIGHTENED
        return StopCause.NONE


def _fit(situation: Situation) -> tuple[WantedStop | None, StopCause]:
    """Return the largest order that the venue should accept, or None, and why it is not for the whole position."""
    terms = situation.terms
    grid = situation.grid
    whole = situation.whole
    if grid.is_stopped:
        return None, StopCause.NOT_TRADED
    if whole.trigger_ticks < 1 or not grid.reaches_minimums(whole.lots, whole.trigger_ticks):
        return None, StopCause.BELOW_MINIMUM
    if terms is None:
        return None, StopCause.UNSUPPORTED
    lots = whole.lots
    shortfall = StopCause.BELOW_MINIMUM
    if 0 < terms.lots_max < lots:
        lots = terms.lots_max
        shortfall = StopCause.ABOVE_MAXIMUM
    if situation.free_lots is not None and whole.side < 0:
        # Balances may lag, but the account certainly has what the resting order locks.
        free_lots = max(situation.free_lots, 0 if situation.resting is None else situation.resting.quantity_lots)
        if free_lots < lots:
            lots = free_lots
            shortfall = StopCause.LOCKED
    lots -= lots % math.lcm(grid.order_lots, terms.step_lots)
    if terms.reaches_minimums(lots, whole.trigger_ticks) and grid.reaches_minimums(lots, whole.trigger_ticks):
        return whole._replace(lots=lots), shortfall
    return None, shortfall


def _has_size(request: OrderRequest, order: WantedStop) -> bool:
    return request.side == order.side and request.quantity_lots == order.lots


def _has_terms(request: OrderRequest | None, order: WantedStop) -> bool:
    return request is not None and _has_size(request, order) and request.trigger_ticks == order.trigger_ticks


def _only_tightens(resting: OrderRequest | None, order: WantedStop) -> bool:
    if resting is None or not _has_size(resting, order):
        return False
    return order.side * (resting.trigger_ticks - order.trigger_ticks) > 0
