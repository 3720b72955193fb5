"""Sends the cycles of a running swarm to an OpenTelemetry collector until it is stopped."""

from __future__ import annotations

import asyncio
import contextlib
import os
import random
import re
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from enum import Enum
from http.client import HTTPException
from itertools import dropwhile
from typing import TYPE_CHECKING
from urllib.parse import unquote, urlsplit

from rich.console import Console

from core.market.live.quiet_period import QUIET
from core.model.errors import SessionError
from core.model.text.masking import mask_text
from core.session.process.consoles import remarks
from core.session.process.web_request import open_request, post_request
from net.bounded import shorten
from net.transport.retry_after import retry_after_s

if TYPE_CHECKING:
    from core.session.store import Session

INTERVAL_S = 0.5

TIMEOUT_S = 5.0

RESPONSE_BYTES_MAX = 1 << 20

REASON_BYTES_MAX = 8_192
FAILURE_CHARACTERS_MAX = 400

TOLD_EVERY_S = 10.0

HEADERS_VARIABLE = "OTEL_EXPORTER_OTLP_HEADERS"

AGAIN = frozenset({429, 502, 503, 504})
"""The HTTP statuses after which OTLP allows a retry. Any other refusal is permanent."""
AGAIN_AFTER_S, AGAIN_AFTER_MAX_S = 1.0, 60.0
"""First and longest retry delay. It doubles after each failure, unless the collector sends Retry-After."""
RETRY_AFTER_S_MAX = 600.0


async def export(session: Session, endpoint: str, seconds: float, console: Console) -> int:
    """Export traces and metrics for `seconds` (0: indefinitely), and return the number of cycles accepted.

    Nodes keep the traces of their last 20 cycles and are polled twice per second, so some cycles of a faster swarm are
    missed. Order spans that end after their cycle are sent when they are known. The duration histogram counts only
    cycles that began after this call, so a restarted export counts none twice.

    Raises SessionError if the swarm is not running, or stops early.
    """
    from core.observe.analysis.statistics import newer_than
    from core.observe.client.client import SwarmClient
    from core.timing.otlp import CounterStarts, CycleDurations, OtlpError, metrics_request, trace_request
    from core.timing.otlp_backlog import TraceBacklog

    try:
        for kind in ("traces", "metrics"):
            configured_headers(kind)
    except ValueError as error:
        raise SessionError(str(error)) from None
    session.must_run()
    client = SwarmClient(session, owns_swarm=False, read_only=True, push_interval_s=INTERVAL_S)
    name, sent = session.directory.name, 0
    began = told = time.monotonic()
    base, mark, query = endpoint.partition("?")
    traces, metrics = (Collector(f"{base.rstrip('/')}/v1/{kind}{mark}{query}") for kind in ("traces", "metrics"))
    backlog, marks, durations = TraceBacklog(), dict[int, int](), CycleDurations()
    began_ns, counted, is_told = time.time_ns(), 0, True
    is_remote, starts = session.is_remote(), CounterStarts()
    await client.connect()
    try:
        while not seconds or time.monotonic() < began + seconds:
            if is_remote:
                await client.must_reach()
            await QUIET.sleep(INTERVAL_S)
            trace = await client.trace_after(marks)
            snapshot = client.snapshot()
            backlog.hear(trace, snapshot.cycles)
            fresh = newer_than(snapshot.cycles, counted)
            if not counted:
                # Nodes also send past cycles, a few hundred per push. Once one cycle counts, so do all later ones, even
                # if the clock is set back.
                fresh = list(dropwhile(lambda record: record.started_ns < began_ns, fresh))
            if fresh:
                durations.add(fresh)
                counted, is_told = fresh[-1].cycle, False
            try:
                # Retried separately, because a collector may accept traces but not metrics, or vice versa.
                if traces.is_due() and (cycles := backlog.ready()):
                    outcome = await traces.send(trace_request(name, cycles))
                    if outcome is not Outcome.AGAIN:
                        backlog.sent()
                    if outcome is Outcome.TAKEN:
                        sent += sum(cycle.is_new for cycle in cycles)
                if metrics.is_due() and not is_told:
                    outcome = await metrics.send(metrics_request(name, snapshot, durations, began_ns, starts))
                    is_told = outcome is not Outcome.AGAIN
            except OtlpError as error:
                raise SessionError(str(error)) from None
            if time.monotonic() > told + TOLD_EVERY_S:
                told = time.monotonic()
                _tell(sent, metrics.failure or traces.failure, console)
            session.must_run()
    finally:
        await client.close()
        _tell(sent, metrics.failure or traces.failure, console)
    return sent


class Outcome(Enum):
    TAKEN = 1
    REFUSED = 2
    """Rejected permanently; the data is lost."""
    AGAIN = 3
    """Not accepted yet; send it again later."""


