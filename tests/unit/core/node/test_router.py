"""Which messages end a node's rest."""

from __future__ import annotations

from dataclasses import fields
from unittest.mock import Mock

import pytest

from core.model.messages import OrderKind, application
from core.node.router import MessageRouter
from core.session.store import GATEWAY_ID
from net.messages import Channel


@pytest.mark.parametrize(
    ("kind", "rouses"), [(OrderKind.REPORTS, False), (OrderKind.EXIT_PRICES, False), (OrderKind.VENUE, True)]
)
def test_responses_to_polls_do_not_end_the_rest(monkeypatch: pytest.MonkeyPatch, kind: OrderKind, rouses: bool) -> None:
    quiet = Mock()
    monkeypatch.setattr("core.node.router.QUIET", quiet)
    router = MessageRouter(**{each.name: Mock() for each in fields(MessageRouter) if each.init})
    router.on_message(GATEWAY_ID, application(Channel.ORDER, kind))
    assert router.gateways.deliver.called
    assert quiet.rouse.called == rouses
