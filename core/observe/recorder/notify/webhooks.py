"""Sends an alert or a heartbeat to a URL, in the form that the receiving service expects."""

from __future__ import annotations

import asyncio
import contextlib
import html
import json
import re
import time
import urllib.request
from dataclasses import dataclass
from http import HTTPStatus
from http.client import HTTPException, HTTPResponse
from typing import Final
from urllib.error import HTTPError
from urllib.parse import parse_qs, unquote, urlsplit

from core.model.text.masking import MASK, mask_text
from core.model.text.plain_text import one_line
from core.session.process.web_request import open_request, post_request
from net.transport.retry_after import retry_after_s

TIMEOUT_S: Final = 10.0
"""How long a command may run, and a URL may take to respond."""
RETRY_AFTER_S_MAX: Final = 600.0
_RESPONSE_BYTES_MAX: Final = 4_096
_RESPONSE_READ_S: Final = 2.0
"""Time after which no further part of a response's body is requested."""
_SHOWN_CHARACTERS_MAX: Final = 300
_IGNORED_HEARTBEATS: Final = (b"OK (not found)", b"OK (rate limited)")
"""Bodies that healthchecks.io sends with status 200 for a heartbeat that it did not record."""
_USER_AGENT: Final = "tradetui"
"""The User-Agent header, because Discord blocks urllib's default."""
_HOSTS: Final = {
    "discord": r"(.*\.)?discord(app)?\.com",
    "telegram": r"api\.telegram\.org",
    "teams": r".*\.(logic\.azure\.\w+|powerplatform\.com|webhook\.office\.com)",
    "ntfy": r"ntfy\.sh",
}


@dataclass(frozen=True, slots=True)
class DeliveryResult:
    failure: str = ""
    """Why the delivery failed; empty on success."""
    retry_after_s: float = 0.0
    is_refusal: bool = False
    """Whether the receiver may have rejected only this message, and would accept others."""
    is_missing: bool = False
    """Whether the server reported that the URL does not exist."""
    response: str = ""
    """The masked start of an error response's body. Unlike `failure`, it may differ each time for the same cause."""

    @property
    def explanation(self) -> str:
        """The failure, followed by the receiver's own words."""
        return f"{self.failure}: {self.response}" if self.response else self.failure


def chat_text(text: str) -> str:
    """Escape `text` so that Slack and Mattermost find no mention, disguised link or image in it.

    `&`, `<` and `>` become entities, as Slack requires.
    """
    return _defused(html.escape(text, quote=False))


def _defused(text: str) -> str:
    """Break mentions, tags and Markdown links with a zero-width space; no escape works in all chat programs."""
    return re.sub(r"@(?=[\w&!])|\](?=[(\[:])|<(?=\S)", "\\g<0>\u200b", text)


def format_of(url: str, chosen: str = "auto") -> str:
    """Return the alert format `chosen` or, if that is "auto", the format of the service that `url` points to."""
    parts = urlsplit(url)
    if chosen != "auto":
        return chosen
    if parts.path.rstrip("/").endswith("/slack") or {"tpl", "template"} & parse_qs(parts.query).keys():
        return "json"  # These addresses of Discord and ntfy expect plain JSON.
    return next((name for name, hosts in _HOSTS.items() if re.fullmatch(hosts, parts.hostname or "")), "json")


def alert_request(url: str, body: dict[str, object], chosen: str = "auto") -> urllib.request.Request:
    """Build the POST request that sends the alert `body` to the webhook `url`, in that service's format.

    Raises ValueError for an invalid URL.
    """
    form, text = format_of(url, chosen), f"{body['text']} (id {body['id']})"
    values: dict[str, object]
    if form == "ntfy":
        request = post_request(url, text.encode(), "text/plain; charset=utf-8")
        request.add_header("Priority", "high" if body["severity"] == "error" else "default")
        return request
    if form == "discord":
        values = {"content": _defused(text), "allowed_mentions": {"parse": []}}
        # Without `wait=true`, Discord reports success even for a message that it did not save.
        parts = urlsplit(url)
        others = [each for each in parts.query.split("&") if each.partition("=")[0] not in ("", "wait")]
        url = parts._replace(query="&".join([*others, "wait=true"])).geturl()
    elif form == "telegram":
        chat = parse_qs(urlsplit(url).query).get("chat_id")
        if not chat:
            raise ValueError("a Telegram URL must end in /sendMessage?chat_id=ID")
        values = {"chat_id": chat[0], "text": _defused(text), "link_preview_options": {"is_disabled": True}}
    elif form == "teams":
        # Unlike a TextBlock, a TextRun is not read as Markdown.
        block = {"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": _defused(text)}]}
        card = {"type": "AdaptiveCard", "version": "1.4", "body": [block]}
        attachment = {"contentType": "application/vnd.microsoft.card.adaptive", "content": card}
        values = {"type": "message", "attachments": [attachment]}
    else:
        values = body | {"text": chat_text(str(body["text"]))}
    return post_request(url, json.dumps(values).encode(), "application/json")


