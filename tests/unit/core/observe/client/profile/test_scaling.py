from __future__ import annotations

import pytest

from core.observe.client.profile.join import Place
from core.observe.client.profile.scaling import ABSENT, scaled

CODE = Place("orders", "gateway", ("code",), is_slowed=True)
DISK = Place("orders", "gateway", ("disk",), is_slowed=False)


@pytest.mark.parametrize(
    ("usual_ms", "code_ms", "disk_ms"),
    [(10, 6, 4), (32, 24, 8), (3.5, 1.5, 2)],
    ids=["computing shrinks", "sampled cycles were faster", "even the waits were longer"],
)
def test_a_stage_gets_its_usual_time(usual_ms, code_ms, disk_ms):
    assert scaled({CODE: 12, DISK: 4}, {"orders": usual_ms}, "node-0") == pytest.approx({CODE: code_ms, DISK: disk_ms})


def test_a_stage_that_did_not_run_while_sampling_says_so():
    assert scaled({}, {"orders": 3}, "node-0") == {Place("orders", "node-0", (ABSENT,), is_slowed=False): 3}
