import msgspec

from core.model.traced_cycles import TracedCycle
from core.observe.analysis.slow_cycles import detection_limits


def test_the_stored_trace_of_an_earlier_release_claims_no_limits():
    fields = {"cycle": 1, "started_ns": 0, "ms": 1.0, "usual_ms": 1.0, "process": "node-0", "parts_ms": {}, "path": []}
    assert detection_limits(msgspec.msgpack.decode(msgspec.msgpack.encode(fields), type=TracedCycle)) == []
