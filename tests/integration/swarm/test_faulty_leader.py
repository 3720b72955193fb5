"""A Byzantine leader that misbehaves in a single round causes no wrong order, and delays trading only briefly.

The swarm has four nodes and the toggles `b,s,o,x,p,c`. From the faulty round on, the leader neither gives up its view
nor gathers the opinions first. A seed chooses the behaviour (`tests/support/faulty_leader/behaviours.py`), links with
no added delay or 20 ms, and the market. That is a recording with the built-in strategy or with a user's, or hourly live
bars on which a stop triggers in the faulty round. Where a behaviour needs vetoes, the test adds them to honest nodes'
opinions before they sign.

`tests/support/faulty_leader/run.py` derives the time within which the leader must be replaced. A leader may stay if it
only leaves out one of two vetoes, or proposes different batches to different nodes. A seed fails if the leader stays
too long, or if:

- an order lacks a Byzantine certificate, is sent twice, or is beyond the limits;
- an order left before the gateway had a quorum's genuine opinions with at most f vetoes; an exit between bars needs
  none, but must reduce its position;
- a false batch is committed, the honest nodes' logs differ, or an honest successor is replaced;
- exposure is still reserved, or the stopped position is still held, 3 s after the replacement, or after 20 s if the
  leader may stay;
- the fault never occurred, trading in optimistic rounds does not resume, or the final books differ from the account.

Further tests remove the gateway's check of opinions, or let nodes vote despite a dispute, and require a failure.
"""

from __future__ import annotations

import pytest

from tests.support.faulty_leader.behaviours import BEHAVIOURS, ExtendsDeadline, ForgesOpinions, ReservesInVain
from tests.support.faulty_leader.oracle import LACKS_OPINIONS
from tests.support.faulty_leader.run import Market, Scenario, run_scenario
from tests.support.virtual.stand_ins import virtual_machine

SOAK_SEEDS = 200
EACH_BEHAVIOUR = [Scenario.of(seed) for seed in range(len(BEHAVIOURS))]
FULL_TIER_ONLY = {
    "WithholdsOpinions",
    "WithholdsOrders",
    "WithholdsReports",
    "WithholdsExit",
    "OmitsAllVetoes",
    "ReplaysOpinions",
    "FalsifiesBars",
    "SkipsSteps",
    "ExceedsLimits",
    "DiesWhileAsking",
    "DiesAfterAsking",
    "DiesAfterProposing",
    "DiesAfterHandingOver",
}
"""These resemble another behaviour, or a case of `agreement/test_lying_leader.py` or `test_leader_watch.py`."""


@pytest.mark.virtual
@pytest.mark.parametrize("scenario", EACH_BEHAVIOUR, ids=str)
@pytest.mark.ci_cases(*(str(each) for each in EACH_BEHAVIOUR if each.behaviour.__name__ not in FULL_TIER_ONLY))
@pytest.mark.events_max(70_000, "some behaviours end only at a deadline")
def test_the_swarm_survives_each_behaviour(scenario, tmp_path, monkeypatch):
    run_scenario(scenario, tmp_path, monkeypatch)


@pytest.mark.prove
@pytest.mark.parametrize("scenario", [Scenario.of(seed) for seed in range(SOAK_SEEDS)], ids=str)
def test_the_swarm_survives_many_seeds(scenario, tmp_path, monkeypatch):
    with virtual_machine(scenario.seed + 1):
        run_scenario(scenario, tmp_path, monkeypatch)


@pytest.mark.virtual
@pytest.mark.parametrize("behaviour", [ForgesOpinions, ReservesInVain])
@pytest.mark.full
def test_the_oracle_notices_a_gateway_that_ignores_opinions(behaviour, tmp_path, monkeypatch):
    monkeypatch.setattr("core.orders.gateway.order_desk.veto_denials", lambda *arguments, **keywords: {})
    scenario = Scenario(seed=0, behaviour=behaviour, market=Market.LOCKSTEP, delay_ms=0)
    with pytest.raises(AssertionError, match=LACKS_OPINIONS):
        run_scenario(scenario, tmp_path, monkeypatch)


@pytest.mark.virtual
def test_the_oracle_notices_nodes_that_vote_despite_a_dispute(tmp_path, monkeypatch):
    monkeypatch.setattr("core.node.optimistic.vote_gate.is_dispute", lambda opinions, is_live: False)
    scenario = Scenario(seed=0, behaviour=ExtendsDeadline, market=Market.LOCKSTEP, delay_ms=0)
    with pytest.raises(AssertionError, match="a false batch was committed"):
        run_scenario(scenario, tmp_path, monkeypatch)
