"""A node's `/status`, `/metrics` and `/events` routes, which require the session's token."""

from __future__ import annotations

import hmac
import json
import secrets
from collections import Counter
from dataclasses import asdict
from math import inf
from pathlib import Path
from typing import Final, Protocol

import msgspec

from core.model.conditions import Condition
from core.model.messages import NodeReport, plain_number
from core.model.records import EventRow
from core.node.events import EventLog
from core.node.orders.fill_timer import FillTimer
from core.timing.histogram import Histogram
from core.timing.order_latency import OrderLatency
from net.bounded import KIB, read_text
from net.storage.files import create_secret
from net.transport.endpoint import Endpoint
from net.transport.http import HttpAnswer, HttpRequest, PlainHttpServer
from net.transport.link import HandshakeRefusal

JSON: Final = "application/json"
PROMETHEUS: Final = "text/plain; version=0.0.4"


def load_or_create_token(path: Path) -> str:
    """Return the token in `path` (64 hexadecimal digits), creating the file with mode 0600 if it is missing."""
    create_secret(path, f"{secrets.token_hex(32)}\n".encode())
    return read_text(path, KIB, "a token").strip()


class Reporter(Protocol):
    """Builds the node's status report (`core.node.telemetry.NodeReporter`)."""

    def report(self, events: tuple[EventRow, ...]) -> NodeReport: ...


class ControlPages:
    def __init__(
        self,
        token: str,
        endpoint: Endpoint,
        *,
        reporter: Reporter,
        events: EventLog,
        fills: FillTimer,
        latency: OrderLatency | None,
    ) -> None:
        self._wanted = f"Bearer {token}".encode()
        self._endpoint = endpoint
        self._reporter = reporter
        self._events = events
        self.latency = latency
        self.fills = fills
        self.server = PlainHttpServer(self.answer)
        """Serves the routes over plain HTTP, once it is started."""

    def answer(self, request: HttpRequest) -> HttpAnswer:
        if not hmac.compare_digest(request.authorization.encode("latin-1", "replace"), self._wanted):
            text = b"send Authorization: Bearer and the token of keys/http.token\n"
            return HttpAnswer(401, "text/plain", text, (("www-authenticate", 'Bearer realm="tradetui"'),))
        if request.method != "GET":
            return HttpAnswer(405, "text/plain", b"only GET\n", (("allow", "GET"),))
        path = request.path.partition("?")[0]
        if path == "/status":
            # An unbounded parameter has an infinite limit, which JSON cannot express; msgspec writes null.
            return HttpAnswer(200, JSON, msgspec.json.encode(self._reporter.report(()), enc_hook=plain_number))
        if path == "/events":
            rows = "".join(json.dumps(asdict(event)) + "\n" for event in self._events.rows())
            return HttpAnswer(200, "application/x-ndjson", rows.encode())
        if path == "/metrics":
            return HttpAnswer(200, PROMETHEUS, self._metrics().encode())
        return HttpAnswer(404, "text/plain", b"there are /status, /metrics and /events\n")

    def _metrics(self) -> str:
        report = self._reporter.report(())
        endpoint = self._endpoint
        metrics = _Metrics()
        metrics.add("tradetui_cycles_total", "counter", "Trading cycles done.", report.cycles_total)
        metrics.add("tradetui_decisions_total", "counter", "Decisions committed.", report.decisions_total)
        metrics.add("tradetui_decisions_denied_total", "counter", "Decisions vetoed or denied.", report.denied_total)
        metrics.add("tradetui_equity", "gauge", "Equity, quote currency.", report.equity)
        metrics.add("tradetui_condition", "gauge", "The injected condition.", 1, condition=report.condition.value)
        if self.latency is not None:
            text = "Time from the close of a bar to the exchange's first acknowledgement of an order."
            metrics.add_histogram("tradetui_bar_to_order_seconds", text, self.latency.histogram, report.condition)
        text = "Time from the start of a cycle, or the close of a live bar, until the gateway had an order's fill."
        metrics.add_histogram("tradetui_fill_latency_seconds", text, self.fills.histogram, report.condition)
        text = "Orders of this node's cycles that never reached the venue."
        metrics.add("tradetui_orders_expired_total", "counter", text, self.fills.expired)
        replica = report.status.replica
        if replica is not None:
            metrics.add("tradetui_commit_index", "gauge", "Highest committed entry.", replica.commit_index)
            leads = int(replica.leader == report.status.node)
            metrics.add("tradetui_leads", "gauge", "1 if this node is the leader.", leads)
        for name, text in (
            ("datagrams_sent", "UDP datagrams sent."),
            ("datagrams_received", "UDP datagrams received."),
            ("datagrams_dropped", "UDP datagrams that matched no connection."),
            ("bytes_sent", "UDP payload bytes sent."),
            ("bytes_received", "UDP payload bytes received."),
            ("messages_malformed", "Messages that did not decode."),
            ("retries_sent", "Unknown clients that were sent a QUIC Retry."),
            ("strangers_shed", "Unknown clients ignored because of the rate limit."),
        ):
            metrics.add(f"tradetui_{name}_total", "counter", text, getattr(endpoint, name))
        text = "Plain HTTP requests without a response: clients slow, gone, or too many."
        metrics.add("tradetui_http_unanswered_total", "counter", text, self.server.unanswered)
        refusals: Counter[str] = Counter()
        for reason, count in endpoint.refusals.items():
            refusals[HandshakeRefusal.category(reason)] += count
        for reason, count in sorted(refusals.items()):
            metrics.add("tradetui_refusals_total", "counter", "Refused handshakes.", count, reason=reason)
        for link in endpoint.links():
            peer = str(link.peer)
            metrics.add("tradetui_link_up", "gauge", "1 while the link is up.", int(link.connected), peer=peer)
            metrics.add(
                "tradetui_link_round_trip_seconds", "gauge", "Last heartbeat.", link.round_trip_ms / 1e3, peer=peer
            )
            metrics.add("tradetui_link_shed_total", "counter", "Messages shed.", link.shed, peer=peer)
        return metrics.text()


class _Metrics:
    """Builds Prometheus' text format, grouping the samples of each metric under its HELP and TYPE lines."""

    def __init__(self) -> None:
        self._samples: dict[str, list[str]] = {}

    def add(self, name: str, kind: str, text: str, value: float, **labels: str) -> None:
        lines = self._samples.setdefault(name, [f"# HELP {name} {text}", f"# TYPE {name} {kind}"])
        quoted = ",".join(f'{label}="{_escaped(content)}"' for label, content in labels.items())
        lines.append(f"{name}{{{quoted}}} {value}" if quoted else f"{name} {value}")

    def add_histogram(self, name: str, text: str, histogram: Histogram, condition: Condition = Condition.NONE) -> None:
        """Add a histogram in seconds. An injected condition becomes a label."""
        counts = histogram.cumulative_counts()
        lines = self._samples[name] = [f"# HELP {name} {text}", f"# TYPE {name} histogram"]
        label = "" if condition is Condition.NONE else f'condition="{condition}"'
        for ms, count in counts.items():
            bound = ms / 1e3 if ms < inf else "+Inf"
            labels = ",".join(filter(None, (label, f'le="{bound}"')))
            lines.append(f"{name}_bucket{{{labels}}} {count}")
        suffix = f"{{{label}}}" if label else ""
        lines += [f"{name}_sum{suffix} {histogram.total_ms / 1e3}", f"{name}_count{suffix} {counts[inf]}"]

    def text(self) -> str:
        return "".join("\n".join(lines) + "\n" for lines in self._samples.values())


def _escaped(text: str) -> str:
    return text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