async def send_heartbeat(url: str) -> DeliveryResult:
    """Send a GET request, which every heartbeat service accepts."""
    request = post_request(url, b"", "text/plain")
    request.method = "GET"
    request.data = None
    return await send(request, url, refusals=_IGNORED_HEARTBEATS)


async def send(request: urllib.request.Request, url: str, *, refusals: tuple[bytes, ...] = ()) -> DeliveryResult:
    """Send a request that was built for `url`, through the proxy that the environment names for it.

    A response whose body is one of `refusals` is a failure, whatever its status.
    """
    request.add_header("User-Agent", _USER_AGENT)

    def exchange() -> DeliveryResult:
        try:
            with open_request(request, TIMEOUT_S) as response:
                if refusals and (body := _read_start(response).strip()) in refusals:
                    return DeliveryResult(f'the service ignored it, and responded "{body.decode()}"')
                return DeliveryResult()
        except HTTPError as error:
            with error:
                body = _read_start(error)
            return DeliveryResult(
                failure=_shown(str(error), url),
                retry_after_s=_retry_after_s(error, body),
                is_refusal=error.code < 500 and error.code not in (408, 429),
                is_missing=error.code in (HTTPStatus.NOT_FOUND, HTTPStatus.GONE),
                response=_shown(_without_echoes(body.decode(errors="replace"), request), url),
            )

    try:
        async with asyncio.timeout(2 * TIMEOUT_S):  # urllib's timeout applies to each read.
            return await asyncio.to_thread(exchange)
    except (OSError, HTTPException, ValueError) as error:
        return DeliveryResult(_shown(str(error), url) or type(error).__name__)


def _read_start(response: HTTPResponse | HTTPError) -> bytes:
    """Return the start of a response's body. If the body breaks off or is slow, return the part that has arrived."""
    body = b""
    deadline_s = time.monotonic() + _RESPONSE_READ_S
    with contextlib.suppress(OSError, HTTPException):
        while len(body) < _RESPONSE_BYTES_MAX and time.monotonic() < deadline_s:
            part = response.read1(_RESPONSE_BYTES_MAX - len(body))
            if not part:
                break
            body += part
    return body


def _without_echoes(text: str, request: urllib.request.Request) -> str:
    """Mask the request's credentials and path, which error pages often quote. A webhook's path is its password."""
    path = urlsplit(request.full_url).path
    credentials = request.get_header("Authorization", "").removeprefix("Basic ")
    secrets = [credentials, *path.split("/"), *unquote(path).split("/")]
    for secret in sorted(filter(None, secrets), key=len, reverse=True):
        text = re.sub(rf"(?<!\w){re.escape(secret)}(?!\w)", MASK, text)
    return text


def _shown(text: str, url: str) -> str:
    """Return the start of a server's text as one line, without control characters or the secrets of `url`."""
    masked = mask_text(one_line(text), url).strip()
    start = " ".join(masked[:_SHOWN_CHARACTERS_MAX].split())
    return f"{start}…" if len(masked) > _SHOWN_CHARACTERS_MAX else start


def _retry_after_s(response: HTTPError, body: bytes) -> float:
    """Return the wait that a response asks for: in `Retry-After` as seconds or a date, or in the body (Telegram)."""
    wanted = response.headers.get("Retry-After", "").strip()
    if not wanted and response.code == 429:
        found = re.search(rb'"retry_after"\s*:\s*([\d.]+)', body)
        wanted = found[1].decode() if found else ""
    return min(retry_after_s(wanted, 0.0), RETRY_AFTER_S_MAX)
