from __future__ import annotations

from core.model.traced_cycles import CycleCause, Segment
from core.observe.client.profile.gathered import Unsampled
from core.observe.client.profile.join import Member, PathTimes
from core.observe.client.profile.samples import SampledProcess
from core.timing.profile.messages import SampledCycle
from tests.support.cycle_profile import MS, packed_samples

COMPUTING = CycleCause.COMPUTING
ORDERS = "order_execution"
STRATEGY = "strategy_execution"
CHECK = ["core/orders/gateway/guard.py:check"]
WRITE = ["core/orders/gateway/journal.py:write"]
SIGNALS = ["/home/bot/trend.py:signals"]


def sampled(loop=(), workers=(), origin_ms=0) -> Member:
    return Member(SampledProcess(packed_samples(loop, workers)), origin_ms * MS)


def joined(stages, path, members) -> dict[str, float]:
    """Join one cycle. A stage is (span, start in ms, end in ms); a segment has its times in ms too."""
    times = PathTimes("node-0")
    cycle = SampledCycle(1, 0, path[-1][1] * MS, [(span, start * MS, end * MS) for span, start, end in stages], 1)
    times.add(cycle, [Segment(start * MS, end * MS, *rest) for start, end, *rest in path], members)
    return {
        " ".join((place.stage, place.process, *(each.partition("\0")[0] for each in place.stack))): round(ns / MS, 3)
        for place, ns in times.times_ns().items()
    }


def test_computing_is_shared_by_cpu_time_and_a_sync_is_not_counted_twice():
    sync = (104, 110, 2, ["net/storage/files.py:sync_file"])
    later = (110, 120, 10, ["core/orders/gateway/monitors.py:push"])
    gateway = sampled([(100, 103, 3, CHECK), (103, 104, 1, WRITE), sync, later], origin_ms=100)
    path = [(0, 4, COMPUTING, "gateway"), (4, 10, CycleCause.DISK, "gateway")]
    assert joined([(ORDERS, 0, 10)], path, {"gateway": gateway}) == {
        "order_execution gateway check": 3,
        "order_execution gateway write": 1,
        "order_execution gateway [disk]": 6,
    }


def test_a_segment_is_cut_at_a_stage_and_an_idle_sample_takes_nothing():
    leader = sampled([(-50, 1, 1, []), (1, 2, 1, SIGNALS), (2, 5, 3, CHECK)])
    assert joined([(STRATEGY, 0, 2), (ORDERS, 2, 5)], [(0, 6, COMPUTING, "node-0")], {"node-0": leader}) == {
        "strategy_execution node-0 signals": 2,
        "order_execution node-0 check": 3,
        "untimed node-0 [too short to sample]": 1,
    }


def test_a_model_in_another_process_replaces_whatever_the_path_blamed_for_the_leaders_wait():
    path = [(0, 6, CycleCause.LOCK_OR_SLEEP, "node-2"), (6, 10, CycleCause.NETWORK, "node-2")]
    members = {"node-0": sampled(workers=[(0, 10, 10, SIGNALS)]), "node-2": sampled()}
    assert joined([(STRATEGY, 0, 10)], path, members) == {"strategy_execution node-0 signals": 10}


def test_a_strategys_thread_keeps_its_wait_for_a_cpu():
    path = [(0, 4, COMPUTING, "node-0", "strategy"), (4, 10, CycleCause.CPU_QUEUE, "node-0", "strategy")]
    assert joined([(STRATEGY, 0, 10)], path, {"node-0": sampled(workers=[(0, 10, 10, SIGNALS)])}) == {
        "strategy_execution node-0 signals": 4,
        "strategy_execution node-0 [waiting for a CPU]": 6,
    }


def test_a_function_that_blocks_the_loop_is_named():
    members = {"node-0": sampled([(0, 4, 0, SIGNALS)])}
    found = joined([(STRATEGY, 0, 4)], [(0, 4, CycleCause.UNKNOWN, "node-0")], members)
    assert found == {"strategy_execution node-0 signals [blocked]": 4}


def test_a_function_that_was_preempted_is_not_said_to_block():
    path = [(0, 1, COMPUTING, "node-0"), (1, 6, CycleCause.UNKNOWN, "node-0"), (6, 40, CycleCause.CPU_QUEUE, "node-0")]
    members = {"node-0": sampled([(0, 38, 1, CHECK), (38, 40, 0, [])])}
    assert joined([(ORDERS, 0, 40)], path, members) == {
        "order_execution node-0 check": 1,
        "order_execution node-0 [unexplained]": 5,
        "order_execution node-0 [waiting for a CPU]": 34,
    }


def test_time_in_which_the_sampler_rests_is_shared_out_like_the_sampled_time():
    visit = [(0, 2, COMPUTING, "gateway"), (2, 8, CycleCause.LOCK_OR_SLEEP, "gateway")]
    path = [
        *visit,
        (8, 10, CycleCause.NETWORK, "node-0"),
        *((start + 10, end + 10, *rest) for start, end, *rest in visit),
    ]
    members = {"gateway": sampled([(0, 2, 2, CHECK), (2, 8, 0, WRITE)])}
    assert joined([(ORDERS, 0, 18)], path, members) == {
        "order_execution gateway check": 4,
        "order_execution gateway write [blocked]": 12,
        "order_execution node-0 [network]": 2,
    }


def test_a_sync_that_the_path_has_missed_is_the_disk():
    members = {"node-0": sampled([(0, 4, 0, ["net/storage/files.py:sync_file", "<built-in>:fdatasync"])])}
    found = joined([(ORDERS, 0, 4)], [(0, 4, CycleCause.UNKNOWN, "node-0")], members)
    assert found == {"order_execution node-0 sync_file fdatasync [disk]": 4}


def test_a_member_without_samples_says_why_and_keeps_its_known_waits():
    path = [(0, 4, COMPUTING, "gateway"), (4, 10, CycleCause.DISK, "gateway")]
    assert joined([(ORDERS, 0, 10)], path, {"gateway": Member(Unsampled.REFUSED, 0)}) == {
        "order_execution gateway [not sampled, refused]": 4,
        "order_execution gateway [disk]": 6,
    }
