"""The questions that a node asks about the orders that are committed, and whose result the log does not have yet.

The result of an ordinary order is its end, and that of a stop order is the venue's acknowledgement. Both normally come
within seconds. A resting stop is not open in this sense (`core.model.state.stops`). Orders are listed oldest first.
"""

from __future__ import annotations

from itertools import takewhile

from core.model.state.entries import OpenDecision
from core.model.state.machine import SwarmState


def count_open(state: SwarmState) -> int:
    return len(state.open_decisions)


def has_open_orders(state: SwarmState) -> bool:
    return bool(state.open_decisions)


def open_ids(state: SwarmState) -> set[str]:
    return set(state.open_decisions)


def oldest_open_order(state: SwarmState) -> OpenDecision | None:
    return next(iter(state.open_decisions.values()), None)


def orders_under_way(state: SwarmState) -> list[OpenDecision]:
    """Return the open orders that are worth sending and waiting for.

    An order in doubt is not: the gateway looks it up, which can take long.
    """
    in_doubt = state.generations.in_doubt
    return [each for name, each in state.open_decisions.items() if name not in in_doubt]


def orders_of_step(state: SwarmState, step: int) -> list[OpenDecision]:
    """Return the open orders that count towards a step, which neither a stop order nor an adopted order does."""
    decided = (each for each in state.open_decisions.values() if each.committed.entry.index)
    return [each for each in decided if each.step == step and not each.trigger_ticks]


def open_ids_up_to(state: SwarmState, index: int) -> list[str]:
    """Return the ids of the open orders that were committed in log entry `index` or before."""
    orders = takewhile(lambda each: each.committed.entry.index <= index, state.open_decisions.values())
    return [each.client_order_id for each in orders]


def stops_under_way(state: SwarmState) -> list[OpenDecision]:
    """Return the stop orders that are neither acknowledged nor in doubt."""
    return [each for each in orders_under_way(state) if each.trigger_ticks] if state.stops.orders else []
