"""Sends alerts to the command or webhook named by `on_alert`, at least once each, and calls `heartbeat_url`.

The recorder does this, whether or not a monitor is open.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import shlex
import signal
import socket
import sys
import time
from collections import Counter, deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from core.model.records import OrderRow, Severity, SwarmSnapshot
from core.model.text.plain_text import one_line
from core.observe.client.alerts import Alert, SenderProblem, is_about_stops
from core.observe.client.swarm_facts import has_failed
from core.observe.recorder.notify.files import ForgivingSession, current_settings, load_queue, queue_file, save_queue
from core.observe.recorder.notify.heartbeat import Heartbeat
from core.observe.recorder.notify.ledger import (
    KINDS_MAX,
    RECENT_LOOKS,
    SAME_OCCURRENCE_S,
    TEXT_CHARACTERS_MAX,
    TRADE,
    AlertLedger,
    Entry,
    LedgerState,
    alert_id,
)
from core.observe.recorder.notify.peers import RecorderPeers
from core.observe.recorder.notify.trades import TradeWatch, stop_sale_notice
from core.observe.recorder.notify.watch import AT_ONCE, AlertWatch
from core.observe.recorder.notify.webhooks import TIMEOUT_S, DeliveryResult, alert_request, send
from core.session.hosts.systemd import journal
from core.session.left_stops import describe_left
from core.session.process.disk_trouble import explained
from core.session.process.module_command import environment_of
from core.session.process.process_care import essential
from core.session.process.waiting import wait_until
from core.session.settings import ConfigError
from core.session.store import Session, SessionError
from core.session.store.takeover import StopSale, read_takeover
from net.bounded import shorten
from net.tasks import cancel_all

MINUTE_S: Final = 60.0
LAST_WORD_S: Final = 3.0
"""How long a stopping recorder tries to send the last alerts; a supervisor kills it after 5 s."""
GAP_S: Final = 1.0
"""Minimum time between two messages, which is Slack's limit. It doubles after each failure, up to `RETRY_S_MAX`."""
RETRY_S_MAX: Final = 30.0
MISSING_RETRY_S_MAX: Final = 3_600.0
"""Longest wait while the URL does not exist: Discord restricts clients that keep using a deleted webhook. Attempts
never end, because a reverse proxy also responds with 404 while its service restarts."""
ATTEMPTS_PER_TURN: Final = 3
POLL_S: Final = 0.05


class Allowance:
    """Limits the messages per minute."""

    def __init__(self, minute_max: int) -> None:
        self._sent_s: deque[float] = deque(maxlen=minute_max)

    def is_full(self, now_s: float) -> bool:
        return len(self._sent_s) == self._sent_s.maxlen and now_s - self._sent_s[0] < MINUTE_S

    def count(self, now_s: float) -> None:
        self._sent_s.append(now_s)


