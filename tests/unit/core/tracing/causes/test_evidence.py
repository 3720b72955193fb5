import msgspec

from core.analysis.slow_cycles import detection_limits
from core.model.traced_cycles import TracedCycle
from core.tracing.causes.evidence import Excerpt


def test_the_excerpt_of_an_earlier_release_claims_no_limits():
    packed = msgspec.msgpack.encode({"thread": 1, "readings": [], "intervals": [], "events": b""})
    excerpt = msgspec.msgpack.decode(packed, type=Excerpt)
    assert (excerpt.has_schedstat, excerpt.has_syscall) == (True, True)


def test_the_trace_of_an_earlier_release_claims_no_limits():
    fields = {"cycle": 1, "started_ns": 0, "ms": 1.0, "usual_ms": 1.0, "process": "node-0", "parts_ms": {}, "path": []}
    assert detection_limits(msgspec.msgpack.decode(msgspec.msgpack.encode(fields), type=TracedCycle)) == []
