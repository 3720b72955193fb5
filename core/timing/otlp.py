"""Encodes cycles as OpenTelemetry traces and metrics, for any collector that accepts OTLP over HTTP.

Each cycle is one trace, whose root is the leader's `trading_cycle_total`, with the leader's other spans nested in it.
The peers' work is below `quic_coordination`, under each peer's own resource. The gateway's spans are below the
`order_placement` that sent the orders, and the embedded venue's are below the gateway's span of the same order. An
outside venue produces no spans; the gateway's span covers the round trip.

The trace context is derived from fields that the messages already carry, so tracing makes none of them larger. The
trace id comes from the session and the cycle. Proposals, PREPARE and EXECUTE name the market step, which identifies the
cycle. An order's span id comes from its client order id, which the venue receives as newClientOrderId or ClOrdID (11).

Source: opentelemetry-proto 1.x, trace/v1 and metrics/v1. Names follow the semantic conventions for services, RPC (a
span is named SERVICE/METHOD), messaging and errors; units follow UCUM.
"""

from __future__ import annotations

import hashlib
import importlib
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any

from core.model.conditions import Condition
from core.model.records import CycleRecord, SwarmSnapshot
from core.model.spans import INDEX, NAMES, PARENT, ROOT
from core.timing.cycle_trace import CycleTrace
from core.timing.events import WORK_NAMES, Event, EventKind
from core.timing.otlp_backlog import TracedCycle
from net.extras import install_command

SERVICE = "tradetui"
GATEWAY, VENUE = "gateway", "venue"
DURATION_BOUNDS_S = (0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0)
_COORDINATION = INDEX["quic_coordination"]


class OtlpError(RuntimeError):
    """The OpenTelemetry protobuf package is not installed. The message says how to install it."""


class SpanKind(IntEnum):
    """The values that we use of OpenTelemetry's `Span.SpanKind` enumeration."""

    INTERNAL = 1
    SERVER = 2
    CLIENT = 3
    CONSUMER = 5


_CLIENTS = {"quic_coordination", "order_placement"}
"""The leader's spans that send a request to another process and wait for the response."""
_WORK_KINDS = {EventKind.JUDGING: SpanKind.SERVER, EventKind.CONSENSUS: SpanKind.CONSUMER}
"""Span kind of each kind of work: judging responds to a request, while consensus messages are one-way."""
_CALLS = {
    # event: (process, span kind, called service, called method)
    EventKind.PREPARE: (GATEWAY, SpanKind.CONSUMER, "gateway", "prepare"),
    EventKind.EXECUTE: (GATEWAY, SpanKind.SERVER, "gateway", "execute"),
    EventKind.PLACE: (GATEWAY, SpanKind.CLIENT, "venue", "order.place"),
    EventKind.MATCH: (VENUE, SpanKind.SERVER, "venue", "order.place"),
}
_WAITED_IN = {
    EventKind.PREPARE: ("quic_consensus", "quic_coordination"),
    EventKind.EXECUTE: ("order_placement", "order_execution"),
    EventKind.PLACE: ("order_placement", "order_execution"),
}
"""The leader's spans that can be the parent of the gateway's work. The first one listed that has begun is used."""


@dataclass(frozen=True, slots=True)
class SpanValues:
    """One span before it is encoded as a protobuf. Times are Unix nanoseconds."""

    process: int | str
    """A node's number, or GATEWAY or VENUE."""
    trace: bytes
    id: bytes
    parent: bytes
    name: str
    kind: SpanKind
    times: tuple[int, int]
    attributes: dict[str, str | int] = field(default_factory=dict)
    problem: str = ""
    """A description of the error; used only if the attribute `error.type` is set."""


def _protobufs() -> tuple[Any, Any, Any, Any, Any]:
    names = (
        "collector.trace.v1.trace_service",
        "collector.metrics.v1.metrics_service",
        "trace.v1.trace",
        "metrics.v1.metrics",
        "common.v1.common",
    )
    try:
        found = [importlib.import_module(f"opentelemetry.proto.{name}_pb2") for name in names]
    except ImportError:
        raise OtlpError(
            f"exporting over OTLP needs the OpenTelemetry protobuf package: {install_command('otel')}"
        ) from None
    return found[0], found[1], found[2], found[3], found[4]


def trace_id(session: str, cycle: int) -> bytes:
    """Return a cycle's 16-byte trace id, which any process can derive from the session name and cycle number."""
    return hashlib.sha256(f"{session}/{cycle}".encode()).digest()[:16]


