"""Records when the gateway handled each order, for a cycle's trace (`core.timing.cycle_trace`)."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import hmac
import json
import time
from collections import deque
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final, Protocol

from core.exchanges.connectors.connector import Answer, ConnectorError, NoAnswer, Refusal
from core.exchanges.connectors.own_venue import request_own_venue
from core.model.control_requests import SampleRequest
from core.model.messages import unpack
from core.model.orders import OrderRequest
from core.model.state.order_messages import Wire
from core.orders.gateway.monitors import MonitorAnswers
from core.session.credentials import PREFIX, Credentials
from core.session.store import GATEWAY_ID
from core.timing.causes.flight_recorder import FLIGHT_RECORDER
from core.timing.cycle_trace import OrderInterval, Stage, clock_now
from net.messages import Application

INTERVALS_KEPT: Final = 1_000

PROBLEM_CHARACTERS_MAX: Final = 200


class OrderTrace:
    """The most recent timings of order handling in the gateway, ordered by end time.

    Recording is always on, and costs two clock readings per order. Nothing is encoded or sent until it is requested.
    """

    def __init__(self) -> None:
        self._intervals: deque[tuple[Stage, int, int, int, tuple[str, ...], str, str]] = deque(maxlen=INTERVALS_KEPT)
        """The fields of each `OrderInterval`, as a plain tuple."""

    def add(self, stage: Stage, start_ns: int, step: int, orders: Sequence[str] = ()) -> None:
        """Record a successful interval that ends now."""
        self._add(stage, start_ns, step, tuple(orders), "", "")

    def refused(self, start_ns: int, step: int, error: Exception, problem: str) -> None:
        """Record an EXECUTE request that was refused as a whole. `problem` describes `error`."""
        self._add(Stage.EXECUTE, start_ns, step, (), type(error).__name__, problem)

    def answered(self, request: OrderRequest, sent_ns: int, answer: Answer) -> None:
        """Record an order's round trip, which ends now with the venue's response or a NoAnswer."""
        error_type = problem = ""
        if isinstance(answer, Refusal):
            error_type, problem = str(answer.code), answer.message
        elif isinstance(answer, NoAnswer):
            error_type, problem = "link_lost" if answer.link_lost else "no_answer", answer.reason
        self._add(Stage.PLACE, sent_ns, request.step, (request.client_order_id,), error_type, problem)
        FLIGHT_RECORDER.requested(sent_ns, request.client_order_id)

    def _add(
        self, stage: Stage, start_ns: int, step: int, orders: tuple[str, ...], error_type: str, problem: str
    ) -> None:
        end_ns, words = time.perf_counter_ns(), problem[:PROBLEM_CHARACTERS_MAX]
        self._intervals.append((stage, start_ns, end_ns, step, orders, error_type, words))

    def between(self, after_ns: int, until_ns: int) -> list[OrderInterval]:
        """Return the intervals with `after_ns` < end <= `until_ns`."""
        return [OrderInterval(*each) for each in self._intervals if after_ns < each[2] <= until_ns]

    def of(self, client_order_id: str) -> list[OrderInterval]:
        return [OrderInterval(*each) for each in self._intervals if client_order_id in each[4]]


class TracedVenue(Protocol):
    """A venue that reports when it handled each order."""

    async def after(self, after_ns: int) -> list[tuple[str, int, int]]: ...


class TraceAnswers(MonitorAnswers):
    """Responds to trace requests with the intervals of the gateway and of the session's own venue."""

    refusal = "no trace"

    def __init__(self, wire: Wire, trace: OrderTrace, venue: TracedVenue | None) -> None:
        """`venue` is None for an external venue, which reports no timings."""
        super().__init__(wire)
        self._trace = trace
        self._venue = venue

    async def _reply(self, message: Application) -> dict[str, object]:
        after_ns = int(unpack(message.body)["after_ns"])
        now = clock_now()
        found = self._trace.between(after_ns, now["until_ns"])
        if self._venue is not None:
            # Omit the venue's timings if it does not respond; its outage is shown elsewhere.
            with contextlib.suppress(ConnectorError):
                found += [
                    OrderInterval(Stage.MATCH, start, end, -1, (name,))
                    for name, start, end in await self._venue.after(after_ns)
                    if end <= now["until_ns"]
                ]
        return {"node": GATEWAY_ID, **now, "cycles": [], "work": [], "orders": [_row(each) for each in found]}


