"""A buffer of cycle records stops growing after ten minutes, unless cycles are rare."""

from collections import deque
from types import SimpleNamespace

import pytest

from core.tracing.old_records import drop_old_records


@pytest.mark.parametrize(("period_ms", "kept"), [(10, 4_000), (300, 2_001), (1_000, 1_200), (3_600_000, 1_200)])
def test_the_number_of_kept_records_depends_on_the_pace(period_ms, kept):
    records = deque(SimpleNamespace(started_ns=cycle * period_ms * 10**6) for cycle in range(4_000))
    newest = records[-1]
    drop_old_records(records)
    assert len(records) == kept
    assert records[-1] is newest
