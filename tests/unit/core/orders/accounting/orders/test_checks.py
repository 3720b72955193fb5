"""`verify`'s rules for a stop order that sells 10 lots at a trigger of 95 ticks."""

from dataclasses import replace
from unittest import mock

import pytest

from core.exchanges.local.events import OrderAccepted, OrderEnded, OrderStatus
from core.model.records import OrderState
from core.orders.accounting.orders.by_order import Decided, Journalled, Reported, VenueAccount
from core.orders.accounting.orders.checks import OrderChecks
from core.orders.accounting.orders.sources import Journal

TERMS = (0, -1, 10, 95, 3)
PLACED = OrderAccepted(1, 0, 7, "ts-1", 1, 0, -1, 0, 10, "IOC", 3, trigger_ticks=95)


def check(state: OrderState, *events) -> tuple[OrderChecks, set[str]]:
    sources = mock.Mock(journals=[Journal("gateway", mock.Mock(), 1, 1)], adopted={})
    log = mock.Mock(last_report=1, open_decisions={})
    log.stops.orders = {"ts-1"}
    log.portfolio.instruments = 1
    found = mock.Mock()
    checks = OrderChecks(sources, mock.Mock(state=log), found, running=False, has_venue=True, has_all_reports=True)
    row = Journalled(0, TERMS, 1, 9, 0, state, (0, 0, 0), 7, "", has_trigger=True)
    ((name, at_venue),) = VenueAccount(1, [10]).orders(events)
    checks.check(name, [Decided(TERMS, 1), row, Reported(TERMS, [0], [], state, sequence=1), at_venue])
    return checks, {call.args[0] for call in found.call_args_list}


@pytest.mark.parametrize("state", [OrderState.ACCEPTED, OrderState.UNKNOWN])
def test_a_stop_may_outlast_the_swarm(state: OrderState) -> None:
    checks, broken = check(state, PLACED)
    assert (broken, checks.counts["stop orders left resting"]) == (set(), 1)


def test_a_cancelled_stop_is_no_unfilled_order() -> None:
    checks, broken = check(OrderState.CANCELLED, PLACED, OrderEnded(2, 0, 7, OrderStatus.CANCELED, ""))
    assert (broken, checks.ended.total()) == (set(), 0)


@pytest.mark.parametrize(("trigger", "rule"), [(0, "stop has its trigger"), (94, "order is at the venue")])
def test_the_venue_must_have_the_decided_trigger(trigger: int, rule: str) -> None:
    _, broken = check(OrderState.ACCEPTED, replace(PLACED, trigger_ticks=trigger))
    assert rule in broken
