"""When a node broadcasts its votes, and how many delays a round takes with every mixture of choices."""

from __future__ import annotations

from itertools import combinations
from random import Random

import pytest

from net.consensus.payload_batch import PIPELINED_BATCH_BYTES, payloads_of
from net.consensus.simplex.route import SAMPLES_KEPT, SAMPLES_MIN, VoteRoute, broadcast_cost_s
from net.messages import Mode
from net.simulation.cluster import Cluster, Faults

DELAY_S = 0.02
ALL = (0, 1, 2, 3)
MIXTURES = [chosen for size in range(5) for chosen in combinations(ALL, size)]


class Links:
    """Node 0's links, with a little noise in each measurement."""

    def __init__(self) -> None:
        self.route = VoteRoute()
        self.limits_s: dict[int, float] = {}
        self._random = Random(1)

    def measure(self, round_trips_ms: list[float], times: int = SAMPLES_KEPT, blocks: int = 1) -> bool:
        for _ in range(times):
            latest_s = {peer: ms / 1e3 + self._random.uniform(0, 1e-6) for peer, ms in enumerate(round_trips_ms, 1)}
            self.route.update(range(len(round_trips_ms) + 1), latest_s, self.limits_s, blocks)
        return self.route.broadcasts


@pytest.mark.parametrize(
    ("round_trips_ms", "blocks", "broadcasts"),
    [
        ([0.5] * 3, 1, False),
        ([8] * 3, 2, True),
        ([8] * 3, 16, False),
        ([40] * 3, 16, True),
        ([8] * 9, 1, False),
        ([120] * 9, 2, True),
        ([0.5, 0.5, 200], 1, False),
        ([0.5, 40, 40], 1, True),
        ([], 1, False),
    ],
)
def test_the_choice_depends_on_the_quorums_links_the_voters_and_the_blocks(round_trips_ms, blocks, broadcasts) -> None:
    assert Links().measure(round_trips_ms, blocks=blocks) is broadcasts


def test_waits_for_a_busy_processor_are_not_taken_for_distance() -> None:
    links = Links()
    assert not any(links.measure([ms] * 3, times=1) for ms in [90, 30, 0.6, 12, 25] * 10)


def test_an_overloaded_machine_broadcasts_only_for_an_injected_delay() -> None:
    links = Links()
    links.limits_s = dict.fromkeys(range(10), 0.0)
    assert not links.measure([500] * 9)
    links.limits_s = dict.fromkeys(range(10), 0.12)
    assert links.measure([500] * 9)


def test_one_measurement_confirms_an_injected_delay() -> None:
    links = Links()
    links.limits_s = dict.fromkeys(ALL, 0.04)
    assert links.measure([41] * 3, times=1)


def test_the_choice_follows_a_delay_that_comes_and_goes() -> None:
    links = Links()
    assert not links.measure([0.5] * 3, times=100)
    assert links.measure([40] * 3)
    assert not links.measure([0.5] * 3, times=1)


def test_links_near_the_threshold_change_the_choice_once() -> None:
    links = Links()
    threshold_ms = 2e3 * broadcast_cost_s(4, 1)
    choices = [links.measure([share * threshold_ms] * 3) for share in [0.8, 1.2] * 3]
    assert choices == [False, True, True, True, True, True]


def test_one_measurement_counts_once_however_often_it_is_reported() -> None:
    route = VoteRoute()
    for _ in range(SAMPLES_MIN):
        route.update(ALL, {1: 0.04, 2: 0.04, 3: 0.04}, {}, 1)
    assert not route.broadcasts


def test_a_far_peer_counts_once_a_near_one_is_lost() -> None:
    links = Links()
    assert not links.measure([0.5, 0.5, 40])
    links.route.update(ALL, {2: 0.0005, 3: 0.04}, {}, 1)
    assert links.route.broadcasts


def started(broadcasting, mode=Mode.BFT, *, delay_s=DELAY_S) -> Cluster:
    cluster = Cluster(
        n=4,
        seed=1,
        mode=mode,
        faults=Faults(delay_min_s=delay_s, delay_max_s=delay_s),
        critical=lambda payload, applied: payload == b"buy",
    )
    cluster.run(0.3)
    cluster.measure_links(broadcasting)
    return cluster


def delays_to_commit(cluster: Cluster, later=None) -> list[int]:
    """Return each live node's delays. After the first votes, the nodes in `later` broadcast instead."""
    start_s = cluster.now
    live = [node for node in cluster.nodes if node.replica is not None]
    before = live[0].replica.commit_index
    cluster.propose(0, [b"buy"])
    delays = {}
    for count in range(1, 9):
        cluster.run(start_s + (count + 0.5) * DELAY_S)
        if count == 1 and later is not None:
            cluster.measure_links(later)
        for node in live:
            if node.replica.commit_index > before:
                delays.setdefault(node.id, count)
    return [delays[node.id] for node in live]


@pytest.mark.parametrize(
    ("mode", "relayed", "broadcast"),
    [
        (Mode.BFT, [4, 5, 5, 5], [3, 3, 3, 3]),
        (Mode.AUTO, [6, 7, 7, 7], [5, 6, 6, 6]),
    ],
)
def test_broadcasting_saves_delays(mode, relayed, broadcast) -> None:
    assert delays_to_commit(started((), mode)) == relayed
    assert delays_to_commit(started(ALL, mode)) == broadcast


@pytest.mark.slow
@pytest.mark.parametrize("is_one_down", [False, True])
def test_no_mixture_or_change_of_choices_is_slower_than_the_relay(is_one_down) -> None:
    cluster = started(())
    if is_one_down:
        cluster.crash(3)
    for first in MIXTURES:
        for later in (first, set(ALL) - set(first), (), ALL):
            cluster.measure_links(first)
            leader, *followers = delays_to_commit(cluster, later)
            assert leader <= 4, (first, later)
            assert max(followers) <= 5, (first, later)


def test_the_choice_outlasts_its_epoch() -> None:
    cluster = started(ALL, Mode.RAFT)
    cluster.switch(0, Mode.BFT)
    cluster.run(1.0)
    assert delays_to_commit(cluster) == [3, 3, 3, 3]


@pytest.mark.parametrize(("broadcasting", "votes"), [((), 6), (ALL, 21)])
def test_neither_long_links_nor_late_votes_cause_repeats(broadcasting, votes) -> None:
    cluster = started(broadcasting, delay_s=0.1)
    cluster.propose(0, [b"fills", b"buy"])
    cluster.run(2.0)
    assert [cluster.message_counts[kind] / 2 for kind in ("Propose", "Vote", "CertificateNotice")] == [3, votes, 6]


def test_a_pipelined_leader_packs_small_payloads_into_one_block() -> None:
    cluster = started(ALL)
    large = bytes(PIPELINED_BATCH_BYTES)
    cluster.nodes[0].replica.set_pipelined(True, cluster.now)
    cluster.propose(0, [b"fills", b"buy", large])
    cluster.run(1.0)
    assert [payloads_of(each.entry) for each in cluster.nodes[1].decided] == [(b"fills", b"buy"), (large,)]
