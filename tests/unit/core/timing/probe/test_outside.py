import pytest

from core.timing.probe.agent import outside
from core.timing.probe.agent.outside import Activity, Outside

SAMPLE_NS = 100_000_000


@pytest.mark.parametrize(("queued_share", "expected"), [(0.85, Activity.HANDLER), (0.1, Activity.IDLE)])
def test_a_library_that_gets_little_cpu_time_is_idle_only_if_it_wants_no_more(queued_share, expected, monkeypatch):
    now = 0
    monkeypatch.setattr(outside, "now_ns", lambda: now)
    monkeypatch.setattr(outside, "read_task_file", lambda *_: b"%d %d 1" % (0.1 * now, queued_share * now))
    counts = Outside([["engine:rebalance", "engine.py", 1, "library", True, False]])
    for _ in range(50):
        now += SAMPLE_NS
        counts.note_clocks({1: 4711}, {1: SAMPLE_NS // 10})
        counts.add({1: (0,)}, thread=1, is_running=False, in_cycle=False, ns=SAMPLE_NS)
    activity, _, _, ns, *_ = counts.report()["rows"][0]
    assert activity is expected
    assert ns >= 49 * SAMPLE_NS
