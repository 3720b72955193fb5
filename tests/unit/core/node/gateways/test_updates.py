"""Which of the operator's changes a node sends to the gateways."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from core.model.state.entries import Applied, encode_trading_change, sum_of
from core.node.gateways.updates import GatewayUpdates
from tests.support.node_context import node_context
from tests.support.state.machine import committed, make_state
from tests.support.state.trading import ACTIVE, press


@pytest.mark.parametrize(("problem", "is_sent"), [("", True), ("superseded", False)])
def test_a_refused_change_is_sent_neither_at_once_nor_later(problem: str, is_sent: bool) -> None:
    endpoint = Mock()
    updates = GatewayUpdates(
        context=node_context(state=make_state()), replica=Mock(leader=0), endpoint=endpoint, links=Mock()
    )
    change = press(ACTIVE, 1)
    payload = encode_trading_change(change)
    updates.on_entry(committed(1, payload), sum_of([(payload, Applied(change, problem=problem))]), recovered=False)
    assert endpoint.send.called is is_sent
    endpoint.reset_mock()
    updates.tell_changes()
    assert endpoint.send.called is is_sent
