"""A follower votes against a leader whose plan the other nodes do not share, but not against its successor."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest

from core.model.proposals import BAR_DTYPE, Side
from core.model.state.plan_messages import Objection, Refusal
from core.model.toggles import Consensus
from core.node.plans.check import PlanCheck
from core.node.plans.poll import Outcome
from core.session.settings import Settings
from tests.support.node_context import node_context
from tests.support.state.machine import make_state, proposals

LEADER = 0


@pytest.mark.parametrize(("leader_after_poll", "gives_up_view"), [(LEADER, True), (2, False)])
def test_a_false_plan_costs_only_its_own_leader_the_view(leader_after_poll, gives_up_view):
    state = make_state()
    state.toggles = replace(state.toggles, consensus=Consensus.BFT)
    agreement = Mock(leader=LEADER)
    parts = Mock(agreement=agreement)
    check = PlanCheck(node_context(node=1, state=state, settings=Settings()), parts, trader=Mock(), wire=Mock())

    async def poll(*arguments):
        agreement.leader = leader_after_poll
        return Outcome.LEADER_DIFFERS

    own = Mock(has_failed=False, rows=proposals(0, (0, Side.HOLD, 0, 5_000)))
    check._own.compare = AsyncMock(return_value=Mock(is_same=False, own=own))
    check.polling.run = poll
    false_plan = Mock(step=0, index=0, is_held=False, remembered=None, proposals=proposals(0, (0, Side.BUY, 10, 5_000)))
    claim = Mock(plan=false_plan, index=0)
    request = Mock(body=bytes(8 + BAR_DTYPE.itemsize))
    verdict = asyncio.run(check.check(LEADER, request, claim, check.plan_behind(LEADER, 0, claim)))
    assert verdict == Refusal(Objection.OTHER_PLAN)
    assert agreement.shell.give_up_view.called is gives_up_view
