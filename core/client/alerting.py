"""Sends new alerts to the command or webhook named by `on_alert`.

The recorder does this: there is one of it, whether monitors are open or not. `AlertWatch` and `Allowance` decide,
without I/O; `Alerter` sends.
"""

from __future__ import annotations

import asyncio
import contextlib
import html
import json
import os
import re
import shlex
import signal
import time
import urllib.request
from collections import Counter, deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from http.client import HTTPException, HTTPMessage
from typing import IO, Final

from core.analysis.drift import DriftTracker
from core.client.alerts import FAILED, HALTED, Alert, alerts
from core.model.records import OrderRow, OrderState, Severity, SwarmSnapshot
from core.runtime.masking import mask_text
from core.runtime.module_command import environment_of
from core.runtime.plain_text import one_line, plain
from core.runtime.session import Session
from core.runtime.settings import ConfigError
from core.runtime.web_request import post_request

STANDS_LOOKS: Final = 3
"""A node that is killed is back within a second or two: what is over by the third look calls nobody."""
AT_ONCE: Final = frozenset({FAILED, HALTED})
REFUSED: Final = frozenset({OrderState.REJECTED, OrderState.DENIED})
AS_ORDERED: Final = ("trading is halted", "trading is reducing")
"""Reasons that have an alert of their own. Told for each order again, they would crowd out all others."""
ORDERS_KNOWN: Final = 8_192
"""Twice what a gateway tells anew when its link is back."""
MINUTE_S: Final = 60.0
WAITING_MAX: Final = 16
TIMEOUT_S: Final = 10.0
"""So long a command may run, and a web address may take to answer."""
LAST_WORD_S: Final = 3.0
"""So long a recorder that ends waits until the last alerts are out; a supervisor kills it after 5 s."""


class AlertWatch:
    """Finds what is new since the last look."""

    def __init__(self) -> None:
        self._drift = DriftTracker()
        self._stood: Counter[str] = Counter()
        """In how many looks without a break, by kind."""
        self._refused: dict[str, None] | None = None

    def look(self, snapshot: SwarmSnapshot, changed: Sequence[OrderRow], now_ns: int) -> list[Alert]:
        """What a person must be told now. `changed`: orders since the last look; at the first one, all known ones."""
        refused = self._look_at_orders(changed)
        if snapshot.phase.startswith(("stopping", "stopped")):  # whoever stops it sees its processes go
            self._stood.clear()
            return []
        found = {each.kind: each for each in alerts(snapshot, now_ns, self._drift.update(snapshot.cycles)) if each.kind}
        if FAILED in found:  # all else follows from that
            found = {FAILED: found[FAILED]}
        self._stood = Counter({kind: self._stood[kind] + 1 for kind in found})
        return [
            *(each for kind, each in found.items() if self._stood[kind] == (1 if kind in AT_ONCE else STANDS_LOOKS)),
            *refused,
        ]

    def _look_at_orders(self, changed: Sequence[OrderRow]) -> list[Alert]:
        refused = {
            order.client_order_id: order
            for order in changed
            if order.state in REFUSED and not order.reason.startswith(AS_ORDERED)
        }
        if self._refused is None:  # of the time before
            self._refused = dict.fromkeys(refused)
            return []
        fresh = [order for name, order in refused.items() if name not in self._refused]
        self._refused |= dict.fromkeys(refused)
        for name in list(self._refused)[: max(0, len(self._refused) - ORDERS_KNOWN)]:
            del self._refused[name]
        if not fresh:
            return []
        last = fresh[-1]
        count = "an order was" if len(fresh) == 1 else f"{len(fresh):,} orders were"
        terms = f"{last.side} {last.quantity:,g} {last.instrument}"
        text = f"{count} refused: {plain(terms)}: {plain(last.reason) or 'no reason given'}"
        return [Alert(Severity.WARNING, text, "refused orders")]


@dataclass(frozen=True, slots=True)
class Message:
    """What leaves this machine."""

    alert: Alert
    left_out: int = 0
    """Alerts since the last message that were not told."""


class Allowance:
    """So many messages a minute. What is beyond is counted, and the count is told with the next one."""

    def __init__(self, minute_max: int) -> None:
        self._sent_s: deque[float] = deque(maxlen=minute_max)
        self._left_out = 0
        self._last: Alert | None = None

    def take(self, found: Sequence[Alert], now_s: float) -> list[Message]:
        """Return the alerts that the rate limit allows now; once it has room again, also the last suppressed one."""
        messages = []
        for alert in found:
            if self._is_full(now_s):
                self._left_out, self._last = self._left_out + 1, alert
            else:
                messages.append(self._message(alert, now_s))
        if self._last is not None and not self._is_full(now_s):
            self._left_out -= 1  # it is told itself
            messages.append(self._message(self._last, now_s))
        return messages

    def _is_full(self, now_s: float) -> bool:
        return len(self._sent_s) == self._sent_s.maxlen and now_s - self._sent_s[0] < MINUTE_S

    def _message(self, alert: Alert, now_s: float) -> Message:
        self._sent_s.append(now_s)
        message = Message(alert, self._left_out)
        self._left_out, self._last = 0, None
        return message


