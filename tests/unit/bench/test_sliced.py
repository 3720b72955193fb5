"""The working time from which the probe's overhead is computed."""

from tests.bench.probe.sliced import working_ns


def test_a_slower_machine_counts_as_work_but_interruptions_and_gaps_do_not():
    usual = [0, 10, 20, 30]
    slower = [100, 118, 136, 154]
    interrupted = [200, 210, 290, 300]
    assert working_ns([*usual, *slower, *interrupted], slices=3) == 30 + 54 + 30
