"""The heartbeat and the alerts watch each other: if either fails, the other tells the operator."""

from __future__ import annotations

import asyncio
import io
import itertools
import json
import time
from dataclasses import replace
from email.message import Message
from urllib.error import HTTPError

import pytest

from core.model.records import Severity
from core.observe.client.alerts import Alert
from core.observe.recorder.notify.sender import SessionAlerter
from core.session.settings import load_settings, write_settings
from core.session.store import Session
from tests.support.tui.fixtures import FakeSession

pytestmark = pytest.mark.virtual

HEALTHY = FakeSession(seed=3, cycles=5).snapshot()
ALERT = Alert(Severity.ERROR, "something failed", "test")


class Watched:
    """The alerter of a healthy swarm, with a chat service and a heartbeat service in place of the network."""

    def __init__(self, session: Session) -> None:
        self.events: list[str] = []
        self.posted: list[str] = []
        self.heartbeats = 0
        self.heartbeat_response = b"OK"
        self.webhook_status = 200
        self.alerts = SessionAlerter(session, self.events.append)
        self._cycles = itertools.count(5)

    def respond(self, request, timeout_s):
        if request.get_method() == "GET":
            self.heartbeats += 1
            return io.BytesIO(self.heartbeat_response)
        self.posted.append(json.loads(request.data)["text"])
        body = io.BytesIO(b"request %d" % len(self.posted))
        if self.webhook_status != 200:
            raise HTTPError(request.full_url, self.webhook_status, "Refused", Message(), body)
        return body

    async def trade(self, seconds: int) -> None:
        for _ in range(seconds):
            await self.alerts.look(replace(HEALTHY, taken_ns=time.time_ns(), cycles_total=next(self._cycles)), ())
            await asyncio.sleep(1)


@pytest.fixture
def watched(tmp_path, monkeypatch):
    settings = load_settings(on_alert="http://127.0.0.1:9/chat", heartbeat_url="http://127.0.0.1:9/check")
    write_settings(settings, tmp_path / "session.toml")
    made = Watched(Session(tmp_path))
    monkeypatch.setattr("core.observe.recorder.notify.webhooks.open_request", made.respond)
    return made


def test_a_check_that_the_service_does_not_know_raises_one_event_and_one_alert(watched):
    async def main():
        watched.heartbeat_response = b"OK (not found)"
        await watched.trade(100)
        await watched.alerts.close()

    asyncio.run(main())
    (event,) = watched.events
    (alert,) = watched.posted
    for text in (event, alert):
        assert "heartbeat_url" in text
        assert "OK (not found)" in text


def test_no_heartbeat_is_sent_while_an_alert_cannot_be_delivered(watched):
    async def main():
        await watched.trade(5)
        watched.webhook_status = 500
        watched.alerts.alerter.tell([ALERT])
        await watched.trade(70)
        assert watched.heartbeats == 1
        watched.webhook_status = 200
        await watched.trade(35)
        assert watched.heartbeats == 2
        await watched.alerts.close()

    asyncio.run(main())
    assert watched.events == [
        "on_alert: the webhook request failed: HTTP Error 500: Refused: request 1",
        "heartbeat_url: no heartbeat is sent until the waiting alerts can be delivered",
    ]


def test_a_deleted_webhook_is_tried_ever_more_rarely_and_a_new_one_at_once(watched):
    async def main():
        watched.webhook_status = 404
        watched.alerts.alerter.tell([ALERT])
        await asyncio.sleep(1_500)
        assert len(watched.posted) == 11
        watched.webhook_status = 200
        watched.alerts.alerter.configure("http://127.0.0.1:9/new", 6)
        await asyncio.sleep(2)
        assert watched.alerts.alerter.ledger.waiting() == []
        await watched.alerts.close()

    asyncio.run(main())