def _row(each: OrderInterval) -> list[object]:
    return [
        int(each.stage), each.start_ns, each.end_ns, each.step, list(each.orders), each.error_type, each.problem,
    ]  # fmt: skip


TIMEOUT_S: Final = 2.0
"""Timeout of a request to the venue. It is shorter than the time that a monitor waits for the gateway."""

PATH: Final = f"{PREFIX}replay/times"

UNREADABLE: Final = (
    OSError,
    EOFError,
    RuntimeError,
    ValueError,
    LookupError,
    TypeError,
    asyncio.LimitOverrunError,
)
"""The errors that an unreachable venue or a malformed response can cause."""


class VenueTimes:
    """Fetches order timings from the session's own venue, over a separate REST connection so as not to delay orders."""

    def __init__(
        self,
        port_file: Path,
        credentials: Callable[[], Credentials],
        clock_ms: Callable[[], int] = lambda: time.time_ns() // 1_000_000,
    ) -> None:
        """`port_file` and `credentials` are read for each request, because the venue may restart on another port."""
        self._port_file = port_file
        self._clock_ms = clock_ms
        self._credentials = credentials

    async def after(self, after_ns: int) -> list[tuple[str, int, int]]:
        """Return (client order id, start, end) for each order handled after `after_ns`, oldest first.

        Times are nanoseconds on this machine's monotonic clock. Raises ConnectorError.
        """
        try:
            async with asyncio.timeout(TIMEOUT_S):
                answer = await self._get(f"after={after_ns}&timestamp={self._clock_ms()}")
            return [(str(name), int(start), int(end)) for name, start, end in answer["orders"]]
        except UNREADABLE as error:
            raise ConnectorError(
                f"the venue's timings for this order are unavailable: {str(error) or repr(error)}"
            ) from error

    async def excerpts(self, windows: Sequence[Sequence[int]]) -> list[bytes]:
        """Return the venue's `FlightRecorder.excerpts`, or an empty list if it does not respond."""
        named = "_".join(str(int(number)) for window in windows for number in window)
        try:
            async with asyncio.timeout(TIMEOUT_S):
                answer = await self._get(f"windows={named}&timestamp={self._clock_ms()}")
            return [base64.b64decode(each) for each in answer["excerpts"]]
        except UNREADABLE:
            return []

    async def sample(self, request: SampleRequest) -> bytes:
        """Pass on a step of a profile. Return the venue's packed samples; no bytes if it sends none."""
        try:
            async with asyncio.timeout(TIMEOUT_S):
                query = f"sample={request.step}&profile={request.profile}&timestamp={self._clock_ms()}"
                return base64.b64decode((await self._get(query))["samples"])
        except UNREADABLE:
            return b""

    async def _get(self, query: str) -> Any:
        keys = self._credentials()
        query += "&signature=" + hmac.digest(keys.secret.encode(), query.encode(), "sha256").hex()
        status, body = await request_own_venue(self._port_file, keys.api_key, f"{PATH}?{query}")
        if status != 200:
            raise ValueError(f"HTTP status {status}: {body[:200]!r}")
        return json.loads(body)


class EvidenceAnswers(MonitorAnswers):
    """Responds to `Control.EVIDENCE` with the excerpts of the gateway and of the session's own venue."""

    refusal = "no evidence"

    def __init__(self, wire: Wire, venue: VenueTimes | None) -> None:
        super().__init__(wire)
        self._venue = venue

    async def _reply(self, message: Application) -> dict[str, object]:
        windows = dict(unpack(message.body)).get("windows", ())
        own = FLIGHT_RECORDER.excerpts(windows)
        venue = await self._venue.excerpts(windows) if own and self._venue is not None else []
        return {"now_ns": time.perf_counter_ns(), "excerpts": own, "venue": venue}
