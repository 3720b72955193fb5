"""A node that gave up a Byzantine view alone votes again, and a faulty node gains nothing from that."""

from __future__ import annotations

import pytest

from net.consensus.certificate import signed_bytes
from net.consensus.effects import Send
from net.consensus.settings import ConsensusSettings
from net.consensus.simplex.renewal import REQUESTS_BURST, ViewRenewal
from net.consensus.simplex.state import BftState
from net.consensus.simplex.views import NO_DIGEST
from net.messages import EntryKind, Forward, Mode, Phase, Vote
from net.simulation.byzantine import CENSORED, Censor
from net.simulation.cluster import Cluster, Faults
from net.simulation.invariants import InvariantBroken
from net.simulation.keys import signer
from net.simulation.scenario import Kind, Scenario, Step

OUTAGE_S = 1.2
RETURN_S = 1.5
SETTINGS = ConsensusSettings()
MODES = [Mode.BFT, Mode.AUTO]


def started(n: int = 4, mode: Mode = Mode.BFT, **options) -> Cluster:
    settings = ConsensusSettings(checkpoint_interval_entries=8)
    cluster = Cluster(
        n, 0, mode, settings=settings, critical=lambda payload, applied: payload.startswith(b"at"), **options
    )
    cluster.run(2)
    return cluster


def state_of(cluster: Cluster, node: int) -> BftState:
    return cluster.nodes[node].replica.log.bft.state


def run_for(cluster: Cluster, seconds: float, busy: bool = False) -> None:
    end = cluster.now + seconds
    while cluster.now < end:
        if busy:
            cluster.propose(1, [b"at %f" % cluster.now])
        cluster.run(min(end, cluster.now + 0.2))


def cut_off(cluster: Cluster, *nodes: int, busy: bool = False) -> None:
    cluster.cut(nodes, [each for each in range(cluster.n) if each not in nodes])
    run_for(cluster, OUTAGE_S, busy)
    cluster.rejoin()


def absent(cluster: Cluster) -> list[int]:
    """Commit some entries, and return the nodes that voted for none of them."""
    began = cluster.now
    run_for(cluster, 0.6, busy=True)
    return [node.id for node in cluster.honest if cluster.voted_at.get(node.id, 0) < began]


def without_renewal(patch: pytest.MonkeyPatch, nodes: set[int]) -> None:
    """Make `nodes` cast no advance votes."""
    check = ViewRenewal.check
    patch.setattr(ViewRenewal, "check", lambda self, now: None if self._state.node in nodes else check(self, now))


def feign_outage(cluster: Cluster, liar: int, listeners: list[int], requests: bool = True) -> None:
    state = state_of(cluster, listeners[0])
    views = [state.view, state.view_before_renewal(state.view)] if requests else [state.view]
    for view in views:
        signature = signer(liar)(signed_bytes(state.context, Phase.NULLIFY, view, 0, NO_DIGEST))
        vote = Vote(1, Phase.NULLIFY, view, 0, NO_DIGEST, liar, signature)
        cluster.apply(cluster.nodes[liar], [Send(listener, vote) for listener in listeners])


@pytest.mark.parametrize("busy", [False, True], ids=["idle", "busy"])
@pytest.mark.parametrize("mode", MODES)
def test_a_follower_votes_again_under_the_same_leader(mode: Mode, busy: bool) -> None:
    cluster = started(4, mode)
    cut_off(cluster, 3, busy=busy)
    assert cluster.nodes[3].replica.abstains
    run_for(cluster, RETURN_S, busy)
    assert not cluster.nodes[3].replica.abstains
    assert absent(cluster) == []
    assert state_of(cluster, 3).leader == 0


@pytest.mark.parametrize("n", range(5, 11))
def test_as_many_followers_as_may_be_faulty_vote_again(n: int) -> None:
    cluster = started(n)
    cut_off(cluster, *range(2, 2 + state_of(cluster, 0).faults))
    run_for(cluster, RETURN_S)
    assert absent(cluster) == []
    assert cluster.leader == 0


