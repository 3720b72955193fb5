"""From a gateway's update to the log, and from the log to what a person reads."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Any

import numpy as np
import pytest

from core.model.proposals import PROPOSAL_DTYPE
from core.model.state.machine import SwarmState
from core.model.state.signed_changes import sign_flatten
from core.model.state.venue_rules import encode_update
from core.node.agreement import LeadershipLostError
from core.node.gateways.rules_relay import NOTICE_MS, RulesRelay, current_notices, rule_notices
from core.session.store import GATEWAY_ID
from tests.support.node_context import node_context
from tests.support.state.generations import STANDBY_ID, Log
from tests.support.state.machine import SPEC, make_state
from tests.support.state.venue_rules import READ_MS, publish, rules, update


class Leadership:
    """Stands in for `Agreement`."""

    def __init__(self, log: Log) -> None:
        self.log, self.is_leading, self.failures = log, False, 0

    def leads(self) -> bool:
        return self.is_leading

    async def commit(self, payload: bytes) -> None:
        if self.failures:
            self.failures -= 1
            raise LeadershipLostError
        self.log.apply(payload)


def shown(state: SwarmState, after_ms: int = 0) -> list[tuple[str, str]]:
    return [(each.kind, each.text) for each in rule_notices(state, READ_MS + after_ms) or ()]


def test_a_follower_commits_an_update_once_it_leads_and_logs_it_once() -> None:
    log, events = Log(), []
    log.appoint()
    agreement: Any = Leadership(log)
    relay = RulesRelay(node_context(state=log.state, event=lambda _, text: events.append(text)), agreement)
    relay.offered(GATEWAY_ID, encode_update(update(log.state, rules(), rules(lot="10"))))
    relay.offered(STANDBY_ID, encode_update(update(log.state, rules(), rules(), gateway=STANDBY_ID)))
    asyncio.run(relay.commit())
    assert log.state.applied_index == 1
    agreement.is_leading, agreement.failures = True, 1
    for _ in range(3):
        asyncio.run(relay.commit())
        relay.follow_log()
    assert (log.state.applied_index, relay.pending) == (2, None)
    assert [text.partition(";")[0] for text in events] == ["BBB: the lot size changed from 1 to 10"]


def test_a_change_is_shown_for_a_minute_and_a_stop_until_it_ends() -> None:
    state = make_state()
    assert rule_notices(state, READ_MS) is None
    publish(state, rules(value="5"), rules())
    publish(state, rules(value="1"), rules(status="BREAK"))
    stop = ("order rules of BBB, change 2", "BBB: the venue takes no orders (BREAK), so none are proposed")
    change = "AAA: the minimum order value changed from 5 to 1; orders follow the new rules"
    assert shown(state) == [("order rules of AAA, change 1", change), stop]
    assert shown(state, NOTICE_MS) == [stop]
    publish(state, rules(value="1"), rules())
    assert shown(state)[-1] == ("order rules of BBB, change 3", "BBB: it is traded again")
    assert shown(state, NOTICE_MS) == []


def test_finer_steps_of_a_live_market_say_what_stays() -> None:
    state = make_state(replace(SPEC, step_ms=1_000))
    publish(state, rules(), rules())
    publish(state, rules(tick="0.001"), rules(lot="0.1"))
    assert [text.rpartition("; ")[2] for _, text in shown(state)] == [
        "prices are rounded to the session's tick size of 0.01",
        "orders are still multiples of 1",
    ]


def test_dust_is_named_for_as_long_as_flatten_cannot_close_it() -> None:
    state = make_state()
    publish(state, rules(value="50"), rules(value="50"))
    state.marks[:] = 1_000
    state.portfolio.transfer(0, 4, 0, 1_000)
    state.portfolio.transfer(1, 5, 0, 1_000)
    assert current_notices(state, READ_MS + NOTICE_MS) == ()
    state.trading_change = sign_flatten((0, 1, 2), "", 1, 0, lambda _: b"")
    assert [(each.kind, each.text) for each in current_notices(state, READ_MS + NOTICE_MS) or ()] == [
        ("", "AAA: the position of 4 is dust and is left alone: an order needs a value of 50 or more")
    ]


def test_a_stop_and_a_resumption_replace_each_other_at_once() -> None:
    state = make_state()
    stop = "BBB: the venue takes no orders (BREAK), so none are proposed"
    for status, expected in (("BREAK", stop), ("", "BBB: it is traded again"), ("BREAK", stop)):
        publish(state, rules(), rules(status=status))
        assert [text for _, text in shown(state)] == [expected]


@pytest.mark.parametrize(("bought", "value_min"), [(-4, "50"), (10, "50"), (0, "1")])
def test_a_note_about_dust_ends_when_the_position_or_the_minimum_changes(bought: int, value_min: str) -> None:
    state = make_state()
    publish(state, rules(value="50"), rules())
    state.marks[:] = 1_000
    state.portfolio.transfer(0, 4, 0, 1_000)
    state.venue_rules.decided(np.zeros(1, PROPOSAL_DTYPE), state.portfolio, state.marks, 0, READ_MS)
    assert "dust of AAA" in dict(shown(state))
    state.portfolio.transfer(0, bought, 0, 1_000)
    publish(state, rules(value=value_min), rules())
    assert "dust of AAA" not in dict(shown(state))
