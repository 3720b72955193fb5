"""Random clusters, each from one seed: safety after every event, progress after the faults stop.

A failing seed prints the end of its trace; `Scenario(seed, kind).run()` replays it exactly.
"""

from __future__ import annotations

from random import Random

import pytest

from net.messages import Mode
from net.simulation.cluster import Cluster
from net.simulation.invariants import InvariantBroken
from net.simulation.scenario import Kind, Scenario, Step, with_route_changes
from tests.support.simulation.mutations import PLANTED

KINDS: dict[str, tuple[Kind, int, int]] = {
    # kind, seeds in CI, seeds in `make prove`
    "raft-3": (Kind(3, Mode.RAFT), 20, 300),
    "raft-4": (Kind(4, Mode.RAFT), 20, 300),
    "raft-5": (Kind(5, Mode.RAFT), 20, 300),
    "raft-7": (Kind(7, Mode.RAFT), 15, 200),
    "reads-3": (Kind(3, Mode.RAFT, reads=True), 25, 400),
    "reads-5": (Kind(5, Mode.RAFT, reads=True), 10, 200),
    "bft-4": (Kind(4, Mode.BFT), 15, 200),
    "bft-7": (Kind(7, Mode.BFT), 2, 50),
    "bft-4-liar": (Kind(4, Mode.BFT, liars=1), 22, 400),
    "bft-5-liar": (Kind(5, Mode.BFT, liars=1), 6, 100),
    "bft-7-two-liars": (Kind(7, Mode.BFT, liars=2), 2, 50),
    "bft-4-twins": (Kind(4, Mode.BFT, twins=1), 15, 300),
    "bft-7-twins": (Kind(7, Mode.BFT, twins=2), 2, 50),
    "auto-4": (Kind(4, Mode.AUTO), 25, 200),
    "auto-4-liar": (Kind(4, Mode.AUTO, liars=1), 25, 200),
    "switch-4": (Kind(4, Mode.RAFT, switching=True), 30, 300),
    "switch-5": (Kind(5, Mode.BFT, switching=True), 15, 200),
    "switch-4-forger": (Kind(4, Mode.BFT, switching=True, liars=1), 15, 200),
    "members-4": (Kind(4, Mode.RAFT, switching=True, members=True), 25, 300),
    "members-5": (Kind(5, Mode.BFT, switching=True, members=True), 10, 200),
    "bft-4-censor": (Kind(4, Mode.BFT, liars=1, censors=True), 10, 200),
    "raft-3-replaced": (Kind(7, Mode.RAFT, spares=4), 20, 300),
    "bft-4-replaced": (Kind(8, Mode.BFT, spares=4), 10, 200),
    "auto-4-replaced": (Kind(8, Mode.AUTO, spares=4), 10, 200),
}
QUICK_BUGS = (
    "Raft quorum minus one",
    "forget votes on restart",
    "trust any certificate",
    "let critical entries pass",
    "order behind a switch",
    "keep the lease in a transfer",
    "believe the epoch of a certificate",
    "take a change of any type",
    "switch without looking at the signature",
    "switch whenever it was signed",
    "answer from the page cache (Byzantine)",
    "let any decision buy time",
    "hear members only (Raft)",
    "hear members only (Byzantine)",
    "trust no warrant",
)


def run_seeds(kind: Kind, first: int, count: int) -> None:
    for seed in range(first, first + count):
        try:
            Scenario(seed, kind).run()
        except Exception as error:
            error.add_note(f"replay with Scenario({seed}, {kind}).run()")
            raise


@pytest.mark.slow
@pytest.mark.parametrize("name", KINDS)
def test_a_random_cluster_is_safe_and_recovers(name: str) -> None:
    run_seeds(KINDS[name][0], 0, 1)


@pytest.mark.slow
@pytest.mark.parametrize("name", KINDS)
@pytest.mark.ci_cases(
    "raft-3",
    "raft-4",
    "auto-4-liar",
    "switch-4",
    "members-4",
    "reads-5",
    "raft-3-replaced",
    "bft-4-twins",
    "bft-4-replaced",
    "bft-5-liar",
)
def test_random_clusters_are_safe_and_recover(name: str) -> None:
    """CI runs the kinds whose further seeds reach branches that no other test does."""
    kind, count, _ = KINDS[name]
    run_seeds(kind, 1, count - 1)


@pytest.mark.prove
@pytest.mark.parametrize("name", KINDS)
def test_many_random_clusters(name: str) -> None:
    kind, _, count = KINDS[name]
    run_seeds(kind, 1000, count)


def test_twins_run_with_and_without_the_relay_of_votes() -> None:
    relays = [
        {Scenario(seed, kind).cluster.settings.relay_votes for seed in range(count)}
        for kind, count, _ in KINDS.values()
        if kind.twins
    ]
    assert all(True in each for each in relays)
    assert any(False in each for each in relays)


@pytest.mark.slow
def test_the_two_replicas_of_a_twin_can_choose_different_routes() -> None:
    kind = KINDS["bft-4-twins"][0]
    scenario = Scenario(0, kind)
    (twin,) = scenario.cluster.byzantine
    cluster = scenario.run(steps=[Step(0.1, "broadcast", 0, (4,)), Step(0.2, "broadcast", 0, (twin,))])
    assert [node.replica.log.route.broadcasts for node in cluster._everybody()] == [at == twin for at in range(5)]
    proposals = [Step(float(at), "propose", 0) for at in range(10)]
    steps = [step for seed in range(15) for step in with_route_changes(proposals, Random(seed), kind)]
    assert {len(step.values) for step in steps if step.action == "broadcast"} == set(range(6))


def first_seed_that_finds(bug: str, limit: int, patch: pytest.MonkeyPatch) -> int | None:
    plant, kind = PLANTED[bug]
    plant(patch)
    for seed in range(limit):
        try:
            Scenario(seed, kind).run()
        except Exception as error:
            # Being slow is not what these bugs are guilty of.
            if not (isinstance(error, InvariantBroken) and "no progress" in str(error)):
                return seed
    return None


@pytest.mark.slow
@pytest.mark.parametrize("bug", QUICK_BUGS)
@pytest.mark.ci_cases(
    "Raft quorum minus one",
    "believe the epoch of a certificate",
    "forget votes on restart",
    "hear members only (Raft)",
    "keep the lease in a transfer",
    "let critical entries pass",
    "order behind a switch",
    "switch whenever it was signed",
    "switch without looking at the signature",
    "take a change of any type",
    "trust any certificate",
)
def test_a_planted_bug_is_found(bug: str, monkeypatch: pytest.MonkeyPatch) -> None:
    assert first_seed_that_finds(bug, 40, monkeypatch) is not None


@pytest.mark.prove
@pytest.mark.parametrize("bug", [bug for bug in PLANTED if bug not in QUICK_BUGS])
def test_every_planted_bug_is_found(bug: str, monkeypatch: pytest.MonkeyPatch) -> None:
    assert first_seed_that_finds(bug, 10_000, monkeypatch) is not None


def test_one_seed_is_one_history() -> None:
    def history() -> tuple[int, int, list[str]]:
        cluster: Cluster = Scenario(7, Kind(4, Mode.BFT, switching=True)).run()
        return cluster.events, cluster.messages, cluster.trace

    assert history() == history()
