from __future__ import annotations

from collections import Counter

import pytest

from core.timing.causes.critical_path import CriticalPath, on_leaders_clock
from core.timing.causes.evidence import VENUE_ID
from core.timing.clocks import MemberClock
from core.timing.events import EventKind
from core.timing.probe.agent.waits import Wait
from core.timing.probe.agent.watch import Pause
from tests.support.causes.evidence import MS, Thread

SENT, RECEIVED, SUSPENDED, QUORUM, *_, PLACE, MATCH = EventKind
GATEWAY, PROPOSAL, VOTE, ORDER = 100, 1, 2, 3
NAMES = {0: "node-0", 1: "node-1", 2: "node-2", GATEWAY: "gateway", VENUE_ID: "venue"}


def leader_waiting(ms, peer):
    """A leader that computes for 2 ms, sends, waits for `peer`, and computes for 1 ms."""
    leader = Thread().step(cpu=2).event(SENT, PROPOSAL).idle(ms)
    return leader.event(RECEIVED, VOTE, peer).event(SUSPENDED, since_ms=2).step(cpu=1)


def syncing(ms, at_ms=0):
    """A follower that gets the proposal after 1 ms, syncs and votes."""
    follower = Thread(at_ms=at_ms).idle(3).event(RECEIVED, PROPOSAL)
    return follower.step(blocked=ms).pause(Pause.DISK, ms).event(SENT, VOTE).idle(300)


def path_ms(threads):
    records = {number: thread.record(NAMES[number], client=GATEWAY) for number, thread in threads.items()}
    found = Counter()
    for each in CriticalPath(records, NAMES, 0, GATEWAY, 0).until(threads[0].at_ms * MS):
        found[f"{each.process} {each.cause}"] += (each.end_ns - each.start_ns) / MS
    return {name: round(ms) for name, ms in found.items() if round(ms)}


def test_a_slower_follower_that_the_quorum_did_not_need_is_not_on_the_path():
    found = path_ms({0: leader_waiting(52, 1), 1: syncing(50), 2: syncing(200)})
    assert found == {"node-0 computing": 3, "node-1 network": 2, "node-1 disk": 50}


def test_a_message_that_waits_for_a_frozen_receiver_is_not_blamed_on_the_network():
    frozen = Thread().idle(80).pause(Pause.STOPPED, 80).event(RECEIVED, PROPOSAL).step(cpu=1).event(SENT, VOTE)
    found = path_ms({0: leader_waiting(79, 2), 2: frozen})
    assert found == {"node-0 computing": 3, "node-2 stopped": 78, "node-2 computing": 1}


def test_a_wait_for_a_node_without_a_record_is_unknown():
    assert path_ms({0: leader_waiting(52, 1)}) == {"node-0 computing": 3, "node-1 unknown": 52}


def test_a_heartbeats_response_that_arrives_with_the_vote_does_not_hide_its_sender():
    leader = Thread().step(cpu=2).event(SENT, PROPOSAL).idle(51).event(SENT, 8).idle(1)
    leader.event(RECEIVED, 9, 2).event(RECEIVED, VOTE, 1).event(SUSPENDED, since_ms=2).step(cpu=1)
    other = Thread().idle(53).event(RECEIVED, 8).event(SENT, 9).idle(9)
    assert path_ms({0: leader, 1: syncing(50), 2: other})["node-1 disk"] == 50


def test_a_distant_followers_message_that_arrives_with_the_deciding_vote_is_not_followed():
    leader = Thread().step(cpu=2).event(SENT, PROPOSAL).idle(52).event(RECEIVED, 9, 2).event(RECEIVED, VOTE, 1)
    leader.event(QUORUM, peer=1).event(SUSPENDED, since_ms=2).step(cpu=1)
    found = path_ms({0: leader, 1: syncing(50), 2: Thread().idle(1).event(SENT, 9).idle(99)})
    assert found == {"node-0 computing": 3, "node-1 network": 2, "node-1 disk": 50}