class Alerter:
    """Sends one message after another; a receiver that is slow or down delays no one else."""

    def __init__(self, target: str, minute_max: int, session: str, fail: Callable[[str], None]) -> None:
        """`target`: as the setting `on_alert`. `fail` is told in a sentence what went wrong, once until it changes."""
        self._target = target
        self._session = session
        self._fail = fail
        self._failure = ""
        self._watch = AlertWatch()
        self._allowance = Allowance(minute_max)
        self._waiting: asyncio.Queue[Message] = asyncio.Queue(WAITING_MAX)
        self._task = asyncio.create_task(self._send_forever())

    def look(self, snapshot: SwarmSnapshot, changed: Sequence[OrderRow]) -> None:
        """Once a second, and a last time when the swarm has stopped."""
        found = self._watch.look(snapshot, changed, time.time_ns())
        for message in self._allowance.take(found, time.monotonic()):
            try:
                self._waiting.put_nowait(message)
            except asyncio.QueueFull:
                self._say(f"{WAITING_MAX} alerts are queued for on_alert: {message.alert.text} was not sent")

    async def close(self) -> None:
        """Give the last messages a moment to leave."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LAST_WORD_S):
                await self._waiting.join()
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)

    async def _send_forever(self) -> None:
        while True:
            message = await self._waiting.get()
            try:
                body = self._body(message)
                if is_web_address(self._target):
                    failure = await post(self._target, body | {"text": chat_text(str(body["text"]))})
                else:
                    failure = await run(self._target, body)
                self._say(f"on_alert: {failure}" if failure else "")
            finally:
                self._waiting.task_done()

    def _say(self, failure: str) -> None:
        if failure and failure != self._failure:
            self._fail(failure)
        self._failure = failure

    def _body(self, message: Message) -> dict[str, object]:
        """`text` first and by that name: chat programs show it."""
        alert = message.alert
        more = f" ({message.left_out:,} more alerts before it)" if message.left_out else ""
        return {
            "text": one_line(mask_text(f"tradetui {self._session}: {alert.text}{more}")),
            "severity": str(alert.severity),
            "session": self._session,
            "time": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
            "left_out": message.left_out,
        }


class SessionAlerter:
    """An `Alerter` as the session's settings have it at the moment: whom to tell may change while the swarm trades."""

    def __init__(self, session: Session, fail: Callable[[str], None]) -> None:
        self._session = session
        self._fail = fail
        self._changed_ns = 0
        self._wanted = ("", 0)
        self._alerter: Alerter | None = None

    async def look(self, snapshot: SwarmSnapshot, changed: Sequence[OrderRow]) -> None:
        """Pass the snapshot to `Alerter.look`, applying changed alert settings first."""
        try:
            await self._follow_settings()
        except (ConfigError, OSError) as error:
            self._fail(f"alerts go on as before: {error}")
        if self._alerter is not None:
            self._alerter.look(snapshot, changed)

    async def _follow_settings(self) -> None:
        file = self._session.settings_file
        changed_ns = file.stat().st_mtime_ns if file.exists() else self._changed_ns
        if changed_ns == self._changed_ns:
            return
        self._changed_ns = changed_ns
        settings = self._session.settings()
        wanted = (settings.on_alert, settings.alert_rate_max_minute)
        if wanted != self._wanted:
            await self.close()
            self._wanted = wanted
            self._alerter = Alerter(*wanted, self._session.directory.name, self._fail) if settings.on_alert else None

    async def close(self) -> None:
        """Close the current `Alerter`, if there is one."""
        if self._alerter is not None:
            await self._alerter.close()


def chat_text(text: str) -> str:
    """Escape `text` so that Slack, Mattermost and Discord find no mention, disguised link or image in it.

    `&`, `<` and `>` become entities, as Slack requires. Mentions and Markdown links have no escape that all three
    accept, so a zero-width space breaks them.
    """
    return re.sub(r"@(?=\w)|\](?=[(\[:])", "\\g<0>\u200b", html.escape(text, quote=False))


def is_web_address(target: str) -> bool:
    return target.startswith(("http://", "https://"))


async def run(command: str, body: dict[str, object]) -> str:
    """Run it without a shell, with `body` as JSON on its standard input and the text as ALERT_TEXT; why it failed,
    empty where it did not. Its errors go where ours go.
    """
    words = shlex.split(command)
    try:
        process = await asyncio.create_subprocess_exec(
            *words,
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.DEVNULL,
            env=environment_of("recorder") | {"ALERT_TEXT": str(body["text"])},
            start_new_session=True,
        )
    except OSError as error:
        return f"{words[0]} cannot be run: {error.strerror}"
    try:
        async with asyncio.timeout(TIMEOUT_S):
            await process.communicate(json.dumps(body).encode() + b"\n")
    except TimeoutError:
        return f"{words[0]} took longer than {TIMEOUT_S:g} s and was stopped"
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            await process.wait()
    code = process.returncode
    return f"{words[0]} exited with code {code}; its output is in log/recorder.log" if code else ""


class _NoDetour(urllib.request.HTTPRedirectHandler):
    """No answer decides where the next alert goes."""

    def redirect_request(
        self, req: urllib.request.Request, fp: IO[bytes], code: int, msg: str, headers: HTTPMessage, newurl: str
    ) -> None:
        return None


async def post(address: str, body: dict[str, object]) -> str:
    """POST `body` as JSON to this address and no other, redirects and proxies included; why that failed, or nothing."""
    opener = urllib.request.build_opener(_NoDetour, urllib.request.ProxyHandler({}))

    def send() -> None:
        request = post_request(address, json.dumps(body).encode(), "application/json")
        with opener.open(request, timeout=TIMEOUT_S) as answer:
            answer.read(1)

    try:
        await asyncio.to_thread(send)
    except (OSError, HTTPException, ValueError) as error:
        return f"the webhook request failed: {mask_text(str(error), address) or type(error).__name__}"
    return ""
