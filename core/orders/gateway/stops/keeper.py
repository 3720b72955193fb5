"""Applies `StopPolicy` to the gateway's orders, the venue's reports and its quotes."""

from __future__ import annotations

import math
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final

from core.exchanges.connectors.connector import Connector, stop_terms_at, would_trigger
from core.model.orders import FINAL, STOP_PREFIX, Order, OrderRequest
from core.model.orders.ends import (
    FORGOTTEN,
    Cause,
    cause_of,
    expired_after_trigger,
    is_outside_band,
    is_withdrawn,
    may_follow_rule_change,
    was_not_journalled,
    was_overtaken_by_stop,
)
from core.model.orders.reports import ExecutionReport, OrderUpdate, Touch, Transfer
from core.model.protection import CAUSES, ROUTINE_CAUSES, StopCause, StopCheck
from core.model.records import OrderState, Severity, VenueState
from core.model.state.signed_changes import TradingState
from core.model.state.stops import WantedStop
from core.orders.gateway.context import GatewayContext
from core.orders.gateway.gateway import OrderGateway
from core.orders.gateway.rules.grids import OrderGrids
from core.orders.gateway.stops.balances import FreeCoins
from core.orders.gateway.stops.checks import StopChecks
from core.orders.gateway.stops.policy import OWNER_PAUSE_S, Situation, StopPolicy, Verdict
from core.orders.gateway.stops.trials import StopTrials
from core.orders.gateway.stops.wanted import WantedStops
from core.orders.gateway.stops.watch import LevelWatch
from net.messages import Committed

_NOT_WANTED: Final = "the position or its stop is gone"
_OVERSIZED: Final = "the position has shrunk"
_VANISHED: Final = "the venue accepted it, but no longer has a record of it"
_TOO_SMALL: Final = "at its stop, the position is below the venue's minimum order; the sale may be refused"