@pytest.mark.parametrize("heartbeat_ms", [250, 302])
@pytest.mark.parametrize("leader_busy_ms", [0, 20])
def test_a_stalled_follower_that_reads_a_heartbeat_before_it_votes_is_found(heartbeat_ms, leader_busy_ms):
    """A busy leader reads the vote late, so the path must leave one busy receiver and remain on the other."""
    follower = Thread().idle(3).event(RECEIVED, PROPOSAL).step(blocked=300, wait=Wait.DISK)
    follower.event(RECEIVED, 8).step(cpu=21).event(SENT, VOTE).idle(50)
    leader = Thread().step(cpu=2).event(SENT, PROPOSAL).idle(heartbeat_ms - 2).event(SENT, 8)
    leader.idle(324 - heartbeat_ms - leader_busy_ms // 2).step(cpu=leader_busy_ms + 1)
    leader.event(RECEIVED, VOTE, 1).event(QUORUM, peer=1).step(cpu=1).event(SUSPENDED, since_ms=2).step(cpu=1)
    found = path_ms({0: leader, 1: follower})
    assert found["node-1 disk"] == 300
    assert "node-0 lock_or_sleep" not in found


def gateway_awaiting_venue():
    gateway = Thread().idle(2).event(RECEIVED, PROPOSAL).step(cpu=1).idle(60)
    return gateway.event(PLACE, ORDER, VENUE_ID, since_ms=3).step(cpu=1).event(SENT, VOTE)


def test_the_path_leads_through_the_gateway_to_the_venue():
    venue = Thread().idle(3).step(cpu=60, wait=Wait.RUNNING).event(MATCH, ORDER, since_ms=3).idle(9)
    found = path_ms({0: leader_waiting(62, GATEWAY), GATEWAY: gateway_awaiting_venue(), VENUE_ID: venue})
    assert found == {"node-0 computing": 3, "gateway computing": 2, "venue computing": 60}


def test_the_path_leads_to_the_venue_although_the_leader_polls_meanwhile():
    leader = Thread().step(cpu=2).event(SENT, PROPOSAL).idle(50).event(SUSPENDED, since_ms=2).event(SENT, 8).idle(1)
    leader.event(RECEIVED, 9, GATEWAY).event(SUSPENDED, since_ms=52).idle(11)
    leader.event(RECEIVED, VOTE, GATEWAY).event(SUSPENDED, since_ms=53).step(cpu=1)
    gateway = Thread().idle(2).event(RECEIVED, PROPOSAL).step(cpu=1).event(SENT, 7).idle(49).event(RECEIVED, 8)
    gateway.event(SENT, 9).idle(11).event(PLACE, ORDER, VENUE_ID, since_ms=3).step(cpu=1).event(SENT, VOTE)
    venue = Thread().idle(3).step(cpu=60, wait=Wait.RUNNING).event(MATCH, ORDER, since_ms=3).idle(9)
    found = path_ms({0: leader, GATEWAY: gateway, VENUE_ID: venue})
    assert found == {"node-0 computing": 3, "gateway computing": 2, "venue computing": 60}


def test_a_timer_of_the_leader_is_not_blamed_on_the_gateway_that_it_asks_afterwards():
    leader = Thread().step(cpu=2).idle(50).event(SUSPENDED, since_ms=2).event(SENT, 8).idle(1)
    leader.event(RECEIVED, 9, GATEWAY).event(SUSPENDED, since_ms=52).step(cpu=1)
    gateway = Thread().idle(52).event(RECEIVED, 8).step(cpu=1).event(SENT, 9).idle(9)
    assert path_ms({0: leader, GATEWAY: gateway})["node-0 lock_or_sleep"] == 50


def test_the_round_trip_to_a_venue_without_a_record_is_network_time():
    found = path_ms({0: leader_waiting(62, GATEWAY), GATEWAY: gateway_awaiting_venue()})
    assert found == {"node-0 computing": 3, "gateway computing": 2, "venue network": 60}


def test_the_path_follows_a_job_to_its_thread():
    leader = Thread().step(cpu=2).idle(30).event(SUSPENDED, since_ms=2)  # It checks the time limit.
    leader.idle(10).event(SUSPENDED, since_ms=32).step(cpu=1)
    job = Thread(2, at_ms=2).step(blocked=40, wait=Wait.NETWORK).pause(Pause.JOB, 40, "strategy")
    leader.readings += job.readings
    leader.intervals += job.intervals
    assert path_ms({0: leader}) == {"node-0 computing": 3, "node-0 network": 40}


def test_another_hosts_clock_is_aligned_by_the_messages_in_both_directions():
    excerpts = {0: leader_waiting(52, 1).excerpt(), 1: syncing(50, at_ms=7).excerpt()}
    clocks = {0: MemberClock(0, 0, 0), 1: MemberClock(ahead_ns=10 * MS, error_ns=5 * MS, at_ns=0)}
    records = on_leaders_clock(excerpts, clocks=clocks, names=NAMES, leader=0, gateway=GATEWAY)
    assert records[1].shift_ns == -7 * MS