class Alerter:
    """Queues alerts and sends each until it is accepted. Sending and saving run in the background."""

    def __init__(
        self, target: str, minute_max: int, session: str, fail: Callable[[str], None], file: Path | None = None
    ) -> None:
        """`target` is the setting `on_alert`. `fail` is called once for each new failure. `file` stores the queue."""
        self._session = session
        self._fail = fail
        self._file = file
        self._target, self._format = "", "auto"
        self._held: deque[Alert] = deque(maxlen=KINDS_MAX)
        self._refusals: Counter[str] = Counter()
        self._wake, self._look = asyncio.Event(), asyncio.Event()
        self._saved: LedgerState | None = None
        self._is_closing = False
        self._trades: TradeWatch | None = None
        """None unless trades are to be reported."""
        self.watch = AlertWatch()
        self.ledger = AlertLedger(time.time())
        self.peers: RecorderPeers | None = None
        """The other recorders; None if this is the only one."""
        self.failure = ""
        """Why the last attempt to send failed; empty if it succeeded."""
        self.configure(target, minute_max)
        self._load()
        self._sending = essential(self._send_forever())
        self._saving = essential(self._save_forever())

    @property
    def sends(self) -> bool:
        return bool(self._target)

    @property
    def is_failing(self) -> bool:
        """Whether the last attempt to send failed, and no other recorder has delivered the alerts since."""
        return self.sends and bool(self.failure) and bool(self.ledger.waiting())

    def configure(self, target: str, minute_max: int, alert_format: str = "auto", trades: bool = False) -> None:
        """Apply changed settings. Waiting alerts go to the new target, without waiting for a retry."""
        if not self._target:  # Conditions that began while alerts were off are reported now.
            self.watch = AlertWatch()
        self._target, self._format = target, alert_format
        self._trades = (self._trades or TradeWatch()) if trades and target else None
        self._allowance = Allowance(minute_max)
        self._failures = 0
        self._missing_failures = 0
        self._next_s = 0.0

    def begin_session(self, sales: Iterable[StopSale]) -> None:
        """If trades are to be reported, report all of the session's, after the `sales` that its takeover found."""
        if self._trades is not None:
            self.ledger.begin_notices(-1)
            self.ledger.add_trades(map(stop_sale_notice, sales), time.time())
            self.tell(())

    def look(self, snapshot: SwarmSnapshot, changed: Sequence[OrderRow], more: Iterable[Alert] = ()) -> None:
        """Check a snapshot for new alerts (`AlertWatch.look`). Call it every second, and after the swarm stops."""
        found = self.watch.look(snapshot, changed, time.time_ns(), more)
        self.ledger.tick(self.watch.standing)
        if self._trades is not None:
            if snapshot.results is not None:
                self.ledger.begin_notices(snapshot.results.step)
            self._trades.look(snapshot, changed)
        self.tell(found)

    def tell(self, found: Iterable[Alert]) -> None:
        """Queue the given alerts for sending, bypassing the checks of `AlertWatch`."""
        self._held.extend(found if self._target else ())
        if self._is_closing or self.peers is None or not self.peers.is_listening:
            while self._held:
                self.ledger.add(self._held.popleft(), time.time())
            if self._trades is not None:
                self.ledger.add_trades(self._trades.take(at_once=self._is_closing), time.time())
        while self.ledger.dropped:
            text = f"{KINDS_MAX} alerts are waiting, so this one was dropped: {self.ledger.dropped.pop()}"
            self._fail(f"{SenderProblem.DELIVERY}: {text}")
        self._wake.set()
        self._look.set()

    async def close(self) -> None:
        """Try for `LAST_WORD_S` to send the waiting alerts, and store the rest for the next start."""
        self._is_closing = True
        self.tell(())
        await wait_until(lambda: self._next() is None or self.failure, LAST_WORD_S, POLL_S)
        await cancel_all(self._sending)
        self._look.set()
        await self._saving

    def _next(self) -> tuple[str, Entry] | None:
        """Return the alert to send next, or None. Alerts that the receiver refused go last."""
        if not self._target or (self.peers is not None and not self.peers.may_send):
            return None
        is_full = self._allowance.is_full(time.monotonic())
        waiting = [(kind, entry) for kind, entry in self.ledger.waiting() if _never_waits(kind) or not is_full]
        return min(waiting, key=lambda each: self._refusals[each[0]], default=None)

    async def _send_forever(self) -> None:
        attempts = 0
        while True:
            self._wake.clear()
            if (wait_s := self._next_s - time.monotonic()) > 0:
                is_resting = self._missing_failures > 0 and wait_s > RETRY_S_MAX
                if is_resting and self.peers is not None and self.peers.may_send:
                    self.peers.pass_turn()  # Another recorder may have another webhook.
                await asyncio.sleep(min(wait_s, GAP_S))
            elif (item := self._next()) is None:
                await self._wake.wait()
            elif attempts >= ATTEMPTS_PER_TURN and self.peers is not None:
                attempts = 0
                self.peers.pass_turn()
            else:
                attempts = 0 if await self._attempt(*item) else attempts + 1

    async def _attempt(self, kind: str, entry: Entry) -> bool:
        outcome = await deliver(self._target, alert_body(self._session, kind, entry), self._format)
        if outcome.failure:
            self._failures += 1
            self._refusals[kind] += outcome.is_refusal
            if outcome.failure != self.failure:
                self._fail(f"{SenderProblem.DELIVERY}: {outcome.explanation}")
        else:
            self._failures = 0
            self._refusals.clear()  # Otherwise a stream of lesser alerts could keep a refused one waiting.
            if _uses_allowance(kind):
                self._allowance.count(time.monotonic())
            self.ledger.delivered(kind, entry)
            self._look.set()
        self.failure = outcome.failure
        self._missing_failures = self._missing_failures + 1 if outcome.is_missing else 0
        self._next_s = time.monotonic() + max(
            min(_backoff_s(self._failures), RETRY_S_MAX),
            min(_backoff_s(self._missing_failures), MISSING_RETRY_S_MAX),
            outcome.retry_after_s,
        )
        return not outcome.failure

    def _load(self) -> None:
        if self._file is None:
            return
        try:
            state, age_s = load_queue(self._file)
        except FileNotFoundError:
            return
        except (OSError, ValueError) as error:
            text = f"the alert queue {self._file} is damaged ({error}) and was reset: earlier alerts may be lost"
            self._fail(text)
            self._held.append(Alert(Severity.WARNING, text, "damaged alert queue"))
            return
        # After a quick restart, a condition that persists is not reported again.
        self.ledger.merge(state, 2 * RECENT_LOOKS if age_s < SAME_OCCURRENCE_S else 0)

    async def _save_forever(self) -> None:
        """Save the queue whenever it changes. While an alert is active, also save it periodically to keep it fresh."""
        failure, saved_s, is_last = "", 0.0, False
        while self._file is not None and not is_last:
            await self._look.wait()
            self._look.clear()
            state, is_last = self.ledger.state(), self._sending.done()
            is_aging = bool(state.standing) and time.monotonic() > saved_s + SAME_OCCURRENCE_S / 4
            has_content = bool(state.entries) or state.noticed.before_step is not None
            if has_content and (state != self._saved or is_aging):
                try:
                    await asyncio.to_thread(save_queue, self._file, state)
                except OSError as error:
                    if failure != (failure := explained(error)):
                        self._fail(f"waiting alerts are kept in memory only, and are still sent: {failure}")
                else:
                    failure, saved_s, self._saved = "", time.monotonic(), state


