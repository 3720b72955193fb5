"""A Byzantine leader that misbehaves in a single round causes no wrong order, and delays trading only briefly."""

from __future__ import annotations

import asyncio

import pytest

from tests.support.faulty_leader.behaviours import (
    BEHAVIOURS,
    FalsifiesBars,
    ForgesOpinions,
    RepeatsEntry,
    ReservesInVain,
)
from tests.support.faulty_leader.oracle import LACKS_OPINIONS
from tests.support.faulty_leader.run import Market, Scenario, run_scenario, started_trial
from tests.support.virtual.stand_ins import virtual_machine

SOAK_SEEDS = 200


@pytest.mark.virtual
@pytest.mark.parametrize("scenario", [Scenario.of(seed) for seed in range(len(BEHAVIOURS))], ids=str)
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
@pytest.mark.ci_cases("ReservesInVain")
def test_the_oracle_notices_a_gateway_that_ignores_opinions(behaviour, tmp_path, monkeypatch):
    monkeypatch.setattr("core.gateway.order_desk.veto_denials", lambda *arguments, **keywords: {})
    scenario = Scenario(seed=0, behaviour=behaviour, market=Market.LOCKSTEP, delay_ms=0)
    with pytest.raises(AssertionError, match=LACKS_OPINIONS):
        run_scenario(scenario, tmp_path, monkeypatch)


@pytest.mark.virtual
def test_the_swarm_and_the_oracle_notice_the_orders_of_a_repeated_entry(tmp_path, monkeypatch):
    """The gateway cannot know that an entry is a copy; see "What is not covered" in docs/reference/security.md."""
    scenario = Scenario(seed=0, behaviour=RepeatsEntry, market=Market.LOCKSTEP, delay_ms=0)

    async def trade() -> None:
        async with started_trial(scenario, tmp_path, monkeypatch) as trial:
            await trial.swarm.told("fills of orders that the swarm did not decide")
            await trial.swarm.cycles(1)
            with pytest.raises(AssertionError, match="was sent twice"):
                trial.check_orders()

    asyncio.run(trade())


@pytest.mark.virtual
def test_the_oracle_notices_nodes_that_vote_despite_a_dispute(tmp_path, monkeypatch):
    monkeypatch.setattr("core.node.optimistic.vote_gate.is_dispute", lambda opinions, is_live: False)
    scenario = Scenario(seed=0, behaviour=FalsifiesBars, market=Market.LOCKSTEP, delay_ms=0)
    with pytest.raises(AssertionError, match="a false batch was committed"):
        run_scenario(scenario, tmp_path, monkeypatch)