def test_a_follower_votes_again_while_a_submission_is_always_pending() -> None:
    cluster = started()
    cut_off(cluster, 3)
    cluster.faults = Faults(delay_min_s=0.025, delay_max_s=0.03)  # Each submission outlasts the pause after it.
    end = cluster.now + RETURN_S
    while cluster.now < end:
        # The followers expect a submission of the leader only once its submitter has broadcast it.
        submission = Forward(1, EntryKind.DATA, (b"at %f" % cluster.now,))
        cluster.apply(cluster.nodes[3], [Send(follower, submission) for follower in (1, 2)])
        cluster.run(cluster.now + 0.1)
    assert not cluster.nodes[3].replica.abstains
    assert cluster.leader == 0


def test_the_tenth_outage_ends_as_quickly_as_the_first() -> None:
    cluster = started()
    for _ in range(10):
        cut_off(cluster, 3)
        run_for(cluster, RETURN_S)
        assert absent(cluster) == []
        assert cluster.leader == 0
        run_for(cluster, 5)


@pytest.mark.parametrize("busy", [False, True], ids=["idle", "busy"])
@pytest.mark.parametrize("mode", MODES)
def test_a_leader_that_was_cut_off_votes_again(mode: Mode, busy: bool) -> None:
    cluster = started(4, mode)
    cut_off(cluster, 0, busy=busy)
    run_for(cluster, RETURN_S, busy)
    assert absent(cluster) == []


def test_a_long_outage_of_one_link_does_not_delay_the_return() -> None:
    cluster = started()
    cluster.cut([3], [0])
    run_for(cluster, 80)
    cluster.rejoin()
    run_for(cluster, RETURN_S)
    assert absent(cluster) == []
    assert cluster.leader == 0


@pytest.mark.parametrize("entries_s", [0, 3], ids=["whole log", "checkpoint"])
@pytest.mark.parametrize("mode", MODES)
def test_an_advance_vote_survives_a_restart_and_leaves_the_view_unchanged(mode: Mode, entries_s: float) -> None:
    cluster = started(4, mode)
    cluster.nodes[3].replica.log.bft._views.nullify_in_advance(7, cluster.now)
    run_for(cluster, entries_s + 0.2, busy=True)
    cluster.crash(3)
    cluster.boot(3)
    run_for(cluster, RETURN_S, busy=True)
    assert state_of(cluster, 3).view == 4
    assert absent(cluster) == []
    for leader in range(3):
        cluster.nodes[leader].replica.log.bft._views.nullify(cluster.now)
        run_for(cluster, 0.3)
    assert state_of(cluster, 3).view == 8, "view 7 is skipped, because its leader gave it up in advance"


@pytest.mark.parametrize("mode", MODES)
def test_a_node_that_restarts_while_it_abstains_votes_again(mode: Mode) -> None:
    cluster = started(4, mode)
    cut_off(cluster, 3, busy=True)
    cluster.crash(3)
    cluster.boot(3)
    assert cluster.nodes[3].replica.abstains
    run_for(cluster, RETURN_S, busy=True)
    assert absent(cluster) == []


def test_a_new_epoch_ends_the_abstention_and_has_renewals_of_its_own() -> None:
    cluster = started()
    cut_off(cluster, 3)
    cluster.switch(0, Mode.AUTO)
    run_for(cluster, RETURN_S)
    assert absent(cluster) == []
    cut_off(cluster, 3)
    run_for(cluster, RETURN_S)
    assert absent(cluster) == []