def _never_waits(kind: str) -> bool:
    return kind in AT_ONCE or not _uses_allowance(kind)


def _uses_allowance(kind: str) -> bool:
    """Return False for stops and trades: many of them come together, and must not hold back the other alerts."""
    return not (is_about_stops(kind) or kind.startswith(TRADE))


def _backoff_s(failures: int) -> float:
    return GAP_S * 2.0 ** min(max(failures - 1, 0), 16)


class SessionAlerter:
    """Runs an `Alerter` and the heartbeat, and reconfigures them whenever the session's settings file changes."""

    def __init__(self, session: Session, fail: Callable[[str], None]) -> None:
        self._session = session
        self._fail = fail
        self._changed_ns = 0
        self._wanted = ("", 1, "auto", False)
        self._bad_settings = ""
        self._heartbeat = Heartbeat("", fail)
        self._alerter: Alerter | None = None

    @property
    def alerter(self) -> Alerter:
        """The alerter, updated to the current settings. The first access creates it, and needs an event loop."""
        if self._alerter is None:
            self._alerter = Alerter("", 1, self._session.directory.name, self._fail, queue_file(self._session))
        self._follow_settings(self._alerter)
        return self._alerter

    def begin_session(self) -> None:
        """Call this at the session's first start only. The swarm may trade before the recorder's first snapshot."""
        try:
            takeover = read_takeover(self._session)
        except SessionError as error:
            self._fail(f"the notices of stops that sold before this session are lost: {error}")
            takeover = None
        self.alerter.begin_session(() if takeover is None else takeover.stop_sales)

    async def look(self, snapshot: SwarmSnapshot, changed: Sequence[OrderRow], more: Iterable[Alert] = ()) -> None:
        """Pass the arguments to `Alerter.look`, and call the heartbeat URL if it is due."""
        alerter = self.alerter
        if has_failed(snapshot):  # The phase is the text of that alert.
            snapshot = replace(snapshot, phase=with_holdings(snapshot.phase, self._session, is_stopped=False))
        if self._bad_settings:
            text = f"the settings on {socket.gethostname()} are invalid, so no member can restart there: "
            text += self._bad_settings
            more = (*more, Alert(Severity.ERROR, text, "invalid settings"))
        if alerter.sends or self._heartbeat.url:
            alerter.look(snapshot, changed, (*more, *self._heartbeat.alerts()))
        if alerter.watch.is_trading:
            self._heartbeat.send_if_due(are_alerts_failing=alerter.is_failing)

    def _follow_settings(self, alerter: Alerter) -> None:
        changed_ns = -1
        with contextlib.suppress(OSError):
            changed_ns = self._session.settings_file.stat().st_mtime_ns
        if changed_ns == self._changed_ns:
            return
        self._changed_ns, self._bad_settings = changed_ns, ""
        try:
            settings = current_settings(self._session)
        except ConfigError as error:
            self._bad_settings = str(error)
            self._fail(f"{SenderProblem.SETTINGS}: {error}")
            if alerter.sends:
                return
            try:
                settings = ForgivingSession(self._session.directory).settings()
            except ConfigError:
                return
        if settings.heartbeat_url != self._heartbeat.url:
            self._heartbeat.close()
            self._heartbeat = Heartbeat(settings.heartbeat_url, self._fail)
        wanted = (settings.on_alert, settings.alert_rate_max_minute, settings.alert_format, settings.alert_trades)
        if self._wanted != wanted:
            self._wanted = wanted
            alerter.configure(*wanted)

    async def close(self) -> None:
        self._heartbeat.close()
        if self._alerter is not None:
            await self._alerter.close()


