"""Faulty nodes cannot talk an honest follower out of a plan that the honest nodes share."""

from itertools import combinations_with_replacement, product

import pytest

from core.model.state.plan_messages import Stance
from core.node.plans.poll import Outcome, outcome_of, stances_needed
from net.consensus.membership import byzantine_faults

ALLY = Stance(shares_leaders=False, shares_pollers=True, has_pollers_prices=True)
BACKER = Stance(shares_leaders=True, shares_pollers=False, has_pollers_prices=True)
STRANGER = Stance(shares_leaders=False, shares_pollers=False, has_pollers_prices=True)
LATE = Stance(shares_leaders=False, shares_pollers=False, has_pollers_prices=False)
ANY = [Stance(*each) for each in product([False, True], repeat=3)]


@pytest.mark.parametrize("voters", range(4, 14))
def test_a_faulty_leader_is_refused_even_if_its_accomplices_respond_first(voters):
    for lies in combinations_with_replacement(ANY, byzantine_faults(voters) - 1):
        stances = [*lies] + [ALLY] * (stances_needed(voters) - len(lies))
        assert outcome_of(stances, voters) is Outcome.LEADER_DIFFERS


def test_two_equal_camps_follow_the_leader():
    assert outcome_of([ALLY, BACKER], 4) is Outcome.OUTVOTED


def test_only_a_node_without_an_ally_is_divergent():
    assert outcome_of([STRANGER, ALLY], 4) is Outcome.LEADER_DIFFERS
    assert outcome_of([STRANGER, STRANGER], 4) is Outcome.DIVERGENT


def test_of_three_nodes_the_majority_decides():
    assert outcome_of([ALLY], 3) is Outcome.LEADER_DIFFERS
    assert outcome_of([BACKER], 3) is Outcome.OUTVOTED


@pytest.mark.parametrize("voters", [4, 7, 10])
def test_a_bar_that_only_this_node_has_or_lacks_does_not_make_it_divergent(voters):
    accomplices = byzantine_faults(voters) - 1
    stances = [STRANGER] * accomplices + [LATE] * (voters - 2 - accomplices)
    assert outcome_of(stances, voters) is Outcome.PRICES_DIFFER