class Collector:
    """One OTLP endpoint, for traces or for metrics, with its retry backoff and its last failure."""

    def __init__(self, url: str, clock: Callable[[], float] = time.monotonic) -> None:
        self._url = url
        self._clock = clock
        self._after_s = AGAIN_AFTER_S
        self._not_before = 0.0
        self.failure = ""

    def is_due(self) -> bool:
        return self._clock() >= self._not_before

    async def send(self, body: bytes) -> Outcome:
        from core.timing.otlp import left_out

        try:
            answer = await asyncio.to_thread(post, self._url, body)
        except urllib.error.HTTPError as error:
            with error:
                self._fail(await asyncio.to_thread(_explained, error))
            if error.code not in AGAIN:
                return Outcome.REFUSED
            self._wait(retry_after_s(error.headers.get("Retry-After", ""), None))
            return Outcome.AGAIN
        except (OSError, HTTPException, ValueError) as error:
            self._fail(str(error) or type(error).__name__)
            self._wait(None)
            return Outcome.AGAIN
        self._after_s = AGAIN_AFTER_S
        if part := left_out(answer or b""):
            self._fail(part)
        return Outcome.TAKEN

    def _fail(self, reason: object) -> None:
        text = f"{self._url}: {reason}"
        for value in configured_headers(_kind_of(self._url)).values():
            for word in re.findall(r"\S{8,}", value):  # a collector may quote the key that it rejects
                text = text.replace(word, "***")
        self.failure = shorten(mask_text(text, self._url), FAILURE_CHARACTERS_MAX)

    def _wait(self, asked_s: float | None) -> None:
        """Delay the next request by the collector's `asked_s`, or else by an exponential backoff with jitter."""
        wait_s = random.uniform(0.5, 1.0) * self._after_s if asked_s is None else min(asked_s, RETRY_AFTER_S_MAX)
        self._not_before = self._clock() + wait_s
        self._after_s = min(2 * self._after_s, AGAIN_AFTER_MAX_S)


def _tell(sent: int, failed: str, console: Console) -> None:
    remarks(console).print(
        f"traces of {sent:,} cycles sent{(f'; last failure: {failed}' if failed else '')}", markup=False
    )


def _explained(error: urllib.error.HTTPError) -> str:
    """Return the status of a failed request with the collector's reason, if it gives one."""
    from core.timing.otlp import status_message

    if 300 <= error.code < 400:
        return f"{error}; redirects are not followed: give the collector's final URL, and its key if it needs one"
    reason = ""
    with contextlib.suppress(OSError, HTTPException):  # if the body cannot be read, report only the status
        body, kind = error.read(REASON_BYTES_MAX), error.headers.get("Content-Type", "")
        reason = status_message(body) if "protobuf" in kind else "" if "html" in kind else body.decode(errors="replace")
    reason = " ".join("".join(each if each.isprintable() else " " for each in reason).split())
    hint = f"; pass the collector's key in {HEADERS_VARIABLE}" if error.code in (401, 403) else ""
    return f"{error}{f' ({reason})' if reason else ''}{hint}"


def configured_headers(kind: str) -> dict[str, str]:
    """Return the headers set in OpenTelemetry's environment variables for `traces` or `metrics`. Raises ValueError."""
    specific = f"OTEL_EXPORTER_OTLP_{kind.upper()}_HEADERS"
    variable = specific if os.environ.get(specific) else HEADERS_VARIABLE
    headers = {}
    for pair in filter(str.strip, os.environ.get(variable, "").split(",")):
        name, equals, value = (unquote(part).strip() for part in pair.partition("="))
        if not (equals and re.fullmatch(r"[\w!#$%&'*+.^`|~-]+", name, re.ASCII) and re.fullmatch(r"[ -~]*", value)):
            raise ValueError(f"{variable} is invalid: expected NAME=VALUE,NAME=VALUE in ASCII, such as api-key=123")
        headers[name] = value
    return headers


def _kind_of(url: str) -> str:
    return urlsplit(url).path.rpartition("/")[2]


def post(url: str, body: bytes) -> bytes:
    """Send one OTLP request and return the response's body.

    Raises OSError if no collector accepts it, and HTTPException if the response is not HTTP.
    """
    request = post_request(url, body, "application/x-protobuf")
    for name, value in configured_headers(_kind_of(url)).items():
        request.add_header(name, value)
    with open_request(request, TIMEOUT_S) as response:
        if response.headers.get_content_type() == "text/html":
            reason = "the response is a web page, such as a sign-in form; check the collector's URL and key"
            raise urllib.error.HTTPError(url, response.status, reason, response.headers, None)
        return response.read(RESPONSE_BYTES_MAX)
