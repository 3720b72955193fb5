"""A monitor follows the newest gateway generation."""

from __future__ import annotations

from core.model.messages import GatewayReport
from core.observe.client.gateways import GatewayNews
from core.session.store import GATEWAY_ID
from tests.support.state.generations import STANDBY_ID


def report(generation: int) -> GatewayReport:
    return GatewayReport(1, "connected", 0, 0, 0, (), generation=generation, standby=not generation)


def test_a_replaced_gateway_that_wakes_up_is_not_shown_as_active() -> None:
    news, both = GatewayNews(), (GATEWAY_ID, STANDBY_ID)
    news.known = both
    assert [news.hear(GATEWAY_ID, report(1)), news.hear(STANDBY_ID, report(0))] == [True, False]
    assert [row.state for row in news.rows(both)] == ["active", "standby"]
    assert [row.state for row in news.rows([STANDBY_ID])] == ["away", "standby"]
    assert [news.hear(STANDBY_ID, report(2)), news.hear(GATEWAY_ID, report(1))] == [True, False]
    assert ([row.state for row in news.rows(both)], news.active(both)) == (["standby", "active"], STANDBY_ID)
