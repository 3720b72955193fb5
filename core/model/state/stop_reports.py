"""Books the reports on stop orders and touches in the replicated state, and applies the firings that they cause."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable
from typing import Protocol

from core.model.orders import FINAL
from core.model.orders.reports import TOUCH, Touch
from core.model.proposals import Reason
from core.model.records import OrderState
from core.model.rule_history import RULES_OF_TARGET_LIMITS
from core.model.state.due_entries import EntryBooks
from core.model.state.due_targets import DueTargets
from core.model.state.entries import Applied, OpenDecision
from core.model.state.generations import Generations
from core.model.state.stops import BarLoss, StopOrder, StopOrders
from core.model.stops import Firing


class StopBooks(EntryBooks, Protocol):
    """The further fields of `core.model.state.machine.SwarmState` that a stop's reports read or change."""

    rules: int
    generations: Generations
    open_decisions: OrderedDict[str, OpenDecision]
    orders_closed: dict[OrderState, int]
    due_targets: DueTargets
    stops: StopOrders


def move_stop_order(books: StopBooks, stop: StopOrder, state: OrderState) -> None:
    """Record a stop order's new state. Once it has rested, a doubt about it is left to the gateway."""
    name = stop.request.client_order_id
    if state in FINAL:
        del books.stops.orders[name]
        books.open_decisions.pop(name, None)
        books.generations.close(name)
        if state is OrderState.FILLED:  # Most stop orders are cancelled, which is no failure to fill.
            books.orders_closed[state] = books.orders_closed.get(state, 0) + 1
    elif state in (OrderState.ACCEPTED, OrderState.PARTIALLY_FILLED):
        books.open_decisions.pop(name, None)
        books.generations.in_doubt.pop(name, None)
    elif state is OrderState.UNKNOWN and name in books.open_decisions:
        books.generations.in_doubt[name] = stop.request.instrument


def firing_of_touch(books: StopBooks, touch: Touch) -> Firing | None:
    """Return the firing that a touch causes; None if the position or its level has gone meanwhile."""
    at = touch.instrument
    if not books.tracks.latest.distances[at].within_bar:
        return None
    levels = books.stop_levels(at)
    if levels is None:
        return None
    reason = levels.stop_reason
    if touch.is_target:
        reason = Reason.TAKE_PROFIT.value if levels.take_profit_ticks else 0
    return Firing(at, levels.side, reason, TOUCH, touch.sequence) if reason else None


def fire(books: StopBooks, firing: Firing) -> None:
    """Keep the instrument flat, and have the rest of the position closed. On a recording, the next step closes it."""
    books.stops.fired[firing.instrument] = firing
    is_limited = firing.reason == Reason.TAKE_PROFIT and books.rules >= RULES_OF_TARGET_LIMITS
    if is_limited and books.due_targets.closes_at_any_price(firing.instrument):
        return
    books.tracks.fire(firing.instrument, firing.side, firing.reason, books.rules)
    if books.spec.is_live:
        books.due_targets.close(firing.instrument, firing.side, firing.reason, books.portfolio)


def count_losses(books: StopBooks, booked: Applied) -> None:
    """Update `StopOrders.losses` for each instrument with a firing or a priced transfer since its last close."""
    losses = books.stops.losses
    priced = [each for each in booked.transfers if books.marks.item(each.instrument) not in (0, each.price)]
    for at in [each.instrument for each in booked.firings] + [each.instrument for each in priced]:
        if at not in losses or losses[at].after_step != books.decided_step[at]:
            losses[at] = BarLoss(at, after_step=books.decided_step.item(at), quanta=0)
    for fill in (*booked.fills, *priced):
        at = fill.instrument
        mark = books.marks.item(at)
        if mark and at in losses and losses[at].after_step == books.decided_step[at]:
            cost = fill.side * fill.quantity * (fill.price - mark) + fill.fee
            losses[at] = losses[at]._replace(quanta=losses[at].quanta + cost)


def keep_closing(books: StopBooks, instruments: Iterable[int]) -> None:
    """Renew the exit of those instruments that a fired stop keeps flat, as after a purchase that was under way."""
    tracks = books.tracks.latest
    for at in instruments:
        if at in books.stops.fired and tracks.stops[at] and books.spec.is_live:
            books.due_targets.close(at, tracks.signals[at], tracks.stops[at], books.portfolio)