class StopKeeper:
    """Finds the stop orders that are due, cancels the unwanted ones, and reports touched levels."""

    def __init__(
        self,
        context: GatewayContext,
        gateway: OrderGateway[Committed],
        connector: Connector,
        *,
        wanted: WantedStops,
        review_soon: Callable[[], None],
    ) -> None:
        self._context = context
        self._gateway = gateway
        self._connector = connector
        self._wanted = wanted
        self.review_soon = review_soon
        self.is_recording = connector.replays and context.quotes is None
        self._policy = StopPolicy(is_recording=self.is_recording)
        self._grids = OrderGrids(context.spec, gateway.rules)
        self._coins = FreeCoins(gateway.reconciler, self)
        self._trials = StopTrials(connector, self)
        self._band_binds_triggers = False
        """Whether the venue has refused a trigger outside its price band. Its documentation leaves that open."""
        self._checks = StopChecks(context.spec)
        self.watch = None if context.quotes is None else LevelWatch(context, connector, self)
        self._verdicts: dict[int, Verdict] = {}
        self._touches: dict[int, WantedStop] = {}
        """By instrument, a touched level that is not in the journal yet."""
        self._counted: set[str] = set()
        """The open stop orders that the policy knows of."""
        self._warned: dict[int, StopCause] = {}
        """By instrument, the lasting cause that was last warned of, until the wanted order rests."""
        self.due: list[WantedStop] = []
        """The orders that wait only for the leader, as of the last review."""

    @property
    def is_idle(self) -> bool:
        """Whether every wanted order rests and no target is watched, so that time alone changes nothing."""
        if self._wanted.targets:
            return False
        return all(each.cause is StopCause.NONE for each in self._verdicts.values()) and not self._unwanted()

    @property
    def is_settled(self) -> bool:
        """Whether each wanted stop rests or cannot, and no stop order is being placed or cancelled."""
        passing = (*ROUTINE_CAUSES, StopCause.IN_DOUBT, StopCause.NO_VENUE)
        if any(each.cause in passing or each.must_cancel for each in self._verdicts.values()):
            return False
        return all(map(is_resting, self._gateway.stop_orders())) and not self._unwanted()

    def held_up(self) -> set[int]:
        """Return the instruments whose stop order waits for another order, for the nodes or for the balances."""
        waiting = {at for at, each in self._verdicts.items() if each.cause in ROUTINE_CAUSES}
        return waiting.difference(each.instrument for each in self.due)

    def reported(self, report: ExecutionReport) -> None:
        """Follow a journalled report, which the guard's portfolio has already booked."""
        match report:
            case OrderUpdate():
                self._order_reported(report)
            case Touch(level_ticks=value) | Transfer(lots=value) if value:
                self._position_changed(report)

    def _order_reported(self, report: OrderUpdate) -> None:
        is_stop = report.client_order_id.startswith(STOP_PREFIX)
        if is_stop or report.last_quantity:
            guard = self._context.guard
            guard.stop_gaps.reported(report, guard.portfolio.positions.item(report.instrument))
        if report.last_quantity:
            self._position_changed(report)
        if is_stop and (order := self._gateway.order(report.client_order_id)) is not None:
            self._stop_reported(order, report)

    def _position_changed(self, report: ExecutionReport) -> None:
        at = report.instrument
        self._wanted.position_changed(at, report.sequence)
        self._coins.forget(at)
        stop = self._wanted.stops.get(at)
        if stop is not None and self._ends_stop(report, stop.side):
            self._wanted.drop(at)
            self._touches.pop(at, None)

    def review(self) -> None:
        """Bring `due`, the cancels and the watched levels up to date. Raises sqlite3.Error."""
        self.due = []
        self._report_touches()
        orders: defaultdict[int, list[Order]] = defaultdict(list)
        for order in self._gateway.open_orders():
            orders[order.request.instrument].append(order)
            if order.request.trigger_ticks and order.state is OrderState.SUBMITTED:
                self._count(order.request)
        for at in self._verdicts.keys() - self._wanted.stops.keys():
            self._policy.position_closed(at)
        now_s = time.monotonic()
        situations = [self._situation(stop, orders[at]) for at, stop in self._wanted.stops.items()]
        self._verdicts = self._policy.judge(situations, now_s)
        self._checks.follow(self._verdicts, now_s)
        lacking = {at: each for at, each in self._verdicts.items() if each.cause is not StopCause.NONE}
        self._warned = {at: cause for at, cause in self._warned.items() if at in lacking}
        if self.watch is not None:
            stops = (each.situation.wanted for each in lacking.values())
            self.watch.follow([*(stop for stop in stops if stop.is_watched), *self._wanted.targets.values()])
        for at, verdict in lacking.items():
            # An order at a touched level would be refused, and its predecessor cancelled for nothing.
            if verdict.situation.obstacle is StopCause.NONE and at not in self._touches:
                self._apply(verdict)
        if unwanted := self._unwanted():
            self._gateway.cancel_stops(unwanted, _NOT_WANTED)

    def checks(self) -> dict[str, StopCheck]:
        """Describe each wanted stop, and each order that rests without one, as after its level has been passed."""
        resting = {each.instrument: each for each in self._resting(self._gateway.stop_orders())}
        found = {at: self._checks.of_order(request) for at, request in resting.items()}
        for at, verdict in self._verdicts.items():
            # No review follows an acknowledgement that arrives while the gateway shuts down.
            if verdict.cause is not StopCause.NONE and verdict.situation.resting == resting.get(at):
                found[at] = self._check(at, verdict)
        return {self._context.spec.symbols[at]: check for at, check in found.items()}

    async def close(self) -> None:
        await self._coins.close()
        await self._trials.close()
        if self.watch is not None:
            await self.watch.close()

    def _check(self, at: int, verdict: Verdict) -> StopCheck:
        if self._is_halted():  # An order may still be due, but a touch would sell nothing.
            verdict = replace(verdict, situation=replace(verdict.situation, obstacle=StopCause.HALTED))
        has_quotes = None if self.watch is None or self._is_closing(at) else self.watch.has_quotes(at)
        refusal = self._policy.refusal(at)
        return self._checks.of_verdict(verdict, time.monotonic(), has_quotes=has_quotes, refusal=refusal)

    def _situation(self, stop: WantedStop, orders: Sequence[Order]) -> Situation:
        at = stop.instrument
        if at in self._wanted.outdated:
            stop = stop._replace(lots=abs(self._context.guard.portfolio.positions.item(at)))
        return Situation(
            wanted=stop,
            grid=self._grids.of(at),
            terms=stop_terms_at(self._connector, at, stop.side),
            resting=next(iter(self._resting(orders)), None),
            obstacle=self._obstacle(at, orders),
            free_lots=self._coins.lots(at),
            floor_ticks=self._floor_ticks(at, stop.side) if self._band_binds_triggers else 0,
        )

    def _resting(self, orders: Sequence[Order]) -> list[OrderRequest]:
        return [self._gateway.ledger.stops.as_resting(each.request) for each in orders if is_resting(each)]

    def _floor_ticks(self, instrument: int, side: int) -> int:
        """Return the lowest price within the venue's band at the current quote; 0 if that is unknown."""
        terms = stop_terms_at(self._connector, instrument, side)
        if terms is None or self._context.quotes is None:
            return 0
        return math.ceil(terms.price_floor * (self._context.quotes.books.middle(instrument) or 0))

    def _obstacle(self, instrument: int, orders: Sequence[Order]) -> StopCause:
        if self._is_halted() and not self._is_in_gap(instrument, orders):
            return StopCause.HALTED
        if self._gateway.state is not VenueState.CONNECTED:
            return StopCause.NO_VENUE
        if self._gateway.doubt_gate.blocks_closing(instrument):
            return StopCause.IN_DOUBT
        passed = (OrderState.INITIALISED, OrderState.UNKNOWN)
        under_way = [each for each in orders if each.state not in passed and not is_resting(each)]
        if any(not each.request.trigger_ticks for each in under_way):
            return StopCause.ORDER_UNDER_WAY
        return StopCause.PLACING if under_way or instrument in self._wanted.outdated else StopCause.NONE

    def _is_in_gap(self, instrument: int, orders: Sequence[Order]) -> bool:
        """Return whether a position must get its stop despite a halt. A recording's prices stand still in a halt."""
        if self.is_recording or any(map(is_resting, orders)):
            return False
        if any(each.request.trigger_ticks and each.state is OrderState.PENDING_CANCEL for each in orders):
            return True  # Nothing is placed before the cancel's report, but `kill` must wait for the outcome.
        guard = self._context.guard
        return guard.stop_gaps.may_close(instrument, abs(guard.portfolio.positions.item(instrument)))

    def _apply(self, verdict: Verdict) -> None:
        at = verdict.situation.wanted.instrument
        resting = verdict.situation.resting
        is_prepared = self.is_recording or (self._coins.prepare(verdict) and self._trials.prepare(verdict))
        if is_prepared and verdict.order is not None:
            self.due.append(verdict.order)
        if resting is not None and verdict.must_cancel:
            self._gateway.cancel_stops([resting.client_order_id], _OVERSIZED)
        if verdict.cause is StopCause.BELOW_MINIMUM and resting is None:
            self._warn_once(at, verdict.cause, _TOO_SMALL)
        elif verdict.cause is StopCause.PRICE_BAND:
            self._warn_once(at, verdict.cause, f"{CAUSES[verdict.cause]}; {self._consequence(at)}")

    def _unwanted(self) -> list[str]:
        """Return the ids of the open stop orders that must be cancelled."""
        names = []
        for order in self._gateway.stop_orders() if self._wanted.unwanted else ():
            request = order.request
            # The nodes that name an order may be behind those that want its stop again.
            is_kept = request.instrument in self._wanted.stops or self._is_halted()
            is_needed = is_kept and self._has_position(request.instrument, request.side)
            if request.client_order_id in self._wanted.unwanted and not is_needed:
                names.append(request.client_order_id)
        return names

    def _stop_reported(self, order: Order, report: OrderUpdate) -> None:
        request = order.request
        at = request.instrument
        if report.state is OrderState.ACCEPTED:
            self._policy.accepted(request)
        if report.state not in FINAL:
            return
        self._counted.discard(request.client_order_id)
        if order.state is not OrderState.CANCELLED:
            self._trials.forget(at)
        if order.cumulative_quantity:
            return
        if cause_of(report.reason) is Cause.CANCELLED_BY_OWNER:
            self._policy.cancelled_by_owner(at, time.monotonic())
            self._coins.suspect(at)
            self._warn(at, f"the stop order was cancelled at the exchange; none is placed for {OWNER_PAUSE_S:.0f} s")
        elif _was_reached(order) and self._acts_on_touch(at):
            self._policy.trigger_reached(at)
            stop = self._wanted.stops.get(at)
            # The level may have been loosened since the order was signed.
            if stop is not None and stop.side * (request.trigger_ticks - stop.trigger_ticks) >= 0:
                self.touched(stop)
        elif self._is_refusal(order):
            self._coins.suspect(at)
            reason = _VANISHED if report.reason == FORGOTTEN else report.reason or f"it has {report.state}"
            self._refused(request, reason, is_trial=False)

    def trial_refused(self, request: OrderRequest, reason: str) -> None:
        if request.instrument in self._wanted.stops:
            self._refused(request, reason, is_trial=True)
        if self._gateway.rules is not None and may_follow_rule_change(reason) and not is_outside_band(reason):
            self._gateway.rules.read_soon()

    def _refused(self, request: OrderRequest, reason: str, *, is_trial: bool) -> None:
        at = request.instrument
        is_first = self._policy.refused(request, reason, time.monotonic(), is_trial=is_trial)
        if is_outside_band(reason) and request.trigger_ticks < self._floor_ticks(at, request.side):
            self._band_binds_triggers = True  # The next review warns.
        elif is_first:
            self._warn(at, f"the stop order failed ({reason}); {self._consequence(at)}")

    def _consequence(self, instrument: int) -> str:
        """Describe what protects a position while the venue refuses its wanted order."""
        if self._resting(self._gateway.ledger.stops.in_instrument(instrument)):
            return "the earlier order stays at the venue"
        state = "acts at the close" if self.watch is None else "is watched"
        return f"the stop {state if self._acts_on_touch(instrument) else 'is off'} until an order rests"

    def _is_refusal(self, order: Order) -> bool:
        """Return whether an order failed at the venue or on its way there.

        A leader can have an order denied, or send it too late. It must not gain a pause by that.
        """
        if order.state not in (OrderState.REJECTED, OrderState.EXPIRED):
            return False
        if order.venue_order_id:
            return True
        if self.is_recording:
            return order.state is OrderState.REJECTED
        if is_withdrawn(order.reason) or was_overtaken_by_stop(order.reason) or was_not_journalled(order.reason):
            return False
        return not self._context.deadlines.is_half_over(order.request.deadline_ms, self._context.settings.now_ms())

    def _count(self, request: OrderRequest) -> None:
        if request.client_order_id not in self._counted:
            self._counted.add(request.client_order_id)
            self._policy.placed(request.instrument, time.monotonic())

    def touched(self, stop: WantedStop) -> None:
        # A quote can arrive in the middle of a check of other orders, so the journal is written later.
        if self._is_wanted(stop) and not self._is_halted():
            if not (stop.is_target and stop.instrument in self._touches):
                self._touches[stop.instrument] = stop
            self.review_soon()

    def _report_touches(self) -> None:
        while self._touches:
            at, stop = self._touches.popitem()
            if self._is_wanted(stop):
                self._gateway.report_touch(at, stop.trigger_ticks, is_target=stop.is_target)

    def _is_wanted(self, stop: WantedStop) -> bool:
        return stop.instrument in (self._wanted.targets if stop.is_target else self._wanted.stops)

    def _has_position(self, instrument: int, order_side: int) -> bool:
        return self._context.guard.portfolio.positions.item(instrument) * order_side < 0

    def _ends_stop(self, report: ExecutionReport, order_side: int) -> bool:
        """Return whether a report fires a stop, leaves no position, or is of an exit that has left only dust."""
        at = report.instrument
        if isinstance(report, Touch) or not self._has_position(at, order_side):
            return True
        if not isinstance(report, OrderUpdate):
            return False
        grid = self._grids.of(at)
        lots = abs(self._context.guard.portfolio.positions.item(at))
        is_dust = not grid.reaches_minimums(lots - lots % grid.order_lots, report.last_price_ticks)
        return report.client_order_id.startswith(STOP_PREFIX) or (report.side == order_side and is_dust)

    def _is_closing(self, instrument: int) -> bool:
        stop = self._wanted.stops.get(instrument)
        return stop is not None and not stop.is_watched

    def _acts_on_touch(self, instrument: int) -> bool:
        return not (self._is_closing(instrument) or self._is_halted())

    def _is_halted(self) -> bool:
        return self._context.guard.trading is TradingState.HALTED

    def _warn_once(self, instrument: int, cause: StopCause, text: str) -> None:
        if self._warned.get(instrument) is not cause:
            self._warned[instrument] = cause
            self._warn(instrument, text)

    def _warn(self, instrument: int, text: str) -> None:
        self._context.feed.event(Severity.WARNING, f"{self._context.spec.symbols[instrument]}: {text}")


def is_resting(order: Order) -> bool:
    return order.request.trigger_ticks > 0 and order.state is OrderState.ACCEPTED


def _was_reached(stop: Order) -> bool:
    """Return whether a stop order ended without a fill although the price had reached its trigger."""
    return would_trigger(stop.reason) or (stop.state is OrderState.EXPIRED and expired_after_trigger(stop.reason))
