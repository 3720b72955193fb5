"""Responds to requests for what the gateway and the session's own venue have recorded in a time window."""

from __future__ import annotations

import asyncio
import base64
import hmac
import json
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final

from core.exchanges.connectors.own_venue import request_own_venue
from core.model.control_requests import SampleRequest
from core.model.messages import unpack
from core.model.state.order_messages import Wire
from core.orders.gateway.monitors import MonitorAnswers
from core.session.credentials import PREFIX, Credentials
from core.timing.causes.flight_recorder import FLIGHT_RECORDER
from net.messages import Application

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
    """Fetches timings from the session's own venue, over a separate REST connection so as not to delay orders."""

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

    async def excerpts(self, windows: Sequence[Sequence[int]]) -> list[bytes]:
        """Return the venue's `FlightRecorder.excerpts`, or an empty list if it does not respond."""
        named = "_".join(str(int(number)) for window in windows for number in window)
        try:
            return [base64.b64decode(each) for each in (await self._get(f"windows={named}"))["excerpts"]]
        except UNREADABLE:
            return []

    async def sample(self, request: SampleRequest) -> bytes:
        """Pass on a step of a profile. Return the venue's packed samples; no bytes if it sends none."""
        try:
            return base64.b64decode((await self._get(f"sample={request.step}&profile={request.profile}"))["samples"])
        except UNREADABLE:
            return b""

    async def _get(self, query: str) -> Any:
        keys = self._credentials()
        query += f"&timestamp={self._clock_ms()}"
        query += "&signature=" + hmac.digest(keys.secret.encode(), query.encode(), "sha256").hex()
        async with asyncio.timeout(TIMEOUT_S):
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
