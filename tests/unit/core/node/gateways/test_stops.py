"""When a node exchanges messages about stops with the gateway."""

from __future__ import annotations

from unittest.mock import Mock

from core.model.records import OrderState
from core.model.state.order_messages import StopsDue
from core.node.gateways.stops import StopLink
from tests.support.state.generations import Log


def test_without_the_option_nothing_is_sent_and_nobody_is_woken() -> None:
    log = Log()
    log.appoint()
    wire = Mock()
    link = StopLink(log.state, wire, Mock())
    log.apply(log.report(log.buy(0), OrderState.FILLED, trade_id=1, lots=10))
    link.follow_log()
    link.announce()
    link.orders_moved()
    wire.send.assert_not_called()
    assert not link.has_news.is_set()


def test_a_placement_is_audited_while_a_trade_holds_it_up() -> None:
    link = StopLink(Log().state, Mock(), Mock())
    link.deliver(StopsDue([0], last_report=0).message())
    link.deliver(StopsDue([], last_report=0).message())
    assert link.is_work_due


def test_a_report_is_due_until_the_log_has_it() -> None:
    log = Log()
    log.appoint()
    link = StopLink(log.state, Mock(), Mock())
    link.deliver(StopsDue([], last_report=1).message())
    assert link.is_work_due
    log.apply(log.report(log.buy(0), OrderState.EXPIRED))
    assert not link.is_work_due