@pytest.mark.parametrize("requests", [False, True])
@pytest.mark.parametrize("listeners", [[0], [1], [0, 1, 2]])
def test_a_faulty_node_gets_few_renewals_and_no_other_leader(
    listeners: list[int], requests: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    without_renewal(monkeypatch, {3})
    cluster = started(byzantine=[3])
    while cluster.now < 40:
        feign_outage(cluster, 3, listeners, requests)
        run_for(cluster, 0.5)
    views = {state_of(cluster, 0).first_view} | {each.entry.term for each in cluster.truth}
    assert {view % 4 for view in views} == {0}
    votes_per_node = REQUESTS_BURST + 40 / SETTINGS.progress_timeout_max_s if requests else 0
    renewals = len(views) - 1
    assert 2 * renewals <= 3 * votes_per_node, "each renewal needs at least two of the three honest nodes"


def test_a_faulty_node_cannot_keep_a_follower_out_by_giving_up_the_view_only_to_it() -> None:
    """With the faulty vote, the follower sees f + 1 nodes against the view, and so requests no renewal."""
    cluster = started(byzantine=[2])
    cut_off(cluster, 3)
    feign_outage(cluster, liar=2, listeners=[3], requests=False)
    run_for(cluster, RETURN_S)
    assert not cluster.nodes[3].replica.abstains
    assert absent(cluster) == []


def test_a_censoring_leader_gets_no_renewal() -> None:
    cluster = started(7, byzantine=[0, 6], adversary=Censor((0, 6), 7))
    cluster.propose(2, [CENSORED])
    run_for(cluster, SETTINGS.progress_timeout_s)
    feign_outage(cluster, 6, [1, 2, 3, 4, 5])
    run_for(cluster, 1.5 * SETTINGS.progress_timeout_s)
    assert CENSORED in cluster.payloads()
    assert cluster.leader == 1


def test_the_simulation_finds_a_node_that_never_votes_again(monkeypatch: pytest.MonkeyPatch) -> None:
    def run() -> None:
        scenario = Scenario(0, Kind(4, Mode.BFT))
        scenario.cluster.heal()
        scenario.run(steps=[Step(1.0, "partition", 3, (3,)), Step(1.0 + OUTAGE_S, "heal", 3)])

    run()
    without_renewal(monkeypatch, {0, 1, 2, 3})
    with pytest.raises(InvariantBroken, match=r"nodes \[3\] do not vote"):
        run()


def test_the_simulation_finds_a_vote_in_a_view_that_was_given_up() -> None:
    cluster = started()
    cut_off(cluster, 3)
    state_of(cluster, 3).nullifications.forget_below(5)
    cluster.nodes[3].replica.log.bft.heard_from(0, 0, cluster.now)
    with pytest.raises(InvariantBroken, match="node 3 votes in view 4, which it gave up"):
        absent(cluster)


def test_a_node_that_caught_up_does_not_forget_in_a_restart_that_it_gave_up_a_view() -> None:
    cluster = Cluster(4, 0, Mode.BFT)
    cluster.run(2)
    cluster.cut([3], [0, 1, 2])
    run_for(cluster, OUTAGE_S, busy=True)
    cluster.nodes[0].replica.log.bft._views.nullify(cluster.now)
    run_for(cluster, 2, busy=True)
    cluster.rejoin()
    run_for(cluster, 2)
    cluster.crash(3)
    cluster.boot(3)
    assert state_of(cluster, 3).view == 5 or cluster.nodes[3].replica.abstains
    cluster.crash(2)
    cluster.propose(1, [b"needs the vote of node 3"])
    run_for(cluster, RETURN_S)
    assert b"needs the vote of node 3" in cluster.payloads()


@pytest.mark.parametrize("restarted", [1, 2])
def test_a_faulty_node_gets_no_other_leader_from_a_node_whose_restart_reset_its_limits(
    restarted: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    without_renewal(monkeypatch, {3})
    cluster = started(byzantine=[3])
    for second in range(45):
        if second == 35:
            cluster.crash(restarted)
            cluster.boot(restarted)
        feign_outage(cluster, 3, [0, 1, 2])
        run_for(cluster, 1)
    assert {each.entry.term % 4 for each in cluster.truth} == {0}


def test_a_restarted_follower_does_not_count_fetched_entries_as_its_own_rounds() -> None:
    cluster = Cluster(4, 0, Mode.BFT)
    cluster.run(2)
    run_for(cluster, 4, busy=True)
    led = cluster.nodes[0].replica.rounds
    cluster.crash(0)
    cluster.wipe(0)
    run_for(cluster, 3, busy=True)
    cluster.boot(0)
    run_for(cluster, 4)
    status = cluster.nodes[0].replica.status()
    assert status.commit_index > led > 0
    assert status.rounds == 0
