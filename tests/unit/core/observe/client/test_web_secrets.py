"""Feeds, webhooks and collectors receive their secrets; events, logs and chat rooms do not."""

import asyncio
import contextlib
import io
import json
import sys
import threading
import time
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from core.model.records import OrderState
from core.model.text.plain_text import write_plain_errors
from core.observe.client.otlp_export import Collector
from core.observe.recorder.notify.sender import Alerter
from core.session.process.consoles import PlainConsole, print_error
from core.strategy.news.headlines import RssHeadlines
from tests.support.recorded.sitting import load
from tests.support.waiting import TIMEOUT_S

BASIC = "Basic bWU6bGV0bWVpbg=="
FEED = b"<rss version='2.0'><channel><item><title>KO rises</title></item></channel></rss>"


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append((self.path, self.headers["Authorization"], body))
        kind = self.path[1:].partition("?")[0]
        with contextlib.suppress(OSError):
            while kind == "continue":
                self.wfile.write(b"HTTP/1.1 100 Continue\r\n\r\n")
                time.sleep(0.01)
            self.send_response({"missing": 404, "loop": 302}.get(kind, 200), f"of {self.path}")
            self.send_header("Location", self.path)
            self.end_headers()
            self.wfile.write(FEED)
            while kind in ("endless", "loop"):
                self.wfile.write(bytes(1 << 16))

    do_POST = do_GET  # noqa: N815

    def log_message(self, *_: object) -> None:
        return


@pytest.fixture
def server():
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.requests = []
        server.url = lambda path: f"http://me:letmein@127.0.0.1:{server.server_port}/{path}?key=letmein"
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


def first(read):
    deadline = time.monotonic() + TIMEOUT_S
    while not (found := read()) and time.monotonic() < deadline:
        time.sleep(0.01)
    return found[0]


def test_a_feed_gets_its_password_and_key_and_shows_neither(server):
    with contextlib.closing(RssHeadlines(server.url("feed"), ["KO"])) as feed:
        headline = first(lambda: feed.fetch(1) or feed.take_events())
    assert server.requests == [("/feed?key=letmein", BASIC, b"")]
    assert headline.source == f"http://***@127.0.0.1:{server.server_port}/***?***"
    assert feed.caption == f"headlines from {headline.source}"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "timeout_s", "words"),
    [
        ("missing", 30, "HTTP Error 404"),
        ("endless", 30, "larger than 4 MiB"),
        ("loop", 30, "too many redirects"),
        ("continue", 0.2, "not finished within 0.2 s"),
    ],
)
def test_a_failing_or_endless_feed_is_reported_without_secrets(server, path, timeout_s, words):
    with contextlib.closing(RssHeadlines(server.url(path), [], timeout_s=timeout_s)) as feed:
        event = first(feed.take_events)
    assert words in event
    assert "letmein" not in event


def test_a_collector_gets_its_password_and_failures_hide_it(server):
    collector = Collector(server.url("missing"))
    asyncio.run(collector.send(b"x"))
    assert server.requests == [("/missing?key=letmein", BASIC, b"x")]
    assert "404" in collector.failure
    assert "letmein" not in collector.failure


def test_an_alert_mentions_nobody_and_links_nothing(server, monkeypatch):
    monkeypatch.setattr("core.observe.recorder.notify.sender.LAST_WORD_S", TIMEOUT_S)
    snapshot = replace(load()[0], phase="running")
    order = replace(snapshot.orders[0], state=OrderState.REJECTED, reason="<!channel> @everyone [a](b) http://h/?k=1")
    failures = []

    async def alert() -> None:
        alerter = Alerter(server.url("missing"), 60, "session", failures.append)
        alerter.look(snapshot, [])
        alerter.look(snapshot, [order])
        await alerter.close()

    asyncio.run(alert())
    _, authorization, body = server.requests[-1]
    assert authorization == BASIC
    assert json.loads(body)["text"].endswith("&lt;!channel&gt; @\u200beveryone [a]\u200b(b) http://h/?***")
    assert failures == [f"on_alert: the webhook request failed: HTTP Error 404: of /***?***: {FEED.decode()}"]


def test_errors_and_logs_are_masked(monkeypatch):
    out = io.StringIO()
    print_error("ws://me:letmein@host failed", PlainConsole(file=out))
    monkeypatch.setattr(sys, "stderr", out)
    write_plain_errors()
    print("OSError: http://host/?key=letmein", file=sys.stderr)
    assert out.getvalue() == "tradetui: ws://***@host failed\nOSError: http://host/?***\n"