def _span_id(trace: bytes, *parts: object) -> bytes:
    return hashlib.sha256(trace + repr(parts).encode()).digest()[:8]


def _order_id(trace: bytes, kind: EventKind, work: Event) -> bytes:
    """Return an order's span id, derived from the client order id that both gateway and venue know."""
    if kind in (EventKind.PLACE, EventKind.MATCH):
        return _span_id(trace, kind.name, work.orders[0])
    return _span_id(trace, kind.name, work.start_ns)


def trace_request(session: str, cycles: Sequence[TracedCycle]) -> bytes:
    """Build an ExportTraceServiceRequest for these cycles, with one resource per process. Raises OtlpError."""
    service, _, spans_pb, _, common = _protobufs()
    request = service.ExportTraceServiceRequest()
    scopes: dict[int | str, Any] = {}
    for cycle in cycles:
        for values in _spans(trace_id(session, cycle.trace.cycle), cycle):
            if values.process not in scopes:
                resource = request.resource_spans.add()
                _attributes(common, resource.resource.attributes, _resource(session, values.process))
                scopes[values.process] = resource.scope_spans.add()
                scopes[values.process].scope.name = SERVICE
            _fill(scopes[values.process].spans.add(), spans_pb, common, values)
    return bytes(request.SerializeToString())


def _spans(identity: bytes, cycle: TracedCycle) -> Iterator[SpanValues]:
    if cycle.is_new:
        yield from _leader_spans(identity, cycle)
    coordination = [place for place, (span, _, _) in enumerate(cycle.trace.intervals) if span == _COORDINATION]
    parent = _span_id(identity, coordination[0] if coordination else ROOT)
    for work in cycle.work:
        if work.node is None:
            yield _order_span(identity, cycle, work)
        else:
            yield SpanValues(
                process=work.node,
                trace=identity,
                id=_span_id(identity, work.node, work.kind.name, work.start_ns),
                parent=parent,
                name=WORK_NAMES[work.kind],
                kind=_WORK_KINDS[work.kind],
                times=(work.start_ns + cycle.offset_ns, work.end_ns + cycle.offset_ns),
                attributes={"tradetui.step": work.step} if work.step >= 0 else {},
            )


def _leader_spans(identity: bytes, cycle: TracedCycle) -> Iterator[SpanValues]:
    record, leader, offset_ns = cycle.record, cycle.trace.leader, cycle.offset_ns
    attributes: dict[str, str | int] = {
        "tradetui.cycle": record.cycle,
        "tradetui.step": record.step,
        "tradetui.toggles": record.toggles.label(),
        **_condition_attribute(record.condition),
        "tradetui.epoch": record.epoch,
        "tradetui.term": record.term,
        "tradetui.decisions": record.decisions_committed,
        "tradetui.orders": record.orders_sent,
    }
    root = _span_id(identity, ROOT)
    times = (cycle.trace.start_ns + offset_ns, cycle.trace.end_ns + offset_ns)
    yield SpanValues(leader, identity, root, b"", ROOT, SpanKind.INTERNAL, times, attributes)
    places = _places(cycle.trace)
    for number, (span, start_ns, end_ns) in enumerate(cycle.trace.intervals):
        parent = _parent(places, span, start_ns, end_ns)
        above = root if parent is None else _span_id(identity, parent)
        kind = SpanKind.CLIENT if NAMES[span] in _CLIENTS else SpanKind.INTERNAL
        times = (start_ns + offset_ns, end_ns + offset_ns)
        yield SpanValues(leader, identity, _span_id(identity, number), above, NAMES[span], kind, times)
    for name, start_ns, end_ns in cycle.trace.own:
        whole, _, part = name.partition("/")
        around = _parent(places, INDEX["strategy_decision_logic"], start_ns, end_ns)
        above = _span_id(identity, whole) if part else root if around is None else _span_id(identity, around)
        own = _span_id(identity, name, start_ns) if part else _span_id(identity, whole)
        times = (start_ns + offset_ns, end_ns + offset_ns)
        yield SpanValues(leader, identity, own, above, name, SpanKind.INTERNAL, times)


def _places(trace: CycleTrace) -> dict[str, list[tuple[int, int, int]]]:
    """Return (start, end, index in `trace.intervals`) of each interval, grouped by span name."""
    found: dict[str, list[tuple[int, int, int]]] = {}
    for place, (span, start_ns, end_ns) in enumerate(trace.intervals):
        found.setdefault(NAMES[span], []).append((start_ns, end_ns, place))
    return found


