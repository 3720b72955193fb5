"""The gateway's requests and the local exchange's messages, against the types of Binance's own SDK.

This shows that names and types agree with Binance's. It cannot show that the real exchange behaves like ours.
"""

from __future__ import annotations

import asyncio
import inspect
import json
import re

import pytest

from core.exchanges.local.binance.api import SpotApi
from core.exchanges.protocols.websocket import WebSocketConnection
from tests.support.stops.situation import Stage

pytestmark = [pytest.mark.prove, pytest.mark.peers, pytest.mark.virtual]

SIGNING = {"apiKey", "signature", "timestamp", "recvWindow", "returnRateLimits"}
"""Binance documents these once, for all requests."""


def sdk_methods():
    """Return each method of the SDK's WebSocket API by its name on the wire, with the model of its response."""
    api = pytest.importorskip("binance_sdk_spot.websocket_api.api")
    models = pytest.importorskip("binance_sdk_spot.websocket_api.models")
    found = {}
    for _, group in inspect.getmembers(api, inspect.isclass):
        for _, function in inspect.getmembers(group, inspect.iscoroutinefunction):
            source = inspect.getsource(function)
            name = re.search(r'"method": "/([\w.]+)"', source)
            model = re.search(r"response_model=(\w+)", source)
            if name and model:
                found[name[1]] = (inspect.signature(function).parameters, getattr(models, model[1]))
    return found, models


def snake_case(name):
    return re.sub("[A-Z]", lambda capital: f"_{capital[0].lower()}", name)


def test_the_life_of_a_stop_fits_the_sdk(tmp_path, monkeypatch):
    methods, models = sdk_methods()
    exchanges = []
    events = []
    handle = SpotApi.handle
    send = WebSocketConnection.send

    def note_exchange(api, data, *arguments):
        response = handle(api, data, *arguments)
        exchanges.append((json.loads(data), json.loads(response)))
        return response

    def note_event(connection, data):
        if b'"event"' in data:
            events.append(json.loads(data)["event"])
        return send(connection, data)

    monkeypatch.setattr(SpotApi, "handle", note_exchange)
    monkeypatch.setattr(WebSocketConnection, "send", note_event)

    async def play():
        async with Stage(tmp_path, monkeypatch, "raft").situation() as swarm:
            await swarm.enter()
            await swarm.resize(60)
            await asyncio.sleep(5)
            swarm.exchange.move(94)
            await swarm.alerted("stop")

    asyncio.run(play())
    assert {"order.place", "order.cancel", "account.status"} <= {request["method"] for request, _ in exchanges}
    for request, response in exchanges:
        parameters, model = methods[request["method"]]
        unknown = {name for name in request.get("params", {}).keys() - SIGNING if snake_case(name) not in parameters}
        assert not unknown, request["method"]
        if response["status"] == 200:
            model.model_validate(response | {"id": str(response["id"])})
    assert {"executionReport", "outboundAccountPosition"} <= {event["e"] for event in events}
    for event in events:
        getattr(models, event["e"][0].upper() + event["e"][1:]).model_validate(event)
