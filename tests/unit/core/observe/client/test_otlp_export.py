"""What the OTLP exporter sends to a collector on loopback, and how it reads the responses."""

import asyncio
import threading
from contextlib import contextmanager
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from core.observe.client.otlp_export import Collector, Outcome, configured_headers
from core.timing.otlp import CounterStarts, CycleDurations, metrics_request
from tests.support.processes.otlp_receiver import KINDS
from tests.support.tui.fixtures import FakeSession


@contextmanager
def collector(status, headers=(), body=b""):
    """Yield the address of a server that gives this response to everything, and the requests that it receives."""
    received = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            received.append((self.command, self.path, self.headers))
            self.send_response(status)
            for name, value in (*headers, ("Content-Length", len(body))):
                self.send_header(name, str(value))
            self.end_headers()
            self.wfile.write(body)

        do_GET = do_POST  # noqa: N815

        def log_message(self, *_):
            return

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", received
        finally:
            server.shutdown()
            thread.join()


def sent(address):
    target = Collector(f"{address}/v1/traces")
    return asyncio.run(target.send(b"data")), target.failure


def test_a_redirect_is_not_followed_and_does_not_count_as_delivery():
    with collector(302, [("Location", "/login")]) as (address, received):
        outcome, failure = sent(address)
    assert outcome is Outcome.REFUSED
    assert "redirects are not followed" in failure
    assert [each[0] for each in received] == ["POST"]


def test_a_sign_in_page_does_not_count_as_delivery():
    with collector(200, [("Content-Type", "text/html; charset=utf-8")], b"<form>") as (address, _):
        outcome, failure = sent(address)
    assert outcome is Outcome.REFUSED
    assert "web page" in failure


def test_headers_come_from_the_standard_variables(monkeypatch):
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_HEADERS", "Authorization=Basic%20YWJj==, team = a")
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_METRICS_HEADERS", "dataset=m")
    with collector(200) as (address, received):
        assert sent(address) == (Outcome.TAKEN, "")
    headers = received[0][2]
    assert (headers["Authorization"], headers["team"], headers["dataset"]) == ("Basic YWJj==", "a", None)
    assert configured_headers("metrics") == {"dataset": "m"}


@pytest.mark.parametrize("text", ["Authorization: Bearer secret-key", "key=secret-key%0D%0AHost: x"])
def test_invalid_headers_are_refused_without_showing_them(monkeypatch, text):
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_HEADERS", text)
    with pytest.raises(ValueError, match="expected NAME=VALUE") as raised:
        configured_headers("traces")
    assert "secret-key" not in str(raised.value)


@pytest.mark.parametrize(
    ("kind", "body"),
    [
        ("application/x-protobuf", b"\x08\x10\x12\x16unknown key secret-key"),
        ("text/plain", b"unknown key\x1b\nsecret-key"),
    ],
)
def test_the_collectors_reason_is_shown_without_the_key(monkeypatch, kind, body):
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_HEADERS", "api-key=secret-key")
    with collector(401, [("Content-Type", kind)], body) as (address, _):
        outcome, failure = sent(address)
    assert outcome is Outcome.REFUSED
    assert "(unknown key ***); pass the collector's key in OTEL_EXPORTER_OTLP_HEADERS" in failure


def test_a_collector_is_reached_through_the_proxy(monkeypatch):
    with collector(200) as (proxy, received):
        monkeypatch.setenv("http_proxy", proxy)
        monkeypatch.setenv("no_proxy", "other.invalid")
        assert sent("http://collector.invalid:4318") == (Outcome.TAKEN, "")
    assert received[0][1] == "http://collector.invalid:4318/v1/traces"


def test_a_sum_keeps_its_start_time_until_it_falls():
    snapshot, starts, points = FakeSession(seed=1, cycles=1).snapshot(), CounterStarts(), []
    for now_ns, orders in enumerate([5, 9, 0, 9, 2, 3], start=100):
        body = metrics_request(
            "s", replace(snapshot, taken_ns=now_ns, orders_sent_total=orders), CycleDurations(), 1, starts
        )
        for metric in KINDS["/v1/metrics"].FromString(body).resource_metrics[0].scope_metrics[0].metrics:
            if metric.name == "tradetui.orders":
                points += [(each.start_time_unix_nano, each.as_int) for each in metric.sum.data_points]
    assert points == [(100, 5), (100, 9), (100, 9), (103, 2), (103, 3)]
