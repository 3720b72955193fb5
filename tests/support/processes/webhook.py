"""A webhook server on loopback that keeps every request, and responds as a test tells it to."""

from __future__ import annotations

import contextlib
import io
import json
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from unittest import mock

from tests.support.virtual.stand_ins import RUNNING_MACHINE


@dataclass(frozen=True)
class Response:
    status: int = 200
    retry_after: str = ""
    body: bytes = b""


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    headers: Message
    body: bytes
    status: int
    at_s: float

    def json(self) -> Any:
        return json.loads(self.body)


class Webhook:
    def __init__(self) -> None:
        self.url = ""
        self.requests: list[Request] = []
        self.respond: Callable[[bytes], Response] = lambda body: Response()

    def accepted(self) -> list[dict[str, Any]]:
        """Return the alerts that were posted as JSON and accepted."""
        return [each.json() for each in self.requests if each.method == "POST" and each.status == 200]

    def texts(self) -> list[str]:
        return [each["text"] for each in self.accepted()]


def webhook() -> contextlib.AbstractContextManager[Webhook]:
    return _served_webhook() if RUNNING_MACHINE.get() is None else _virtual_webhook()


@contextlib.contextmanager
def _virtual_webhook() -> Iterator[Webhook]:
    """Take the recorders' requests before they reach a socket, because the virtual machine has no blocking TCP."""
    hook = Webhook()
    hook.url = "http://127.0.0.1:9"

    def accept(request: urllib.request.Request, timeout_s: float) -> io.BytesIO:
        body = request.data or b""
        assert hook.respond(body) == Response(), "a webhook that refuses needs real processes"
        hook.requests.append(Request(request.get_method(), request.selector, Message(), body, 200, time.monotonic()))
        return io.BytesIO()

    with mock.patch("core.observe.recorder.notify.webhooks.open_request", accept):
        yield hook


@contextlib.contextmanager
def _served_webhook() -> Iterator[Webhook]:
    hook = Webhook()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            response = hook.respond(body)
            hook.requests.append(
                Request(self.command, self.path, self.headers, body, response.status, time.monotonic())
            )
            self.send_response(response.status)
            if response.retry_after:
                self.send_header("Retry-After", response.retry_after)
            self.send_header("Content-Length", str(len(response.body)))
            self.end_headers()
            self.wfile.write(response.body)

        def do_GET(self) -> None:
            self.do_POST()

        def log_message(self, format: str, *args: object) -> None:
            return

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        hook.url = f"http://127.0.0.1:{server.server_port}"
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.005})
        thread.start()
        try:
            yield hook
        finally:
            server.shutdown()
            thread.join()
