"""When a node appoints and audits a gateway."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock, Mock, call

import pytest

from core.model.messages import OrderKind, application
from core.model.records import VenueState
from core.model.rules import NEWEST_RULES
from core.model.state.generations import NONCE_BYTES, encode_candidacy, sign_candidacy
from core.model.state.order_messages import Audit, Offer
from core.node.agreement import LeadershipLostError, RefusedError
from core.node.gateways.links import GatewayLinks
from core.session.store import GATEWAY_ID
from net.messages import Application, Channel
from tests.support.node_context import node_context
from tests.support.state.generations import Log, signer

OFFER = sign_candidacy(GATEWAY_ID, bytes(NONCE_BYTES), 0, signer(GATEWAY_ID))


class Node:
    def __init__(self, log: Log) -> None:
        self.wire = Mock()
        self.commit = AsyncMock()
        self.event = Mock()
        self.links = GatewayLinks(
            node_context(state=log.state, sign=signer(0), event=self.event),
            wire=self.wire,
            orders=Mock(),
            agreement=Mock(commit=self.commit),
            leader=Mock(),
            on_trading=Mock(),
            stops=Mock(),
            due=Mock(allowed=log.state.due_orders),
        )


@pytest.mark.parametrize("error", [LeadershipLostError, RefusedError])
def test_a_failed_appointment_is_not_reported_and_keeps_the_candidacy(error: type[Exception]) -> None:
    node = Node(Log())
    node.commit.side_effect = error
    node.links._appointer.offered(OFFER)
    asyncio.run(node.links._appoint(OFFER))
    node.commit.assert_awaited_once()
    node.event.assert_not_called()
    assert node.links.awaits_appointment()


@pytest.mark.parametrize(("rules", "awaits"), [(NEWEST_RULES - 1, False), (NEWEST_RULES, True)])
def test_a_candidacy_counts_only_under_the_newest_rules(rules: int, awaits: bool) -> None:
    links = Node(Log(rules)).links
    links._appointer.offered(OFFER)
    assert links.awaits_appointment() is awaits


@pytest.mark.parametrize("generation", [0, 1])
def test_only_an_appointed_gateway_is_audited(generation: int) -> None:
    log = Log()
    if generation:
        log.appoint()
    node = Node(log)
    node.links._appointer.serves(GATEWAY_ID, generation, VenueState.CONNECTED)
    audit = Audit(ids=[])
    node.links.request_audit(audit)
    assert node.wire.send.call_args_list == ([call(GATEWAY_ID, audit.message())] if generation else [])


@pytest.mark.parametrize(
    "message",
    [
        Application(Channel.ORDER, OrderKind.CANDIDACY, 0, 0, 0, b"", encode_candidacy(OFFER)),
        application(Channel.ORDER, OrderKind.VENUE, {"state": "connected", "generation": 0}),
    ],
)
def test_a_gateway_of_release_0_7_counts_as_absent_until_it_is_upgraded(message: Application) -> None:
    links = Node(Log()).links
    links.deliver(GATEWAY_ID, message)
    assert links.outdated == {GATEWAY_ID}
    assert not links.reaches_gateway()
    links.lost(GATEWAY_ID)
    links.deliver(GATEWAY_ID, Offer(encode_candidacy(OFFER), NEWEST_RULES).message())
    assert not links.outdated
    assert links.awaits_appointment()
