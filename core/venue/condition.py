"""Lets the gateway apply the swarm's injected condition to the session's own venue."""

from __future__ import annotations

import hmac
from dataclasses import replace

from core.model.conditions import Condition
from core.venue.binance.responses import as_json
from core.venue.binance.rest import HttpAnswer, RestRequest
from core.venue.faults import FaultSource
from core.venue.settings import LATENCY_MS_MAX


class ConditionControl:
    """Adds a condition's latency to the configured one. Nothing is stored: the swarm repeats it after a restart."""

    def __init__(self, faults: FaultSource, api_key: str) -> None:
        self._faults = faults
        self._configured = faults.injection
        self._api_key = api_key

    def answer(self, request: RestRequest) -> HttpAnswer:
        """Respond to a `/control` request, which must be a POST with the name of a condition as its body."""
        if request.method != "POST":
            return 404, as_json({"msg": "a session's venue only accepts a POST with a condition"}), {}
        if not hmac.compare_digest(request.headers.get("x-mbx-apikey", "").encode(), self._api_key.encode()):
            return 401, as_json({"msg": "send the venue's API key in the header X-MBX-APIKEY"}), {}
        try:
            condition = Condition(request.body.decode())
        except ValueError:
            return 400, as_json({"msg": f"unknown condition; expected one of: {', '.join(Condition)}"}), {}
        latency_ms = min(self._configured.latency_ms + condition.effect.venue_latency_ms, LATENCY_MS_MAX)
        self._faults.injection = replace(self._configured, latency_ms=latency_ms)
        return 200, as_json({"latencyMs": latency_ms}), {}