def record_problem(session: Session, sentence: str) -> None:
    """Add a problem of the recorder or of an alert's delivery to the session's events and this process's log."""
    session.add_event(Severity.WARNING, "recorder", sentence)
    if not journal(Severity.WARNING, sentence):
        with contextlib.suppress(OSError):  # a full disk
            print(sentence, file=sys.stderr, flush=True)


def with_holdings(text: str, session: Session, *, is_stopped: bool) -> str:
    """Append what the session holds to an alert's text. A long text is cut, so that the positions fit."""
    lines = describe_left(session, is_stopped=is_stopped)
    return "; ".join([shorten(text, TEXT_CHARACTERS_MAX // 2), *lines]) if lines else text


def alert_body(session: str, kind: str, entry: Entry) -> dict[str, object]:
    """Return an alert's JSON. Chat programs show only `text`."""
    raised = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(entry.raised_s))
    more = f" ({entry.left_out:,} more alerts before it)" if entry.left_out else ""
    late = f" (delayed: raised at {raised})" if time.time() > entry.raised_s + MINUTE_S else ""
    return {
        "text": one_line(f"tradetui {session}: {entry.text}{more}{late}"),
        "severity": str(entry.severity),
        "session": session,
        "time": raised,
        "left_out": entry.left_out,
        "id": alert_id(kind, entry),
        "kind": kind,
    }


async def deliver(target: str, body: dict[str, object], alert_format: str = "auto") -> DeliveryResult:
    """Make one attempt to send an alert to the command or URL `target`."""
    if not is_web_address(target):
        return DeliveryResult(await run(target, body), is_refusal=True)
    try:
        outcome = await send(alert_request(target, body, alert_format), target)
    except ValueError as error:
        return DeliveryResult(str(error))
    failure = outcome.failure and f"the webhook request failed: {outcome.failure}"
    return replace(outcome, failure=failure)


def is_web_address(target: str) -> bool:
    return target.startswith(("http://", "https://"))


async def run(command: str, body: dict[str, object]) -> str:
    """Run a command without a shell, and return why it failed, or an empty string.

    It gets `body` as JSON on standard input and the text as ALERT_TEXT, and shares this process's standard error.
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
    except (OSError, ValueError) as error:
        return f"{words[0]} cannot be run: {getattr(error, 'strerror', error)}"
    try:
        async with asyncio.timeout(TIMEOUT_S):
            assert process.stdin is not None
            # A command that only uses ALERT_TEXT may have exited already, and uvloop then raises at a write.
            if not process.stdin.is_closing():
                process.stdin.write(json.dumps(body).encode() + b"\n")
                process.stdin.close()
            await process.wait()
    except TimeoutError:
        return f"{words[0]} took longer than {TIMEOUT_S:g} s and was stopped"
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            await process.wait()
    code = process.returncode
    return f"{words[0]} exited with code {code}; its errors are in the recorder's log" if code else ""