def _parent(places: dict[str, list[tuple[int, int, int]]], span: int, start_ns: int, end_ns: int) -> int | None:
    """Return the index of the interval that is the parent of this one, or None if its parent is the root span.
    The parent is the shortest enclosing interval of the nearest ancestor span that has one."""
    name = NAMES[span]
    while name != ROOT and (name := PARENT[name]) != ROOT:
        outer = [(b - a, place) for a, b, place in places.get(name, ()) if a <= start_ns and end_ns <= b]
        if outer:
            return min(outer)[1]
    return None


def _order_span(identity: bytes, cycle: TracedCycle, each: Event) -> SpanValues:
    """Return the span of a gateway's or venue's work on the cycle's orders. It may end after the cycle."""
    process, kind, service, method = _CALLS[each.kind]
    if kind is SpanKind.CONSUMER:
        attributes: dict[str, str | int] = {"messaging.operation.type": "process", "messaging.operation.name": method}
    else:
        # The conventions put the service into `rpc.method`, but readers may still look for `rpc.service`.
        attributes = {"rpc.system.name": SERVICE, "rpc.service": service, "rpc.method": f"{service}/{method}"}
    attributes["tradetui.step"] = cycle.trace.step
    if each.kind is EventKind.EXECUTE:
        attributes["tradetui.orders"] = len(each.orders)
    elif each.orders:
        attributes["tradetui.client_order_id"] = each.orders[0]
    if each.error_type:
        attributes["error.type"] = each.error_type
    return SpanValues(
        process,
        identity,
        _order_id(identity, each.kind, each),
        _order_parent(identity, cycle, each),
        f"{service}/{method}",
        kind,
        (each.start_ns + cycle.offset_ns, each.end_ns + cycle.offset_ns),
        attributes,
        each.problem,
    )


def _order_parent(identity: bytes, cycle: TracedCycle, each: Event) -> bytes:
    if each.kind is EventKind.MATCH:
        return _order_id(identity, EventKind.PLACE, each)
    if each.kind is EventKind.PLACE and each.orders[0] in cycle.releases:
        return _order_id(identity, EventKind.EXECUTE, cycle.releases[each.orders[0]])
    for name in _WAITED_IN[each.kind]:
        begun = [
            (start_ns, place)
            for place, (span, start_ns, _) in enumerate(cycle.trace.intervals)
            if span == INDEX[name] and start_ns <= each.start_ns
        ]
        if begun:
            return _span_id(identity, max(begun)[1])
    return _span_id(identity, ROOT)


def _fill(span: Any, spans_pb: Any, common: Any, values: SpanValues) -> None:
    span.trace_id, span.span_id, span.parent_span_id = values.trace, values.id, values.parent
    span.name, span.kind = values.name, int(values.kind)
    span.start_time_unix_nano, span.end_time_unix_nano = values.times
    _attributes(common, span.attributes, values.attributes)
    if "error.type" in values.attributes:
        span.status.code, span.status.message = spans_pb.Status.STATUS_CODE_ERROR, values.problem


def _resource(session: str, process: int | str) -> dict[str, str | int]:
    """Return a process's resource attributes. Each kind of process is a service, and nodes are its instances."""
    if isinstance(process, int):
        return {"service.name": SERVICE, "service.namespace": session, "service.instance.id": f"node-{process}"}
    return {"service.name": f"{SERVICE}-{process}", "service.namespace": session, "service.instance.id": process}


def _attributes(common: Any, target: Any, values: dict[str, str | int]) -> None:
    for key, value in values.items():
        kind = {"int_value": value} if isinstance(value, int) else {"string_value": str(value)}
        target.add(key=key, value=common.AnyValue(**kind))


@dataclass(slots=True)
class CycleDurations:
    """A histogram of cycle durations. It is cumulative and never reset, as Prometheus expects."""

    total_s: float = 0.0
    counts: list[int] = field(default_factory=lambda: [0] * (len(DURATION_BOUNDS_S) + 1))
    """Count per bucket of `DURATION_BOUNDS_S` (upper bound included), followed by the count above the last bound."""
    injected: dict[Condition, CycleDurations] = field(default_factory=dict)
    """A separate histogram for each injected condition. The fields above count only cycles without one."""

    def add(self, cycles: Iterable[CycleRecord]) -> None:
        for record in cycles:
            seconds = record.wall_ms / 1e3
            histogram = self
            if record.condition is not Condition.NONE:
                histogram = self.injected.setdefault(record.condition, CycleDurations())
            histogram.total_s += seconds
            histogram.counts[bisect_left(DURATION_BOUNDS_S, seconds)] += 1


