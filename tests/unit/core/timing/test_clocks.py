from __future__ import annotations

from core.timing.clocks import ClockOffset, MemberClock


def test_a_clock_that_was_read_during_the_request_is_our_own():
    assert MemberClock.measured(100, 180, 200) == MemberClock(0, 0, 200)


def test_the_fastest_request_gives_another_hosts_clock_until_that_host_restarts():
    fast, slow = MemberClock.measured(0, 5_010, 20), MemberClock.measured(100, 5_110, 900)
    restarted = MemberClock.measured(1_000, 30, 1_800)
    assert (fast.ahead_ns, fast.better(slow), slow.better(fast), fast.better(restarted)) == (
        5_000,
        fast,
        fast,
        restarted,
    )


def test_messages_in_both_directions_narrow_an_offset():
    assert ClockOffset(100, 50).narrowed(outward_ns=[130, 140], inward_ns=[-110]) == (120, 11)
    assert ClockOffset(0, 0).narrowed(outward_ns=[-5], inward_ns=[]) == (0, 0)
