"""Each service gets the form that it shows, outside text stays text, and responses and proxies are respected."""

from __future__ import annotations

import asyncio
import time
from email.utils import formatdate

import pytest

from core.observe.recorder.notify.sender import deliver
from core.observe.recorder.notify.webhooks import RETRY_AFTER_S_MAX, format_of
from tests.support.processes.webhook import Response, webhook

TEXT = "refused: <!channel> @everyone <@&1> <at>ann</at> [resume](http://a.invalid) & é"
BODY = {"text": TEXT, "severity": "error", "id": "abc"}


@pytest.fixture
def hook():
    with webhook() as served:
        yield served


@pytest.mark.parametrize(
    ("url", "form"),
    [
        ("https://hooks.slack.com/services/T/B/x", "json"),
        ("https://chat.example/hooks/x", "json"),
        ("https://discord.com/api/webhooks/1/x", "discord"),
        ("https://discord.com/api/webhooks/1/x/slack", "json"),
        ("https://discord.com.example/api/webhooks/1/x", "json"),
        ("https://api.telegram.org/bot1:x/sendMessage?chat_id=5", "telegram"),
        ("https://prod-1.westus.logic.azure.com:443/workflows/x", "teams"),
        ("https://a.b.environment.api.powerplatform.com/powerautomate/x", "teams"),
        ("https://ann:x@ntfy.sh/topic", "ntfy"),
        ("https://ntfy.sh/topic?tpl=yes&m={{.text}}", "json"),
    ],
)
def test_the_format_follows_the_host(url, form):
    assert format_of(url) == form


@pytest.mark.parametrize(
    ("form", "shown"),
    [
        ("json", lambda body: body["text"]),
        ("discord", lambda body: body["content"]),
        ("telegram", lambda body: body["text"]),
        ("teams", lambda body: body["attachments"][0]["content"]["body"][0]["inlines"][0]["text"]),
    ],
)
def test_a_chat_message_mentions_nobody_and_carries_its_id(hook, form, shown):
    assert asyncio.run(deliver(f"{hook.url}/x?chat_id=-5", BODY, form)).failure == ""
    (request,) = hook.requests
    text = shown(request.json())
    assert text.startswith("refused: ")
    assert [word for word in ("<!channel>", "@everyone", "<@&1>", "<at>", "](") if word in text] == []
    assert b"abc" in request.body
    assert request.headers["User-Agent"] == "tradetui"


def test_discord_and_telegram_get_their_own_fields(hook):
    for form in ("discord", "telegram"):
        asyncio.run(deliver(f"{hook.url}/x?chat_id=-5", BODY, form))
    discord, telegram = hook.accepted()
    assert discord["allowed_mentions"] == {"parse": []}
    assert (telegram["chat_id"], "parse_mode" in telegram) == ("-5", False)
    assert "?chat_id=ID" in asyncio.run(deliver(f"{hook.url}/x", BODY, "telegram")).failure


@pytest.mark.parametrize(
    ("query", "sent"), [("", "wait=true"), ("?thread_id=5", "thread_id=5&wait=true"), ("?wait=false", "wait=true")]
)
def test_discord_is_asked_to_confirm_that_it_saved_the_message(hook, query, sent):
    asyncio.run(deliver(f"{hook.url}/x{query}", BODY, "discord"))
    assert [request.path.partition("?")[2] for request in hook.requests] == [sent]


def test_ntfy_gets_plain_text_with_a_priority(hook):
    asyncio.run(deliver(f"{hook.url}/topic", BODY, "ntfy"))
    (request,) = hook.requests
    assert (request.body.decode(), request.headers["Priority"]) == (f"{TEXT} (id abc)", "high")


@pytest.mark.parametrize(
    ("response", "wait_s"),
    [
        (Response(429, "7"), 7),
        (Response(429, "0.5"), 0.5),
        (Response(429, body=b'{"ok":false,"parameters":{"retry_after":12}}'), 12),
        (Response(503, formatdate(time.time() + 86_400, usegmt=True)), RETRY_AFTER_S_MAX),
        (Response(503, "Thu, 01 Jan 1998 00:00:00 GMT"), 0),
        (Response(503, "soon"), 0),
        (Response(503), 0),
    ],
)
def test_the_wait_that_a_server_asks_for_is_read(hook, response, wait_s):
    hook.respond = lambda body: response
    outcome = asyncio.run(deliver(hook.url, BODY))
    assert str(response.status) in outcome.failure
    assert (outcome.retry_after_s, outcome.is_refusal) == (wait_s, False)


@pytest.mark.parametrize("variable", ["http_proxy", "HTTP_PROXY", "ALL_PROXY"])
def test_a_webhook_is_reached_through_the_proxy_unless_it_is_on_loopback(hook, monkeypatch, variable):
    for name in ("http_proxy", "all_proxy", "no_proxy"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.upper(), raising=False)
    with webhook() as proxy:
        monkeypatch.setenv(variable, proxy.url)
        for url in ("http://hooks.invalid/x", hook.url):
            assert asyncio.run(deliver(url, BODY)).failure == ""
    assert [each.path for each in proxy.requests] == ["http://hooks.invalid/x"]
    assert len(hook.requests) == 1