class CounterStarts:
    """Gives each cumulative sum its start time, as "Resets and Gaps" in OpenTelemetry's data model describes."""

    def __init__(self) -> None:
        self._series: dict[str, tuple[int, int, int]] = {}
        """By name: the start time, and the time and value of the last point."""

    def start_ns(self, name: str, value: int, now_ns: int) -> int | None:
        """Return the start time for a counter's new data point, or None if the point must not be exported."""
        # The first point starts at its own time, which tells the collector that the true start is unknown.
        start_ns, last_ns, last = self._series.get(name, (now_ns, now_ns, 0))
        if value < last:
            if not value:
                return None  # a process that cannot be reached reports nothing, which is no reset
            start_ns = last_ns
        self._series[name] = start_ns, now_ns, value
        return start_ns


def metrics_request(
    session: str, snapshot: SwarmSnapshot, cycles: CycleDurations, since_ns: int, starts: CounterStarts
) -> bytes:
    """Encode an ExportMetricsServiceRequest with a histogram of cycle durations and the swarm's counters.
    The histogram starts at `since_ns`. Raises OtlpError."""
    _, service, _, metrics_pb, common = _protobufs()
    request = service.ExportMetricsServiceRequest()
    resource = request.resource_metrics.add()
    _attributes(common, resource.resource.attributes, {"service.name": SERVICE, "service.namespace": session})
    scope = resource.scope_metrics.add()
    scope.scope.name = SERVICE
    now_ns = snapshot.taken_ns
    duration = scope.metrics.add(name="tradetui.cycle.duration", unit="s", description="Wall time of a trading cycle.")
    duration.histogram.aggregation_temporality = metrics_pb.AGGREGATION_TEMPORALITY_CUMULATIVE
    for condition, histogram in {Condition.NONE: cycles, **cycles.injected}.items():
        point = duration.histogram.data_points.add(
            start_time_unix_nano=since_ns,
            time_unix_nano=now_ns,
            count=sum(histogram.counts),
            sum=histogram.total_s,
            explicit_bounds=DURATION_BOUNDS_S,
            bucket_counts=histogram.counts,
        )
        _attributes(common, point.attributes, _condition_attribute(condition))
    totals = {
        "tradetui.cycles": ("{cycle}", snapshot.cycles_total),
        "tradetui.decisions": ("{decision}", snapshot.decisions_total),
        "tradetui.orders": ("{order}", snapshot.orders_sent_total),
    }
    for name, (unit, value) in totals.items():
        if (start_ns := starts.start_ns(name, value, now_ns)) is None:
            continue
        total = scope.metrics.add(name=name, unit=unit)
        total.sum.is_monotonic = True
        total.sum.aggregation_temporality = metrics_pb.AGGREGATION_TEMPORALITY_CUMULATIVE
        total.sum.data_points.add(start_time_unix_nano=start_ns, time_unix_nano=now_ns, as_int=value)
    return bytes(request.SerializeToString())


def _condition_attribute(condition: Condition) -> dict[str, Any]:
    return {} if condition is Condition.NONE else {"tradetui.condition": condition.value}


def left_out(answer: bytes) -> str:
    """Describe the part of a request that a collector's response rejects; empty if it accepted everything."""
    service, *_ = _protobufs()
    decode_error = importlib.import_module("google.protobuf.message").DecodeError
    try:
        # The responses for traces and for metrics have the same encoding.
        partial = service.ExportTraceServiceResponse.FromString(answer).partial_success
    except decode_error:  # a collector that responds in another format has still accepted the request
        return ""
    if not partial.rejected_spans and not partial.error_message:
        return ""
    return f"{partial.rejected_spans} rejected: {partial.error_message or 'no reason given'}"


def status_message(body: bytes) -> str:
    """Return the message of the `google.rpc.Status` in a failed request's response; empty if there is none."""
    service, *_ = _protobufs()
    decode_error = importlib.import_module("google.protobuf.message").DecodeError
    try:
        # Status has the same wire format (a number, then a text), and would need another package.
        return str(service.ExportTracePartialSuccess.FromString(body).error_message)
    except decode_error:
        return ""
