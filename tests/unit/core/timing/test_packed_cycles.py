"""A leader's cycle records stop growing after ten minutes, unless cycles are rare, and reach subscribers unchanged."""

from dataclasses import replace

import pytest

from core.model.messages import cycle_to_dict, pack
from core.timing.packed_cycles import PackedCycles, cycles_message
from tests.support.tui.fixtures import FakeSession

CYCLES = FakeSession(cycles=3).cycles


@pytest.mark.parametrize(("period_ms", "kept"), [(10, 2_500), (300, 2_001), (1_000, 1_200), (3_600_000, 1_200)])
def test_the_number_of_kept_records_depends_on_the_pace(period_ms, kept):
    records = PackedCycles()
    for cycle in range(2_500):
        records.append(replace(CYCLES[0], cycle=cycle, started_ns=cycle * period_ms * 10**6))
    assert [each.cycle for each in records.since(0)] == list(range(2_500 - kept, 2_500))


def test_a_message_has_the_records_from_the_requested_cycle_on():
    records = PackedCycles()
    for record in CYCLES:
        records.append(record)
    message = cycles_message(records.since(CYCLES[1].cycle))
    assert message.body == pack([cycle_to_dict(record) for record in list(CYCLES)[1:]])
