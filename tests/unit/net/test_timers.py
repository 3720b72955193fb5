"""A delay is never one that uvloop would round down."""

import pytest

from net.timers import in_whole_milliseconds


@pytest.mark.parametrize(("delay_s", "waited_s"), [(-1, 0), (0, 0), (1e-5, 0.001), (0.0194, 0.02), (0.5, 0.5)])
def test_delays_are_rounded_up(delay_s, waited_s):
    assert in_whole_milliseconds(delay_s) == waited_s
