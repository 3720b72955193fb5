"""When a node appoints and audits a gateway."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock, Mock, call

import pytest

from core.model.records import VenueState
from core.model.rule_history import RULES_OF_GENERATIONS
from core.node.agreement import LeadershipLostError, RefusedError
from core.node.gateways.links import GatewayLinks
from core.runtime.session import GATEWAY_ID
from core.state.generations import NONCE_BYTES, sign_candidacy
from core.state.order_messages import Audit
from tests.support.state.generations import Log, signer

OFFER = sign_candidacy(GATEWAY_ID, bytes(NONCE_BYTES), 0, signer(GATEWAY_ID))


class Node:
    def __init__(self, log: Log) -> None:
        self.wire = Mock()
        self.commit = AsyncMock()
        self.event = Mock()
        self.links = GatewayLinks(
            state=log.state,
            wire=self.wire,
            orders=Mock(),
            agreement=Mock(commit=self.commit),
            leader=Mock(),
            sign=signer(0),
            on_trading=Mock(),
            event=self.event,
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


@pytest.mark.parametrize(("rules", "awaits"), [(RULES_OF_GENERATIONS - 1, False), (RULES_OF_GENERATIONS, True)])
def test_a_candidacy_counts_only_under_rules_with_generations(rules: int, awaits: bool) -> None:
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
